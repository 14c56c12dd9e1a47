"""Which voters limit a tree of 100 bytes."""

import pytest

from znoded.member.voter_memory import binding_limits


@pytest.mark.parametrize(
    ("rooms", "logged", "expected"),
    [
        ([50], set(), {1}),
        ([50, 500], set(), {1, 2}),
        ([50, 500, 0], {1, 2}, {2}),
        ([50, 80, 500], {1, 2, 3}, {2, 3}),
        ([105, 500, 500], {1, 2, 3}, {1, 2, 3}),
        ([105, 500, 500], {2, 3}, {2, 3}),
        ([None, 80, 500], {2, 3}, {2, 3}),
        ([None, 80, 500], {3}, {3}),
    ],
)
def test_a_small_voter_limits_the_tree_unless_a_quorum_is_known_to_be_larger(rooms, logged, expected):
    assert binding_limits(dict(enumerate(rooms, 1)), logged, 100).keys() == expected
