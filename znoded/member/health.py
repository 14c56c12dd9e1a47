"""A member's answer to a readiness probe."""

from __future__ import annotations

from twisted.internet.defer import Deferred, succeed

from znoded.net.reactor.interface import Reactor
from znoded.server.availability import DRAINING, Availability
from znoded.server.monitors.readiness import PROBE_TIMEOUT_S, Readiness
from znoded.zab_raft.replica.replica import Replica

NOT_SERVING = "the member is starting or stopping"
FOUNDED_APART = (
    "this member has [migrate], and its empty cluster was founded without: to follow ZooKeeper, stop all members, give "
    "each [migrate] and empty their data directories; otherwise remove [migrate]"
)


class MemberHealth:
    """Says why the member is not ready."""

    def __init__(self, number: int, availability: Availability, replica: Replica, reactor: Reactor) -> None:
        self._number = number
        self._availability = availability
        self._replica = replica
        self._readiness = Readiness(reactor, replica.confirm_reads, self._missing)

    def readiness(self) -> Deferred[str]:
        """Fires with what keeps the member from its role or from answering a linearizable read; empty if nothing."""
        if self._availability.is_draining:
            return succeed(DRAINING)
        if self._availability.serving and self._availability.was_founded_apart and self._replica.has_leader:
            return succeed(FOUNDED_APART)
        if self._availability.serving and self._availability.lacks_link:
            return succeed("the cluster does not follow ZooKeeper just now; znoded migrate status says why")
        if self._replica.standalone:
            return succeed(self._replica.disk_fault if self._availability.serving else NOT_SERVING)
        if not self._availability.serving:
            return succeed(f"{NOT_SERVING}, or is waiting for the other members")
        if fault := self._replica.stall or self._replica.disk_fault or self._replica.lacks_role:
            return succeed(fault)
        if self._availability.is_cut_off:
            return succeed(self._missing())
        return self._readiness.look()

    def _missing(self) -> str:
        """What a linearizable read waits for."""
        if not self._availability.serving:
            return NOT_SERVING
        if not self._replica.has_leader:
            return f"no leader is known, so reads and writes are blocked: {self._voters_in_reach()}"
        if not self._replica.reaches_leader:
            return f"the leader, member {self._replica.leader}, is unreachable, so reads and writes are blocked"
        cause = "it lost its quorum, or this member has not caught up; check znoded members"
        for status in self._replica.members():
            if status.leads and status.blocks and status.number != self._number:
                cause = f"check the link to it: {status.blocks}"
        leader, timeout_ms = self._replica.leader, int(PROBE_TIMEOUT_S * 1000)
        return f"member {leader} is the leader, but no read was confirmed within {timeout_ms} ms: {cause}"

    def _voters_in_reach(self) -> str:
        members = self._replica.members()
        if self._number not in {status.number for status in members}:
            return f"member {self._number} was removed from the cluster; stop this process"
        voters = [status for status in members if status.phase == "voter"]
        reached = ", ".join(f"member {status.number}" for status in voters if status.connected and not status.blocks)
        faults = "".join(f"; member {each.number}: {each.blocks}" for each in voters if each.connected and each.blocks)
        return f"a quorum needs {len(voters) // 2 + 1} of {len(voters)} voters; reachable: {reached or 'none'}{faults}"
