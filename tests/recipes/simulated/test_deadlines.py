"""Calls keep their deadlines while the server is down or silent, and no call on a lease waits beyond its loss."""

import pytest
from kazoo.exceptions import ConnectionLoss, SessionClosedRequireSaslError

from tests.recipes.simulated.conftest import LOCK
from tests.recipes.simulated.testbed import simulated
from znoded.library_core.lock_rules import ANSWER_S
from znoded.recipes import AcquireTimeout, FencedLock, LeaseLost, Standing

outages = pytest.mark.parametrize("outage", ["cut", "stall"])


@outages
@pytest.mark.parametrize("has_own_session", [False, True])
def test_a_waiter_gives_up_in_time_and_leaves_nothing(sim, app, client, other, outage, has_own_session):
    holder = FencedLock(other, LOCK).acquire()
    waiter = sim.start(FencedLock("a" if has_own_session else client, LOCK).acquire, 2)
    getattr(app, outage)()
    sim.sleep(2 + ANSWER_S)
    assert waiter.is_done
    pytest.raises(AcquireTimeout, waiter.result)
    app.mend()
    holder.release()
    sim.sleep(3)
    assert sim.children(LOCK) == []


@outages
@pytest.mark.parametrize(("hosts", "timeout_s"), [(None, 2), ("a", 2), ("a", 20)])
def test_a_try_in_an_outage_returns_none(sim, app, client, other, outage, hosts, timeout_s):
    getattr(app, outage)()
    trying = sim.start(FencedLock(hosts or client, LOCK).try_acquire, timeout_s)
    sim.sleep(timeout_s + ANSWER_S)
    assert trying.is_done
    assert trying.result() is None


def test_an_acquire_without_any_time_takes_only_a_free_lock(sim, client, other):
    with FencedLock(client, LOCK).acquire(0), sim.takes(0):
        pytest.raises(AcquireTimeout, FencedLock(other, LOCK).acquire, 0)


@pytest.mark.parametrize(("outage", "error"), [("cut", LeaseLost), ("stall", ConnectionLoss)])
def test_a_guarded_commit_ends_with_its_lease(sim, app, client, outage, error):
    lease = FencedLock(client, LOCK, grace_s=0.5).acquire()
    writes = lease.guarded()
    writes.create("/data")
    getattr(app, outage)()
    sim.settle()
    committing = sim.start(writes.commit)
    sim.until(lambda: lease.standing is Standing.LOST)
    sim.sleep(ANSWER_S + 0.1)
    assert committing.is_done
    pytest.raises(error, committing.result)
    app.mend()
    sim.sleep(3)
    assert client.exists("/data") is None


@pytest.mark.parametrize("how", ["acquire", "try_acquire"])
@pytest.mark.parametrize("has_own_session", [False, True])
def test_a_refused_login_is_raised_and_not_waited_out(how, has_own_session):
    with simulated(auth={"require": ["sasl"], "sasl_users": {"owner": "example"}}) as sim:
        lock = FencedLock("a" if has_own_session else sim.app.client, LOCK)
        with sim.takes(0, 2), pytest.raises(SessionClosedRequireSaslError, match="requires a login"):
            getattr(lock, how)(30)
        sim.logged("ERROR")
