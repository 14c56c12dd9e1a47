"""Collects each member's migration report: its sessions, ZooKeeper's open ports, and its connection to ZooKeeper.

Requests and responses are JSON messages in the Raft log, so they reach every member that applies the log.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, fields
from typing import Any

from twisted.internet.defer import Deferred

from znoded.common.addresses import host_of
from znoded.config.old_ensemble import OldServer
from znoded.migrate.checks.old_ports import OldPorts, PortScan
from znoded.migrate.checks.probe import PROBE_S
from znoded.migrate.checks.session_locator import SessionLocator, Strays
from znoded.migrate.live.follower import Follower
from znoded.migrate.live.link import Stage
from znoded.migrate.live.rounds import Rounds
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server.availability import Availability
from znoded.server.state import ServerState
from znoded.tree.migration.commands import note
from znoded.tree.migration.state import ELSEWHERE, Phase
from znoded.zab_raft.replica.replica import Replica

#: The survey's timeout. A member may first have to finish a round of probes for an earlier request.
SURVEY_S = 2 * PROBE_S + 2.0
#: A member answers only this many of the latest requests, since after a restart it applies old requests again.
_MAX_REQUESTS = 16


@dataclass
class Report(PortScan):
    """Which sessions one member serves, and which ZooKeeper ports it finds open."""

    member: int
    is_configured: bool
    sessions: list[int] = field(default_factory=list)
    #: The result of `Rehearsal.report`.
    rehearsal: dict[str, Any] = field(default_factory=dict)
    #: Only the Raft leader sets the fields from here on.
    leads: bool = False
    link_address: str = ""
    link_problem: str = ""
    lag_txns: int = 0
    #: Client host -> the sessions that were last connected to a member or a proxy.
    sessions_by_host: dict[str, list[int]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SurveyResult:
    """The migration reports of all members. `reports` is keyed by member number, and omits members that timed out."""

    reports: dict[int, Report]
    members: set[int]
    strays: Strays
    servers: list[OldServer]
    #: `migrate.client_addresses` of the member that ran the survey.
    listed: Sequence[str]

    @property
    def serving(self) -> dict[str, bool]:
        """The addresses at which any member saw ZooKeeper serve clients, each mapped to whether it uses TLS."""
        return {address: is_tls for each in self.reports.values() for address, is_tls in each.serving.items()}

    @property
    def client_hosts(self) -> dict[int, str]:
        """A map from session id to client host, for the clients that are connected to znoded and not to ZooKeeper."""
        by_host = (item for each in self.reports.values() for item in each.sessions_by_host.items())
        return {session: host for host, sessions in by_host for session in sessions}


class Survey:
    """Asks every member, through the Raft log, for its sessions and ZooKeeper's open ports. Also sends the answers."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        replica: Replica,
        *,
        notes: list[Callable[[bytes], None]],
        reactor: Reactor,
        follower: Follower | None,
        ports: OldPorts,
    ) -> None:
        self._state = state
        self._availability = availability
        self._replica = replica
        self._reactor, self._follower = reactor, follower
        self._ports, self._locator = ports, SessionLocator(state, replica, notes, reactor, follower)
        self.run = Rounds(self._run).next
        self._responses = Rounds(self._respond)
        self._requests: list[str] = []
        self._token = ""
        self._reports: dict[int, Report] = {}
        self._complete: Deferred[None] = Deferred()
        notes.append(self._on_note)

    @property
    def _members(self) -> set[int]:
        return {each.number for each in self._replica.membership.members.values()} or {self._state.config.member}

    async def _run(self) -> SurveyResult:
        """Ask all members which sessions they serve, and find the sessions that may still be connected to ZooKeeper.

        A session that opens at the cluster after the request is ignored. It could be missing from every report although
        its client is connected.
        """
        state, strays = self._state, Strays()
        sessions, reports = set(state.tree.sessions), await self._request_reports()
        if state.config.member not in reports:
            reports[state.config.member] = await self._report()
        if state.tree.migration is not None and state.tree.migration.phase is Phase.FOLLOWING:
            strays = await self._locator.strays(sessions.difference(*(each.sessions for each in reports.values())))
        return SurveyResult(reports, self._members, strays, self._ports.servers, self._ports.listed)

    async def _request_reports(self) -> dict[int, Report]:
        if self._replica.standalone or not self._replica.reaches_leader:
            return {}
        self._token, self._reports, self._complete = secrets.token_hex(8), {}, Deferred()
        self._replica.propose([note(wall_ms(), json.dumps({"question": self._token}).encode())])
        await self._complete.addTimeout(SURVEY_S, self._reactor).addErrback(lambda _timeout: None)
        self._token = ""
        return self._reports

    def _on_note(self, payload: bytes) -> None:
        """Handle a Raft log entry that requests or carries a migration report. Never raises, even on a newer format."""
        with suppress(ValueError, TypeError, KeyError, AttributeError):
            self._handle_message(json.loads(payload))

    def _handle_message(self, message: dict[str, Any]) -> None:
        if "question" in message and self._availability.serving:
            if not self._requests:
                self._reactor.callLater(0, self._responses.next)
            self._requests = [*self._requests, message["question"]][-_MAX_REQUESTS:]
        elif self._token in message.get("answers", ()):
            report = Report(
                **{each.name: message["report"][each.name] for each in fields(Report) if each.name in message["report"]}
            )
            self._reports[report.member] = report
            if self._members <= self._reports.keys():
                self._token = ""
                self._reactor.callLater(0, self._fire_once, self._complete)

    @staticmethod
    def _fire_once(complete: Deferred[None]) -> None:
        if not complete.called:
            complete.callback(None)

    async def _respond(self) -> None:
        tokens, self._requests = self._requests, []
        message = {"answers": tokens, "report": asdict(await self._report())}
        self._replica.propose([note(wall_ms(), json.dumps(message).encode())])

    async def _report(self) -> Report:
        state = self._state
        follower, migration = self._follower, state.tree.migration
        scan = PortScan() if migration is None else await self._ports.scan()
        report = Report(state.config.member, follower is not None, **asdict(scan))
        if migration is not None and migration.phase is Phase.FOLLOWING:
            report.sessions = [each.session_id for each in state.admission if each.owns_session and not each.has_ended]
        report.rehearsal = follower.rehearsal.report() if follower else {}
        report.leads = self._replica.leads
        if report.leads and migration is not None and migration.phase is Phase.FOLLOWING:
            for session in state.tree.sessions.values():
                if session.sequence != ELSEWHERE and (live := state.sessions.get(session.id)) and live.address:
                    report.sessions_by_host.setdefault(host_of(live.address), []).append(session.id)
        if report.leads and follower is not None:
            link, report.link_address, report.link_problem = follower.link, follower.address, follower.problem
            report.lag_txns = link.backlog if link else 0
            if link is not None and link.stage is not Stage.UP:
                report.link_problem = (
                    f"syncing with {follower.address}: {link.snapshot_bytes} bytes of a snapshot so far"
                )
        return report
