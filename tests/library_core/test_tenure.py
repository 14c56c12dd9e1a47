"""How sure a holder can be, by the clock."""

from __future__ import annotations

from znoded.library_core.tenure import Standing, Tenure


def tenure(grace_s: float = 45.0) -> Tenure:
    return Tenure(confirmed_s=100.0, session_timeout_s=10.0, grace_s=grace_s)


def test_it_is_safe_for_half_a_timeout_of_silence_and_lost_after_a_whole_one() -> None:
    lease = tenure()
    assert lease.standing(104.9) is Standing.SAFE
    assert lease.standing(105.0) is Standing.JEOPARDY
    assert lease.standing(109.9) is Standing.JEOPARDY
    assert lease.standing(110.0) is Standing.LOST


def test_an_answer_counts_from_when_it_was_asked_for() -> None:
    lease = tenure()
    lease.confirm(sent_s=103.0, now_s=109.0)
    assert lease.ends_s == 113.0
    lease.confirm(sent_s=102.0, now_s=109.0)
    assert lease.ends_s == 113.0, "an older one tells nothing new"


def test_a_lost_connection_is_jeopardy_until_an_answer_to_what_was_asked_since() -> None:
    lease = tenure()
    lease.contact_lost(102.0)
    assert lease.standing(102.0) is Standing.JEOPARDY
    lease.confirm(sent_s=101.0, now_s=102.5)
    assert lease.standing(102.5) is Standing.JEOPARDY
    lease.confirm(sent_s=103.0, now_s=103.1)
    assert lease.standing(103.1) is Standing.SAFE


def test_the_grace_ends_it_sooner_than_the_session_would() -> None:
    lease = tenure(grace_s=3.0)
    lease.contact_lost(102.0)
    lease.contact_lost(104.0)
    assert lease.ends_s == 105.0
    assert lease.standing(105.0) is Standing.LOST


def test_the_grace_runs_in_a_silence_too() -> None:
    lease = tenure(grace_s=1.0)
    assert lease.standing(105.9) is Standing.JEOPARDY
    assert lease.standing(106.0) is Standing.LOST


def test_the_session_ends_it_sooner_than_the_grace_would() -> None:
    lease = tenure(grace_s=45.0)
    lease.contact_lost(102.0)
    assert lease.ends_s == 110.0


def test_lost_is_final() -> None:
    lease = tenure()
    assert lease.standing(110.0) is Standing.LOST
    lease.confirm(sent_s=109.0, now_s=111.0)
    assert lease.standing(109.0) is Standing.LOST
    lease = tenure()
    lease.end()
    lease.confirm(sent_s=101.0, now_s=101.0)
    assert lease.standing(101.0) is Standing.LOST


def test_it_knows_when_to_look_again() -> None:
    lease = tenure(grace_s=1.0)
    assert lease.changes_in_s(100.0) == 5.0
    assert lease.changes_in_s(105.5) == 0.5
    lease.contact_lost(101.0)
    assert lease.changes_in_s(101.0) == 1.0
    assert lease.changes_in_s(200.0) == 0.0


def test_a_live_session_prolongs_a_jeopardy_but_does_not_end_it() -> None:
    held = tenure(grace_s=6.0)
    held.confirm_session(101.0, 101.0)
    assert held.standing(105.0) is Standing.JEOPARDY
    for now_s in (106.0, 111.0, 116.0):
        held.confirm_session(now_s, now_s)
        assert held.standing(now_s) is Standing.JEOPARDY
    assert held.ends_s == 122.0
    held.confirm(116.0, 117.0)
    assert held.standing(117.0) is Standing.SAFE


def test_one_that_survives_an_outage_has_the_whole_grace_but_no_more_certainty() -> None:
    lease = Tenure(100.0, 10.0, 45.0, survive_outage=True)
    assert (lease.certain_until_s, lease.ends_s) == (110.0, 150.0)
    lease.confirm(sent_s=103.0, now_s=140.0)
    assert lease.standing(140.0) is Standing.JEOPARDY, "an answer from before the outage"
    lease.confirm(sent_s=140.0, now_s=141.0)
    assert lease.standing(141.0) is Standing.SAFE
    assert lease.standing(190.0) is Standing.LOST


def test_a_new_timeout_counts_only_from_an_answer_under_it() -> None:
    for hear in (Tenure.confirm, Tenure.confirm_session):
        lease = tenure()
        lease.contact_lost(101.0)
        lease.set_timeout(30.0)
        assert (lease.session_timeout_s, lease.ends_s) == (10.0, 110.0)
        hear(lease, 102.0, 103.0)
        assert (lease.session_timeout_s, lease.ends_s) == (30.0, 132.0)
        hear(lease, 101.5, 104.0)
        assert lease.ends_s == 132.0


def test_an_answer_that_comes_after_the_end_revives_nothing() -> None:
    for hear in (Tenure.confirm, Tenure.confirm_session):
        lease = tenure()
        hear(lease, 109.0, 110.0)
        assert (lease.standing(110.0), lease.certain_until_s) == (Standing.LOST, 110.0)


def test_the_grace_begins_with_the_silence_if_the_connection_breaks_later() -> None:
    lease = tenure(grace_s=3.0)
    lease.contact_lost(107.0)
    assert (lease.ends_s, lease.changes_in_s(105.0)) == (108.0, 3.0)
    lease.confirm(sent_s=107.0, now_s=107.5)
    assert lease.standing(107.5) is Standing.SAFE
