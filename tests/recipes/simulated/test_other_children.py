"""Children of a lock's path that are not its contenders: the paths of nested locks, and Curator's LeaderLatch."""

import pytest

from tests.recipes.simulated.conftest import LOCK
from znoded.recipes import FencedElection, FencedLock, FencedReadLock, LatchConflict, Leader, Standing

#: Each is before the first contender in the circular order of sequence numbers.
PERSISTENT = [
    "4155550123",
    "kept-0000000000",
    "x__lock__lock-0000000000",
    "latch-0000000000",
    "fenced-x__lock__0000000000",
]
LATCH = f"{LOCK}/_c_1234-latch-"


@pytest.mark.tier("ci")
@pytest.mark.parametrize("name", [*PERSISTENT, "2147483600"])
def test_a_persistent_child_neither_blocks_nor_leads(sim, client, other, name):
    other.create(f"{LOCK}/{name}")
    lock, election = FencedLock(client, LOCK, "me", handover_s=5), FencedElection(other, LOCK, "you")
    assert (election.leader(), lock.contenders()) == (None, [])
    lock.try_acquire().release()
    FencedReadLock(client, LOCK).acquire(1).release()
    with lock.acquire(1) as lease:
        assert FencedLock(other, LOCK).try_acquire() is None
        candidate = sim.start(election.campaign)
        assert (election.leader(), lock.contenders()) == (Leader("me", lease.token), ["me", "you"])
        assert not candidate.is_done
    leader = candidate.result()
    sim.sleep(10)
    assert leader.standing is Standing.SAFE


def test_a_holder_before_many_persistent_children_is_waited_for(sim, client, other):
    lease = FencedLock(other, LOCK).acquire()
    for _ in range(100):
        other.create(f"{LOCK}/account-", sequence=True)
    assert FencedLock(client, LOCK).try_acquire() is None
    waiter = sim.start(FencedLock(client, LOCK).acquire)
    sim.sleep(1)
    assert not waiter.is_done
    lease.release()
    assert waiter.result().token > lease.token


@pytest.mark.parametrize("how", ["acquire", "try_acquire"])
def test_a_path_with_a_latch_is_refused_until_the_latch_has_left(sim, client, other, how):
    latch = other.create(LATCH, ephemeral=True, sequence=True)
    acquire = getattr(FencedLock(client, LOCK), how)
    pytest.raises(LatchConflict, acquire).match(f"^{LOCK}: .*LeaderLatch.*Stop every LeaderLatch")
    assert sim.children(LOCK) == [latch]
    other.delete(latch)
    assert acquire().standing is Standing.SAFE


@pytest.mark.parametrize("reconnects", [False, True])
def test_a_leader_loses_its_lease_when_a_latch_appears(sim, app, client, other, standings, reconnects):
    lease = FencedElection(client, LOCK, on_standing=standings).campaign()
    standby = sim.start(FencedElection(other, LOCK).campaign)
    if reconnects:
        app.disconnect()
        sim.sleep(1)
    assert lease.standing is Standing.SAFE
    latch = other.create(LATCH, ephemeral=True, sequence=True)
    sim.settle()
    assert (lease.standing, standings[-1]) == (Standing.LOST, "lost")
    pytest.raises(LatchConflict, standby.result)
    assert sim.children(LOCK) == [latch]
    assert any("LeaderLatch" in each for each in sim.logged("WARNING"))
