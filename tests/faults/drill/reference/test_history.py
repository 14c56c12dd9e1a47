"""The checks of the reference drill find what they are for."""

import pytest

from tests.faults.drill.reference.history import Event, check_one_leader, check_writes


@pytest.mark.parametrize("what", ["safe", "tree accepted"])
def test_a_leader_ends_before_its_successor_begins(what):
    successor = Event("safe", 2, 5, 6)
    check_one_leader([Event(what, 1, 4, 9), successor, Event("tree refused", 1, 9, 10)])
    with pytest.raises(AssertionError, match="two leaders"):
        check_one_leader([successor, Event(what, 1, 7, 8)])


@pytest.mark.parametrize(("tokens", "finding"), [([1, 2, 1], "stale token 1"), ([2], "lost a write")])
def test_a_stale_or_lost_write_is_found(tokens, finding):
    events = [Event("tree accepted", 1, 0, 1)]
    check_writes(events, "tree", [1, 1, 2])
    with pytest.raises(AssertionError, match=finding):
        check_writes(events, "tree", tokens)
