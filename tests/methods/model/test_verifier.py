"""A search that was cut short must never pass for a proof. The reports are excerpts of what spin 6.5 prints."""

import pytest

from tests.methods.model.verifier import SearchFailed, landmarks, read_report

COMPLETE = "reached wipe\n\nState-vector 220 byte, depth reached 155, errors: 0\n     2038 states, stored\n"
VIOLATED = "Warning: Search not completed\ndepth reached 152, errors: 1\n       29 states, stored\n"


def test_a_complete_search_gives_its_states_and_what_it_reached():
    assert read_report(COMPLETE) == ("", 2038, {"wipe"}, "")


def test_a_violation_gives_the_invariant():
    report = f"pan:1: assertion violated tokens_only_grow (at depth 135)\n{VIOLATED}"
    assert read_report(report).violated == "tokens_only_grow"


@pytest.mark.parametrize(
    "report",
    [
        f"error: max search depth too small\n{COMPLETE}",
        f"pan: reached -DMEMLIM bound\n{COMPLETE}",
        f"Interrupted\nWarning: Search not completed\n{COMPLETE}",
        f"pan:1: assertion violated - invalid array index (at depth 9)\n{VIOLATED}",
        f"pan:1: invalid end state (at depth 9)\n{VIOLATED}",
        "",
    ],
)
def test_a_truncated_search_or_a_broken_model_has_no_result(report):
    with pytest.raises(SearchFailed):
        read_report(report)


def test_the_landmarks_are_read_from_the_model():
    assert {"wipe", "recover", "five_voters_commit"} <= landmarks()
    assert "name" not in landmarks()
