"""FencedLeader: a task that runs whenever its process leads."""

import sys

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.security import READ_ACL_UNSAFE, make_acl

from tests.recipes.simulated.conftest import LOCK
from znoded.recipes import FencedElection, FencedLeader, FencedLock, LatchConflict, Standing


class Terms(list):
    """A task that leads until it is told to stop, and keeps its leases."""

    def __call__(self, lease, stop):
        self.append(lease)
        stop.wait()


@pytest.fixture
def terms():
    return Terms()


def test_a_standby_leads_as_soon_as_the_leader_closes(sim, client, other, terms):
    with FencedLeader(client, LOCK, terms, "first") as first:
        second = FencedLeader(other, LOCK, terms, "second").start()
        sim.settle()
        assert (first.lease, second.lease, second.wait(3)) == (terms[0], None, False)
        assert FencedElection(other, LOCK).leader() == ("first", terms[0].token)
    sim.settle()
    assert (first.lease, first.wait(), second.lease) == (None, True, terms[1])
    assert terms[0].token < terms[1].token
    with sim.takes(0):
        second.close()
    assert (sim.children(LOCK), sim.logged("WARNING")) == ([], [])


@pytest.mark.tier("ci")
@pytest.mark.parametrize("source", ["client", "hosts"])
def test_it_leads_again_after_any_number_of_outages(sim, app, other, terms, source):
    with FencedLeader(app.client if source == "client" else "a", LOCK, terms) as leader:
        for count in range(1, 5):
            sim.until(lambda: leader.lease, 20)
            app.cut()
            sim.sleep(5)
            assert (leader.lease.standing, len(terms)) == (Standing.JEOPARDY, count)
            sim.sleep(100)
            assert leader.lease is None
            app.mend()
    assert [each.token for each in terms] == sorted({each.token for each in terms})


def test_a_slow_callback_does_not_delay_the_stop(sim, app, client, terms):
    leader = FencedLeader(client, LOCK, terms, on_standing=lambda *_: sim.sleep(100)).start()
    sim.settle()
    app.cut()
    sim.sleep(13)
    assert (len(terms), leader.lease) == (1, None)


@pytest.mark.parametrize("end", [lambda: 1 / 0, sys.exit, lambda: None], ids=["raises", "exits", "returns"])
def test_a_task_that_ends_resigns_and_runs_again_after_a_pause(sim, client, end):
    began = []

    def task(_lease, _stop):
        began.append(sim.now_s)
        if end() is None:
            began.append("returned")

    with FencedLeader(client, LOCK, task):
        sim.sleep(3.5)
        assert sim.children(LOCK) == []
    assert len([each for each in began if each != "returned"]) == 4
    assert len(sim.logged("ERROR")) == ("returned" not in began)


def test_a_task_that_does_not_stop_keeps_the_lock_and_is_logged(sim, other):
    leader = FencedLeader("a", LOCK, lambda _lease, _stop: sim.sleep(60)).start()
    sim.settle()
    with sim.takes(11):
        leader.close()
    assert (FencedLock(other, LOCK).try_acquire(), leader.lease.standing) == (None, Standing.SAFE)
    assert "still runs" in sim.logged("WARNING")[0]
    with sim.takes(49, 1):
        FencedLock(other, LOCK).acquire()


def test_a_task_can_close_its_leader(sim, client):
    leader = FencedLeader(client, LOCK, lambda _lease, _stop: leader.close())
    with sim.takes(0, 0.2):
        assert leader.start().wait()
    assert sim.children(LOCK) == []


def test_a_start_in_an_outage_returns_and_leads_later(sim, app, terms):
    app.cut()
    with sim.takes(3):
        leader = FencedLeader("a", LOCK, terms, timeout_s=3).start()
    assert "no answer within 3 s" in str(leader.error)
    sim.sleep(60)
    app.mend()
    sim.until(lambda: terms, 5)
    assert leader.error is None


def test_a_start_raises_what_waiting_cannot_cure(sim, client, other, terms):
    other.create("/closed", acl=READ_ACL_UNSAFE)
    other.create(f"{LOCK}/_c_1-latch-", ephemeral=True, sequence=True)
    pytest.raises(NoAuthError, FencedLeader(client, "/closed/lock", terms).start)
    pytest.raises(LatchConflict, FencedLeader(client, LOCK, terms).start)
    pytest.raises(NoNodeError, FencedLeader("a/no/chroot", LOCK, terms).start).match("chroot /no/chroot")
    assert (terms, len(sim.children(LOCK))) == ([], 1)


def test_a_later_refusal_is_reported_until_it_is_lifted(sim, client, other, terms):
    leader = FencedLeader(client, LOCK, terms).start()
    sim.settle()
    other.set_acls(LOCK, [make_acl("world", "anyone", read=True, delete=True, admin=True)])
    terms[0].release()
    sim.sleep(20)
    assert isinstance(leader.error, NoAuthError)
    assert len(sim.logged("WARNING")) == 1
    other.set_acls(LOCK, [make_acl("world", "anyone", all=True)])
    with FencedLock(other, LOCK):
        sim.sleep(2)
        assert (leader.error, leader.lease) == (None, None)
    sim.until(lambda: leader.lease, 1)


def test_a_task_that_could_never_run_is_refused():
    async def coroutine(_lease, _stop): ...

    pytest.raises(TypeError, FencedLeader, "a", LOCK, lambda _lease: None).match(r"task\(lease, stop\)")
    pytest.raises(TypeError, FencedLeader, "a", LOCK, "name").match("not a callable")
    pytest.raises(TypeError, FencedLeader, "a", LOCK, coroutine).match("znoded.client")
    pytest.raises(TypeError, FencedLeader, "a", LOCK, print, 7).match("identifier is 7")
    pytest.raises(TypeError, FencedLeader, "a", LOCK, lambda _lease, _stop: (yield)).match("yield")
    pytest.raises(ValueError, FencedLeader, "a", "", print).match("must start with /")
