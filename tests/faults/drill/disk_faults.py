"""What the drill does to the members' disks. No operator helps the cluster afterwards."""

from __future__ import annotations

import asyncio
import time
from functools import partial

from tests.faults.drill.cell import DrillCell, Member
from tests.faults.drill.client import ALL_SEEN, TIMEOUT_MS
from tests.faults.drill.faults import DOWN_S, Fault, chance
from tests.faults.drill.operator import settled
from tests.support.asyncio_client import Connection

#: Both are longer than the clients' session timeout.
SLOW_S = 1.2 * TIMEOUT_MS / 1000
DISK_PAUSE_S = 2.5 * TIMEOUT_MS / 1000
#: Only so that a hung run ends.
GIVE_UP_S = 120.0
RETRY_S = 0.1


async def _members(cell: DrillCell, which: str) -> list[Member]:
    leader = await cell.leader()
    followers = [member for member in cell.members.values() if member is not leader]
    chance.shuffle(followers)
    return {
        "the leader": [leader],
        "a follower": followers[:1],
        "the leader and a follower": [leader, followers[0]],
        "both followers": followers,
        "all members": [leader, *followers],
    }[which]


async def wipe(cell: DrillCell, which: str) -> str:
    """SIGKILL, and a start without data. It is over when the member votes again, with its new directory."""
    everyone = cell.members.values()
    before = await settled(cell, everyone, GIVE_UP_S)
    (member,) = await _members(cell, which)
    await asyncio.to_thread(member.kill)
    member.wipe()
    await asyncio.sleep(chance.uniform(*DOWN_S))
    began_s = time.monotonic()
    member.launch()
    await asyncio.to_thread(member.wait_until_it_serves)
    took_s = time.monotonic() - began_s
    after = await settled(cell, everyone, GIVE_UP_S)
    replaced = [number for number in before if before[number]["raft_id"] != after[number]["raft_id"]]
    assert replaced == [member.number], f"member {member.number} was wiped, and {replaced} have a new raft id"
    return f"member {member.number}, {which}, wiped and ready {took_s:.1f} s after its start"


async def slow_down(cell: DrillCell, which: str, fsync_s: float) -> str:
    """Each fsync takes long, until the cluster has shown that it commits all the same."""
    members = await _members(cell, which)
    for member in members:
        member.disk.slow_down(fsync_s)
    await asyncio.sleep(SLOW_S)
    began_s = time.monotonic()
    await _commit(cell)
    took_s = time.monotonic() - began_s
    await _heal(cell, members)
    return f"fsyncs of {fsync_s} s at {which}, a commit in {took_s:.1f} s"


async def pause(cell: DrillCell, which: str) -> str:
    """No fsync returns at a majority, for longer than a session lasts."""
    members = await _members(cell, which)
    for member in members:
        member.disk.pause()
    await asyncio.sleep(DISK_PAUSE_S)
    await _heal(cell, members)
    return f"disks of {which} paused for {DISK_PAUSE_S:.0f} s"


async def _heal(cell: DrillCell, members: list[Member]) -> None:
    for member in members:
        member.disk.heal()
    await _commit(cell)
    await cell.all_serve()


async def _commit(cell: DrillCell) -> None:
    """Return once a session has been opened, which takes a commit, through any member."""
    attempts = [asyncio.create_task(_open_session(member.port)) for member in cell.members.values()]
    try:
        done, _ = await asyncio.wait(attempts, timeout=GIVE_UP_S, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for attempt in attempts:
            attempt.cancel()
    assert done, f"no session could be opened in {GIVE_UP_S:.0f} s"
    done.pop().result()


async def _open_session(port: int) -> None:
    while True:
        try:
            connection = await Connection.open(port, ALL_SEEN, TIMEOUT_MS, lambda event: None, GIVE_UP_S)
        except OSError:
            await asyncio.sleep(RETRY_S)
        else:
            connection.abort()
            assert connection.session.id, f"a new session at {port} was answered as expired"
            return


WIPES: dict[str, Fault] = {f"wipe of {which}": partial(wipe, which=which) for which in ("the leader", "a follower")}
SLOW_DISKS: dict[str, Fault] = {
    f"fsyncs of {fsync_s} s at {which}": partial(slow_down, which=which, fsync_s=fsync_s)
    for which, fsync_s in (("all members", 2.5), ("the leader", 2.5), ("all members", 0.5), ("a follower", 2.5))
}
DISK_PAUSES: dict[str, Fault] = {
    f"disk pause at {which}": partial(pause, which=which)
    for which in ("all members", "both followers", "the leader and a follower")
}
