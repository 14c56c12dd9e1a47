"""Answers a member's readiness probes. `/readyz?revision=` lets a rolling update proceed during a total outage.

A StatefulSet replaces its pods from the highest number down, and waits for each to be ready. If the old pods cannot
run, a new pod has no quorum and would block the update that repairs them. So it reports ready if every other member is
down or has had no leader since it started: the update cannot make that worse.

The last pod to be updated must never be ready without a quorum. So the exception also needs a lower-numbered member
that is down or has another revision (version of the pod template). A member reports its revision until it has a leader.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from znoded.admin.listener.route import Call, Reply
from znoded.admin.routes.status import ReadinessCheck, readiness_reply
from znoded.config import Config
from znoded.member.empty_tree_guard import EmptyTreeGuard
from znoded.net.blocking import BlockingCall
from znoded.net.http.errors import bad_request
from znoded.net.http.remote_readiness import REVISION_HEADER, State, readiness_at
from znoded.net.http.remote_readiness import Readiness as RemoteReadiness
from znoded.net.reactor.interface import Reactor
from znoded.server.availability import DRAINING, Availability
from znoded.server.monitors.readiness import PROBE_TIMEOUT_S, Readiness
from znoded.zab_raft.causes import HANDSHAKE_FAILS
from znoded.zab_raft.replica.replica import Replica

log = Logger()

#: How long an outage must last to count, since members that start together need time for an election. The result of
#: probing the other members is valid for the same time.
OUTAGE_S = 5.0
_REVISION = re.compile(rb"[\w.-]{1,64}")
_PASSES = b"not serving, and no other member is: the rolling update may go on\n"

#: `survey` with `config` already bound.
Survey = Callable[[int, bool], Deferred[Mapping[int, RemoteReadiness]]]
NOT_SERVING = "the member is starting or stopping"
WAITING = "the member is waiting for the other members, to bootstrap or join the cluster"
BOOTSTRAPPED_WITHOUT_MIGRATE = (
    "this member has [migrate], and its empty cluster was founded without: to follow ZooKeeper, stop all members, give "
    "each [migrate] and empty their data directories; otherwise remove [migrate]"
)


def survey(config: Config, port: int, is_tls: bool) -> Deferred[Mapping[int, RemoteReadiness]]:
    """Probe the readiness of every configured member, at the HTTP `port`. Fires with the results by member number."""

    def probe_all() -> Mapping[int, RemoteReadiness]:
        return {number: readiness_at(each.peer, port, is_tls) for number, each in config.cluster.members.items()}

    return BlockingCall("the readiness of the other members", probe_all).deferred()


def blocks_repair(number: int, revision: str, replies: Mapping[int, RemoteReadiness]) -> bool:
    """Return whether the unready member `number` is holding up a rolling update that may repair a total outage.

    That is so if no member serves and a lower-numbered one is not yet on `revision`, the new pod version. Return False
    if `replies` lacks this member's own reply: then the probes went to the wrong place, and the others only seem down.
    """
    is_found = replies.get(number) == RemoteReadiness(State.NOT_READY, revision)
    is_outage = all(each.revision or each.state is State.DOWN for each in replies.values())
    return is_found and is_outage and any(replies[other].revision != revision for other in replies if other < number)


class RolloutReadiness:
    """Serves `/readyz`. A member that has had no leader yet may report ready, to let a rolling update end an outage.

    A member that has had a leader since it started gets no such exception. It has shown that its version can run, so
    the update is not a repair, and must not replace more pods.
    """

    def __init__(
        self,
        number: int,
        readiness: ReadinessCheck,
        has_leader: Callable[[], bool],
        survey: Survey,
        clock: IReactorTime,
    ) -> None:
        self._number = number
        self._readiness = readiness
        self._has_leader = has_leader
        self._survey = survey
        self._clock = clock
        self._revision = ""
        self._had_leader = False
        self._is_surveying = False
        #: The times of the first and the latest of the consecutive surveys that found an outage.
        self._outage_s: tuple[float, float] | None = None

    async def readiness(self, call: Call) -> Reply:
        """Reply 200 if the member serves clients, else 503 with the reason.

        With `?revision=`, also reply 200 in a lasting total outage, if that lets a rolling update reach older pods.
        """
        if revision := call.text("revision"):
            if not _REVISION.fullmatch(revision):
                raise bad_request("revision must be at most 64 letters, digits, dots and dashes", field="revision")
            self._revision = revision.decode()
        missing = await self._readiness()
        self._had_leader = self._had_leader or self._has_leader()
        if self._had_leader or not missing:
            return readiness_reply(missing)
        if revision and self._is_outage(*call.listener):
            return Reply(_PASSES)
        return replace(readiness_reply(missing), headers={REVISION_HEADER: self._revision} if self._revision else {})

    def _is_outage(self, port: int, is_tls: bool) -> bool:
        """Return whether earlier polls of all members show a lasting total outage, and start the next poll.

        Earlier results are used because a readiness probe cannot wait for a poll.
        """
        if not self._is_surveying:
            self._is_surveying = True
            self._survey(port, is_tls).addCallbacks(self._record_survey, lambda failure: failure.trap(CancelledError))
        if self._outage_s is None:
            return False
        first_s, last_s = self._outage_s
        return last_s - first_s >= OUTAGE_S and self._clock.seconds() - last_s <= OUTAGE_S

    def _record_survey(self, replies: Mapping[int, RemoteReadiness]) -> None:
        self._is_surveying = False
        now_s = self._clock.seconds()
        first_s = self._outage_s[0] if self._outage_s else now_s
        self._outage_s = (first_s, now_s) if blocks_repair(self._number, self._revision, replies) else None


class MemberHealth:
    """Determines whether the member is ready and, if not, explains why."""

    def __init__(
        self, number: int, availability: Availability, replica: Replica, reactor: Reactor, guard: EmptyTreeGuard
    ) -> None:
        self._guard = guard
        self._number = number
        self._availability = availability
        self._replica = replica
        self._readiness = Readiness(reactor, replica.confirm_reads, self.why_not_serving)
        self._loopback_warning = ""

    def readiness(self) -> Deferred[str]:
        """Fire with why the member is not ready, or "" if it has fully joined and can serve a linearizable read."""
        if self._availability.is_draining:
            return succeed(DRAINING)
        fault = self._own_fault()
        if self._replica.standalone:
            return succeed(fault)
        if fault or self._replica.lacks_role or self._availability.is_cut_off:
            return succeed(self.why_not_serving())
        return self._readiness.check()

    def why_not_serving(self) -> str:
        """Return a message with all known reasons why this member is not serving clients."""
        replica = self._replica
        if replica.standalone:
            return self._own_fault() or replica.stall
        if replica.reaches_leader:
            return "; ".join(filter(None, (self._own_fault(), replica.sync_fault))) or self._why_unconfirmed()
        causes = [self._own_fault() or replica.lacks_role]
        if self._availability.serving or self._guard.why_waiting:
            causes.append(self._why_leaderless())
        return "; ".join(filter(None, (*causes, self._loopback_warning, *replica.obstacles)))

    def warn_of_loopback(self, warning: str) -> None:
        """Log a warning that the peer port is on loopback. Keep it, to explain later why the member has no leader."""
        self._loopback_warning = warning
        if warning:
            log.warn("{warning}", warning=warning)

    def _own_fault(self) -> str:
        availability, replica = self._availability, self._replica
        if self._guard.why_waiting:
            return replica.stall or replica.disk_fault or self._guard.why_waiting
        if not availability.serving:
            return WAITING if not replica.standalone and replica.waits_for_peers else NOT_SERVING
        if availability.missed_migration and replica.has_leader:
            return BOOTSTRAPPED_WITHOUT_MIGRATE
        if availability.lacks_link:
            return "the cluster does not follow ZooKeeper just now; znoded migrate status says why"
        return replica.disk_fault if replica.standalone else replica.stall or replica.disk_fault

    def _why_leaderless(self) -> str:
        if self._replica.has_leader:
            return f"the leader, member {self._replica.leader}, is unreachable, so reads and writes are blocked"
        return f"no leader is known, so reads and writes are blocked: {self._voters_in_reach()}"

    def _why_unconfirmed(self) -> str:
        cause = "it lost its quorum, or this member has not caught up; check znoded members"
        for status in self._replica.members():
            if status.leads and status.blocks and status.number != self._number:
                cause = f"check the link to it: {status.blocks}"
        leader, timeout_ms = self._replica.leader, int(PROBE_TIMEOUT_S * 1000)
        return f"member {leader} is the leader, but no read was confirmed within {timeout_ms} ms: {cause}"

    def _voters_in_reach(self) -> str:
        members = self._replica.members()
        if not members:
            return "this member has no list of the members before its first snapshot"
        if self._number not in {status.number for status in members}:
            return f"member {self._number} was removed from the cluster; stop this process"
        voters = [status for status in members if status.phase == "voter"]
        quorum = len(voters) // 2 + 1
        reached = ", ".join(f"member {status.number}" for status in voters if status.connected and not status.blocks)
        answering = sum(each.connected or HANDSHAKE_FAILS in each.blocks for each in voters)
        verdict = "there is no quorum in reach; " if answering < quorum else ""
        faults = "".join(f"; member {each.number}: {each.blocks}" for each in voters if each.connected and each.blocks)
        return f"{verdict}a quorum needs {quorum} of {len(voters)} voters; reachable: {reached or 'none'}{faults}"
