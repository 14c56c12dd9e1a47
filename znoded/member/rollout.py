"""A cluster member's `/readyz`, which with `?revision=` lets a rolling update go on where no member serves.

A StatefulSet replaces its pods from the highest number down, and waits for each to be ready. If old pods cannot run,
a new one has no quorum, and would block the update that repairs them. So it passes for ready while there is nothing to
lose: every other member is down, or has had no leader since its start either. Only such a member tells its revision.
One with a lower number must be down or of another revision, so the members are never all ready without a quorum.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThreadPool

from znoded.admin.status import LookAtReadiness, readiness_reply
from znoded.config import Config
from znoded.http.errors import bad_request
from znoded.http.route import Call, Reply
from znoded.net.http.remote_readiness import REVISION_HEADER, Readiness, State, readiness_at
from znoded.net.reactor.interface import Reactor

#: An outage counts after so long, since members that start together have to elect first. A survey counts for as long.
OUTAGE_S = 5.0
_REVISION = re.compile(rb"[\w.-]{1,64}")
_PASSES = b"not serving, and no other member is: the rolling update may go on\n"

#: `survey` with its first two arguments.
Survey = Callable[[int, bool], Deferred[Mapping[int, Readiness]]]


def survey(config: Config, reactor: Reactor, port: int, is_tls: bool) -> Deferred[Mapping[int, Readiness]]:
    """Ask all members of the configuration, this one too. Fires with their answers by member number."""

    def ask() -> Mapping[int, Readiness]:
        return {number: readiness_at(each.peer, port, is_tls) for number, each in config.cell.members.items()}

    return deferToThreadPool(reactor, reactor.getThreadPool(), ask)


def blocks_repair(number: int, revision: str, answers: Mapping[int, Readiness]) -> bool:
    """Whether nobody serves, and the update still has a member to replace.

    This member has to find itself: with a wrong domain or port, all others would seem to be down.
    """
    is_found = answers.get(number) == Readiness(State.NOT_READY, revision)
    is_outage = all(each.revision or each.state is State.DOWN for each in answers.values())
    return is_found and is_outage and any(answers[other].revision != revision for other in answers if other < number)


class RolloutReadiness:
    """A member that has had a leader shows that its revision works: an update must not replace it during an outage."""

    def __init__(
        self,
        number: int,
        readiness: LookAtReadiness,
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
        #: When the first and the latest survey of an unbroken series found an outage.
        self._outage_s: tuple[float, float] | None = None

    async def readiness(self, call: Call) -> Reply:
        """200 while clients are answered, 503 while something is missing for that."""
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
        """By earlier surveys, since a probe cannot wait for one."""
        if not self._is_surveying:
            self._is_surveying = True
            self._survey(port, is_tls).addCallback(self._surveyed)
        if self._outage_s is None:
            return False
        first_s, last_s = self._outage_s
        return last_s - first_s >= OUTAGE_S and self._clock.seconds() - last_s <= OUTAGE_S

    def _surveyed(self, answers: Mapping[int, Readiness]) -> None:
        self._is_surveying = False
        now_s = self._clock.seconds()
        first_s = self._outage_s[0] if self._outage_s else now_s
        self._outage_s = (first_s, now_s) if blocks_repair(self._number, self._revision, answers) else None
