"""Recipes that open their own session from a string, and the pauses between reconnects."""

from itertools import pairwise

import pytest
from kazoo.exceptions import NoAuthError

from tests.recipes.simulated.conftest import LOCK
from znoded.jute.ops import Op
from znoded.recipes import AcquireCancelled, AcquireTimeout, FencedElection, FencedLock
from znoded.recipes.connection import Removals, per_client


def test_each_own_session_has_ended_when_its_use_returns(sim, app, other):
    sessions, lock = sim.server.tree.sessions, FencedLock("a,b/locks", "/report", "me")
    with sim.takes(0.1, 0.1), lock as lease:
        assert lease.session_timeout_s == 10
        assert (lock.contenders(), len(sessions)) == (["me"], 2)
        assert (lock.try_acquire(), len(sessions)) == (None, 2)
        assert (FencedElection("a", LOCK).leader(), len(sessions)) == (("me", lease.token), 2)
    assert len(sessions) == 1
    lost = lock.acquire()
    other.delete(sim.children(LOCK)[0])
    assert (lost.wait_until_over(), len(sessions)) == (True, 1)
    app.refusals[Op.GET_CHILDREN] = NoAuthError
    for use in (lock.acquire, lock.contenders):
        pytest.raises(NoAuthError, use)
        assert (len(sessions), app.open_sockets) == (1, [])
    sim.sleep(2.1)
    assert app.threads == []


def test_the_wait_for_a_first_connection_ends(sim, app):
    app.cut()
    lock = FencedLock("a:7,b:8/root", LOCK)
    with sim.takes(0.4), pytest.raises(AcquireTimeout):
        lock.acquire(0.4)
    with sim.takes(15), pytest.raises(ConnectionError, match=r"a:7,b:8/root\b.*\b15\b"):
        lock.contenders()
    assert max(after.at_s - before.at_s for before, after in pairwise(app.dials)) < 1.41
    thread = sim.start(lock.acquire)
    lock.close()
    with sim.takes(0):
        pytest.raises(AcquireCancelled, thread.result)
    sim.sleep(0.2)
    assert app.threads == app.open_sockets == []
    pytest.raises(AcquireCancelled, lock.acquire)
    assert app.threads == []


def test_an_acquire_gives_up_on_hosts_that_never_answer(sim, app, monkeypatch):
    monkeypatch.setattr("znoded.recipes.connection.CONNECT_TIMEOUT_S", 0.2)
    app.cut()
    with sim.takes(0.2), pytest.raises(ConnectionError):
        FencedLock("a", LOCK).acquire()


def test_an_own_session_outlives_an_outage_to_free_its_lock(sim, app):
    lease = FencedLock("a", LOCK).acquire()
    app.cut()
    sim.settle()
    with sim.takes(0):
        lease.release()
    sim.sleep(6)
    app.mend()
    sim.sleep(1.5)
    assert (sim.children(LOCK), len(sim.server.tree.sessions), app.open_sockets) == ([], 0, [])


def test_a_release_waits_five_seconds_for_its_session_to_close(sim, app):
    thread = app.spawn(FencedLock("a", LOCK).acquire().release)
    app.run_to_request(Op.CLOSE_SESSION)
    with sim.takes(5):
        thread.result()


def test_a_program_can_wait_for_its_removals(sim, app, client):
    removals = per_client(client, Removals)
    with FencedLock(client, LOCK):
        assert removals.wait(0)
        app.cut()
        sim.settle()
    with sim.takes(0.3):
        assert not removals.wait(0.3)
    app.mend()
    assert (removals.wait(), sim.children(LOCK)) == (True, [])


def test_only_kazoos_default_backoff_is_capped(sim):
    policies = [None, {"max_tries": -1}, {"max_tries": -1, "max_delay": 59}, {"max_tries": 50}]
    programs = [sim.program() for _ in policies]
    for program, policy in zip(programs, policies, strict=True):
        FencedLock(program.connect(connection_retry=policy), LOCK).acquire().release()
        program.cut()
    sim.sleep(12)
    times_s = [[*(dial.at_s for dial in each.dials), sim.now_s] for each in programs]
    longest_s = [max(after - before for before, after in pairwise(each)) for each in times_s]
    assert [0.6 < each < 1.41 for each in longest_s] == [True, True, False, False]


def test_what_is_no_list_of_hosts_is_refused():
    for hosts in ("", "a:b", "zk://a:1", "a:1,,b:2", "a:99999", "a:1,b..c:2"):
        pytest.raises(ValueError, FencedLock, hosts, LOCK).match(f"{hosts!r}.*HOST:PORT")
    for hosts in (["a:1"], ("a", 1), b"a:1"):
        pytest.raises(TypeError, FencedLock, hosts, LOCK).match(f"HOST:PORT.*{type(hosts).__name__}")


def test_a_wrapper_around_a_kazoo_client_serves_as_a_client(client):
    class Traced:
        def __getattr__(self, name):
            return getattr(client, name)

    with FencedLock(Traced(), LOCK, "me"):
        assert FencedLock(client, LOCK).contenders() == ["me"]
