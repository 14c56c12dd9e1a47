"""Runs the operator's live migration steps. Each runs its checks, proposes a command and waits for its effect."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from functools import partial

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger

from znoded.access.viewer import Viewer
from znoded.admin.responses.migration import CutoverResult, FreezeResult, RetreatResult, ThawResult, Waivers
from znoded.common.addresses import host_of
from znoded.common.feature_level import Level
from znoded.common.lock_queue import MAX_DELAY_MS
from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.jute.primitives import encode_buffer
from znoded.migrate.checks.behaviour import Behaviour, mismatches, probe_behaviour
from znoded.migrate.checks.comparison import Comparison, Verdict, verify
from znoded.migrate.checks.named import Check, Judgement, Problem, judge
from znoded.migrate.checks.old_ports import WATCH_S, OldPorts
from znoded.migrate.checks.probe import Prober
from znoded.migrate.checks.rehearsal import Result, judge_rehearsal
from znoded.migrate.checks.session_locator import stragglers_of
from znoded.migrate.checks.survey import Report, Survey, SurveyResult
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import to_snapshot
from znoded.migrate.files.exporter import export_report, role_problems, why_not_exportable
from znoded.migrate.live.follower import Connect, Follower, Offload
from znoded.migrate.live.old_servers import config_text, retreat_targets
from znoded.migrate.live.resync import copy_of
from znoded.migrate.live.rounds import Rounds
from znoded.migrate.live.status import Status, problems_of, status_of, without_hidden_paths
from znoded.net.reactor.gather import gather
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.periodic import Periodic
from znoded.server.availability import Availability
from znoded.server.state import ServerState
from znoded.tree.acl import SUPER
from znoded.tree.commands import Command
from znoded.tree.migration import commands
from znoded.tree.migration.state import Migration, Phase
from znoded.zab_raft.replica.replica import Replica

log = Logger()

#: How long a step waits for its command to take effect, and the polling interval.
TIMEOUT_S, POLL_S = 20.0, 0.01
#: How often the Raft leader compares its tree's digest with ZooKeeper's. The interval grows with the tree, since a
#: large digest occupies a thread for seconds.
DIGEST_CHECK_S, DIGEST_ZNODES_PER_S = 30.0, 3_000
_OPERATOR = Viewer((SUPER,))


class StepRefused(MigrationError):
    """A migration step was refused and changed nothing. `blockers` lists the problems, `failed_checks` by check."""

    def __init__(self, message: str, judgement: Judgement | None = None) -> None:
        super().__init__(message)
        self.blockers = judgement.blockers if judgement else []
        self.failed_checks = judgement.failed if judgement else {}


class OutcomeUnknown(MigrationError):
    """A migration step timed out after it proposed its command, which may still take effect."""


class Control:
    """Runs migration steps (verify, cutover, finish ...) at any member.

    `follower` connects to ZooKeeper's leader, and is None if the member has no `[migrate]` table. Without `prober`,
    probes of ZooKeeper's ports do not resolve names or notice when this cluster answers, and `verify` does not probe
    which requests ZooKeeper accepts.
    """

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        replica: Replica,
        *,
        notes: list[Callable[[bytes], None]],
        reactor: Reactor,
        follower: Follower | None,
        connect: Connect,
        offload: Offload,
        prober: Prober | None = None,
    ) -> None:
        self._state = state
        self._availability = availability
        self._replica = replica
        self._tree, self._reactor = state.tree, reactor
        self._follower, self._offload = follower, offload
        self._ports = OldPorts(state, follower, prober or Prober(reactor, connect), lambda: replica.leads)
        self._survey = Survey(
            state, availability, replica, notes=notes, reactor=reactor, follower=follower, ports=self._ports
        )
        self._watch = Periodic(reactor, lambda: Deferred.fromCoroutine(self._ports.watch()))
        self._comparison = Comparison(
            state.tree,
            state.config.member,
            reactor=reactor,
            follower=follower,
            connect=connect,
            offload=offload,
            servers=lambda: self._ports.servers,
        )
        self._prober = prober
        #: Probe results by old client address. They are cached for the cutover, when those ports are closed.
        self._behaviours: dict[str, Behaviour] = {}
        self._verifications = Rounds(self._verify)
        self._timer = Periodic(reactor, lambda: Deferred.fromCoroutine(self._check_digest()))
        self._next_check_s = 0.0

    def start(self) -> None:
        if self._follower is not None:
            self._follower.start()
            self._watch.start(WATCH_S, now=False)
            self._timer.start(DIGEST_CHECK_S, now=False)

    def stop(self) -> None:
        if self._follower is not None:
            self._follower.stop()
        self._watch.stop()
        self._timer.stop()

    def metrics(self) -> Iterator[Metric]:
        """Yield the migration's metrics, or nothing if the cluster is not migrating."""
        migration, follower = self._tree.migration, self._follower
        if migration is None:
            return
        for phase in Phase:
            is_current = int(phase is migration.phase)
            yield gauge("migration_phase", is_current, "", "1 for the current phase", PARENT, phase=phase.name.lower())
        yield gauge("migration_link_up", int(migration.is_up), "", "1 while linked to ZooKeeper's leader", PARENT)
        strays = migration.stray_writes
        yield gauge("migration_stray_writes", strays, "writes", "Taken by ZooKeeper after the cutover", PARENT)
        alarming = len(self._ports.alarming)
        yield gauge("migration_old_ports_open", alarming, "ports", "Old client ports open after the cutover", PARENT)
        lag = follower.link.backlog if follower and follower.link else 0
        yield gauge("migration_lag_txns", lag, "txns", "Txns of ZooKeeper that wait for this leader's log", PARENT)
        links = follower.link_count if follower else 0
        yield counter("migration_links", links, "links", "Links that this member has made", PARENT)

    # ---- status and verification

    async def status(self, viewer: Viewer | None = _OPERATOR, waive: Collection[Check] = ()) -> Status:
        """Return the migration's phase, its next step and what blocks that. `viewer` is None without client access."""
        if not self._availability.serving:
            raise StepRefused("the member is starting or stopping, or waits for the other members of its cluster")
        surveyed = None if self._tree.migration is None else await self._survey.run()
        status = status_of(self._tree, surveyed, self._follower is not None, waive)
        if surveyed is None:
            return status
        if viewer and surveyed.strays.sessions:
            clients = await self._ports.clients_at(surveyed.serving)
            status.stragglers = stragglers_of(self._tree, surveyed.strays, clients, surveyed.servers, viewer)
        if status.step == "cutover":
            problems = (await self._verifications.next()).problems + self._judge_reports(surveyed.reports).problems
            hidden = "the verification found problems; a caller who has logged in is told which"
            status.add(problems if viewer else {Problem(each.check, hidden): 0 for each in problems}, waive)
        return status

    async def verify(self) -> Verdict:
        """Compare the cluster's data and settings with ZooKeeper's, and return the problems found."""
        migration = await self._require_phase(Phase.FOLLOWING)
        if not migration.has_whole_tree:
            raise StepRefused("the cluster does not have ZooKeeper's tree yet; znoded migrate status says why")
        self._comparison.end_back_off()
        verdict, surveyed = await self._verifications.next(), await self._survey.run()
        clients = await self._ports.clients_at(surveyed.serving)
        hosts = surveyed.client_hosts | {session: host_of(address) for session, (address, _) in clients.items()}
        # after the survey, which would count the sessions that this opens
        servers = await self._comparison.with_every_server()
        await self._probe_ports(surveyed.serving)
        problems, notes, metrics = self._judge_reports(surveyed.reports, hosts)
        problems += (each for each in problems_of(self._tree, surveyed) if each.check is Check.MEMBERS)
        problems, notes = verdict.problems + servers.problems + problems, verdict.notes + servers.notes + notes
        return replace(verdict, problems=problems, notes=notes, rehearsal=metrics)

    async def _probe_ports(self, serving: Mapping[str, bool]) -> None:
        if self._prober is not None:
            probes = (probe_behaviour(self._prober, *each, self._state.config) for each in serving.items())
            self._behaviours.update(zip(serving, await gather(probes), strict=True))

    def mask_paths(self, viewer: Viewer | None, response: Mapping[str, object]) -> dict[str, object]:
        """Return a status or verify response, hiding the znode paths that lie below a znode `viewer` may not read."""
        shown: dict[str, object] = without_hidden_paths(response, self._tree, viewer)
        return shown

    def _judge_reports(self, reports: Mapping[int, Report], hosts: Mapping[int, str] | None = None) -> Result:
        """Report the members' settings that differ from ZooKeeper's, and ZooKeeper's writes that they would refuse."""
        rehearsals = {number: each.rehearsal for number, each in reports.items() if each.rehearsal}
        result = judge_rehearsal(self._tree, rehearsals, hosts or {})
        for number in sorted(n for n, each in reports.items() if not each.rehearsal):
            text = f"member {number} has no [migrate], so its settings are not compared"
            result.problems.append(Problem(Check.SETTINGS, text))
        for found in mismatches(self._comparison.behaviours | self._behaviours, self._state.config):
            if isinstance(found, Problem):
                result.problems.append(found)
            else:
                result.notes.append(found)
        return result

    async def _verify(self) -> Verdict:
        compared = await self._comparison.with_leader()
        verdict: Verdict = await self._offload(partial(verify, copy_of(self._tree), compared, self._state.config))
        return verdict

    async def _check_digest(self) -> None:
        """At the Raft leader, compare the tree with ZooKeeper's if a check is due. Propose DIVERGE for a lost write.

        A newly elected ZooKeeper leader may lack writes that the cluster has, and its DIFF sync does not reveal that.
        Digests can differ for harmless reasons, so only a comparison with the leader's snapshot counts as proof.
        """
        migration, now_s = self._tree.migration, self._reactor.seconds()
        if migration is None or migration.phase is not Phase.FOLLOWING or not migration.is_up:
            return
        if not self._replica.leads or migration.digest is None or now_s < self._next_check_s:
            return
        self._next_check_s = now_s + len(self._tree.nodes) / DIGEST_ZNODES_PER_S
        generation, compared = migration.generation, await self._comparison.with_leader()
        if compared.loss:
            self._replica.propose([commands.decision(wall_ms(), Command.DIVERGE, generation, compared.loss.encode())])
        for problem in compared.problems:
            log.warn("migration: {problem}", problem=problem.text)

    # ---- steps

    async def _pass_checks(self, step: str, waive: Collection[Check], refusal: str) -> tuple[SurveyResult, Judgement]:
        """Run the safety checks for a migration step. Raises StepRefused(`refusal`) unless each passes or is waived."""
        problems = list((await self._verifications.next()).problems) if step == "cutover" else []
        if step == "discard" and not self._migration.is_up and not await self._ports.has_leader():
            problems.append(Problem(Check.OLD_LEADER, "ZooKeeper has no leader to send its tree; start it first"))
        surveyed = await self._survey.run()  # last, because its result goes stale fastest
        problems = [*problems_of(self._tree, surveyed), *self._judge_reports(surveyed.reports).problems, *problems]
        judgement = judge((each for each in problems if step in each.check.steps), waive)
        if judgement.failed:
            raise StepRefused(refusal, judgement)
        return surveyed, judgement

    async def cutover(self, force: bool = False, waive: Collection[Check] = ()) -> CutoverResult:
        """Make the cluster take over the ordering of writes from ZooKeeper.

        `force` skips all safety checks, `waive` some. The cutover normally sends a marker txn through ZooKeeper, to
        receive all earlier writes first. With `force` and no connection to ZooKeeper, that is skipped too.
        """
        migration = await self._require_phase(Phase.FOLLOWING, Phase.DIVERGED)
        generation = migration.generation
        if not migration.has_whole_tree:
            raise StepRefused("the cluster does not have a whole tree of ZooKeeper's; znoded migrate status says why")
        if migration.is_holding and not force:
            raise StepRefused("another cutover is under way; znoded migrate status shows the phase")
        if migration.board.is_undoing and not force:
            raise StepRefused(
                "the migration is being undone, or a ZooKeeper lacks its fence; finish znoded migrate run"
            )
        judgement = Judgement()
        if not force:
            _, judgement = await self._pass_checks("cutover", waive, "the cluster cannot take over yet")
        # Without a link, only a forced command takes effect. With a link, forcing skips the final session check.
        is_forced = force or not migration.is_up or Check.SESSIONS in waive
        began_s = self._reactor.seconds()
        await self._propose_and_wait(commands.cutover(wall_ms(), generation, is_forced), generation)
        await self._wait_until(lambda: not self._migration.is_holding)
        if self._migration.phase is not Phase.OWN:
            why = "a session left the cluster" if self._migration.is_up else "the link was lost"
            why = "an undo began" if self._migration.board.is_undoing else why
            raise StepRefused(f"the switch is off, because {why} meanwhile; the cluster follows on. Try again")
        took_ms = round((self._reactor.seconds() - began_s) * 1000)
        return {"zxid": self._tree.zxid, "took_ms": took_ms, "waived_checks": judgement.waived}

    async def retreat(self, waive: Collection[Check] = ()) -> RetreatResult:
        """Send clients back to ZooKeeper: disconnect them, and list its addresses in /zookeeper/config for Curator."""
        generation = (await self._require_phase(Phase.FOLLOWING)).generation  # the checks hold only for this one
        servers = [server for server in self._ports.servers if server.clients]
        if not servers:
            raise StepRefused(
                "no client address of ZooKeeper is known; add them to the file that migrate.zoo_cfg names"
            )
        surveyed, judgement = await self._pass_checks("retreat", waive, "the clients cannot be sent back yet")
        if not judgement.waived:
            servers = retreat_targets(servers, surveyed.serving, surveyed.listed)
        await self._show_config(generation, config_text(servers, self._tree.zxid))
        return {"addresses": [server.clients[0] for server in servers], "waived_checks": judgement.waived}

    async def follow(self, discard: bool = False, waive: Collection[Check] = ()) -> Waivers:
        """Stop sending clients back to ZooKeeper: make /zookeeper/config list the cluster's members again.

        With `discard`, instead drop the cluster's tree and load ZooKeeper's again.
        """
        migration = await self._require_phase(Phase.FOLLOWING, Phase.DIVERGED)
        if discard:
            reloaded_at = migration.generation + 3  # at the earliest: after the discard, LINK and LINK_UP
            response = await self._run_step("discard", waive, Command.MIGRATION_DISCARD, Phase.FOLLOWING)
            if self._migration.has_whole_tree and self._generation < reloaded_at:
                raise StepRefused("the cluster changed meanwhile and has kept its tree; try again")
            return response
        if migration.phase is Phase.DIVERGED:
            raise StepRefused("the cluster has diverged; --discard drops the writes that only the cluster has")
        await self._show_config(migration.generation, None)
        return {}

    async def finish(self, waive: Collection[Check] = ()) -> Waivers:
        """End the migration and stop monitoring ZooKeeper's servers. This is only possible after the cutover."""
        await self._require_phase(Phase.OWN)
        return await self._run_step("finish", waive, Command.MIGRATION_FINISH, None)

    async def freeze(self, waive: Collection[Check] = ()) -> FreezeResult:
        """Stop writes for an export to ZooKeeper. May be repeated while writes are stopped.

        First wait for all lock-delays, which keep a lock reserved for a while after its holder's session expires.
        """
        await self._catch_up()
        tree = self._tree
        if self._phase not in (None, Phase.OWN, Phase.FROZEN):
            raise StepRefused(
                f"the cluster is in phase {self._phase_name}: ZooKeeper has the data, and needs no export"
            )
        if tree.level < Level.ONE_ENGINE:
            raise StepRefused("a live export needs feature level 2; finish the upgrade first")
        if why := why_not_exportable(tree):
            raise StepRefused(why)
        generation = self._generation  # the checks may outlast another freeze and its thaw
        refusal, judgement = "the cluster cannot be frozen yet", Judgement()
        if tree.migration is not None:
            _, judgement = await self._pass_checks("freeze", waive, refusal)
        if (roles := judge(role_problems(tree), waive)).failed:
            raise StepRefused(refusal, roles)
        if self._phase is not Phase.FROZEN:
            try:
                await self._wait_until(lambda: not tree.kept, MAX_DELAY_MS / 1000 + TIMEOUT_S)
            except OutcomeUnknown:
                raise StepRefused(f"lock-delays keep {len(tree.kept)} locks; try again") from None
            term = tree.term
            if self._generation == generation:
                self._propose(commands.begin(wall_ms(), Phase.FROZEN, term, generation))
            await self._wait_until(lambda: self._generation != generation or bool(tree.kept) or tree.term != term)
            await self._catch_up()
        self._require(Phase.FROZEN, "the cluster changed meanwhile and is not frozen; try again")
        zxid, report = tree.zxid, await self._offload(partial(export_report, copy_of(tree)))
        return {
            "zxid": zxid,
            "znodes": len(tree.nodes),
            "sessions": len(tree.sessions),
            "report": report,
            "follows": self._follower is not None,
            "waived_checks": judgement.waived | roles.waived,
        }

    def snapshot(self, zxid: int) -> Iterator[bytes]:
        """Yield the tree as chunks of a ZooKeeper snapshot. Raises StepRefused unless writes stay paused at `zxid`."""
        chunks = to_snapshot(self._tree, zxid)
        while self._phase is Phase.FROZEN and self._tree.zxid == zxid:
            if not (chunk := next(chunks, b"")):
                return
            yield chunk
        raise StepRefused(f"the cluster is not frozen at zxid {zxid:#x}")

    async def thaw(self, waive: Collection[Check] = ()) -> ThawResult:
        """Resume writes after an export to ZooKeeper. The operator must be sure that no ZooKeeper served that data."""
        migration = await self._require_phase(Phase.FROZEN)
        outcome = None if migration.was_finished else Phase.OWN
        return {**await self._run_step("thaw", waive, Command.MIGRATION_THAW, outcome), "zxid": self._tree.zxid}

    # ---- reading the state and proposing commands

    @property
    def _phase(self) -> Phase | None:
        return self._tree.migration.phase if self._tree.migration else None

    @property
    def _phase_name(self) -> str:
        return self._phase.name.lower() if self._phase else "none"

    @property
    def _generation(self) -> int:
        return self._tree.migration.generation if self._tree.migration else 0

    @property
    def _migration(self) -> Migration:
        if self._tree.migration is None:
            raise StepRefused("this cluster is not migrating")
        return self._tree.migration

    def _require(self, phase: Phase | None, otherwise: str) -> None:
        if self._phase is not phase:
            raise StepRefused(otherwise)

    async def _require_phase(self, *phases: Phase) -> Migration:
        """Catch up with the log and return the migration's state. Raises StepRefused unless it is in `phases`."""
        await self._catch_up()
        if self._migration.phase not in phases:
            expected = " or ".join(phase.name.lower() for phase in phases)
            raise StepRefused(f"the cluster is in phase {self._phase_name}, and this step is for phase {expected}")
        return self._migration

    async def _catch_up(self) -> None:
        """Wait until this member has applied every committed entry. Raises StepRefused if it reaches no leader."""
        replica, results = self._replica, list[bool]()
        if self._availability.serving and replica.standalone:
            return
        if self._availability.serving:
            replica.confirm_reads(results.append)
            try:
                await self._wait_until(lambda: bool(results))
            except OutcomeUnknown:
                results.append(False)
        if True not in results:
            raise StepRefused("the cluster has no leader, or this member does not reach it; nothing was done")

    async def _show_config(self, generation: int, text: bytes | None) -> None:
        """Publish `text` as /zookeeper/config or, if it is None, list the cluster's own members there again.

        Raises StepRefused if the migration has moved on from `generation`.
        """
        if self._generation != generation:
            raise StepRefused("the cluster changed during the checks; see znoded migrate status, and try again")
        self._propose(commands.decision(wall_ms(), Command.SHOW_CONFIG, generation, encode_buffer(text)))
        await self._wait_until(lambda: self._generation != generation)
        if (self._migration.own_config is None) != (text is None):
            raise StepRefused("the cluster changed meanwhile; try again")

    async def _run_step(self, step: str, waive: Collection[Check], op: int, outcome: Phase | None) -> Waivers:
        """Run the checks for `step`, propose `op`, and raise StepRefused unless the phase is then `outcome`.

        `op` has no effect if the migration's phase or the connection to ZooKeeper changes during the checks.
        """
        generation = self._generation
        _, judgement = await self._pass_checks(step, waive, f"the cluster cannot {step} yet")
        await self._propose_and_wait(commands.decision(wall_ms(), op, generation), generation)
        self._require(outcome, "the cluster changed meanwhile; see znoded migrate status, and try again")
        return {"waived_checks": judgement.waived}

    async def _propose_and_wait(self, command: bytes, generation: int) -> None:
        """Propose `command`, and wait until it or another change has moved the migration on from `generation`."""
        self._propose(command)
        await self._wait_until(lambda: self._tree.migration is None or self._generation != generation)

    def _propose(self, command: bytes) -> None:
        if not self._replica.propose([command]):
            raise StepRefused("the log takes no writes: the disk is full, or the member stops")

    async def _wait_until(self, condition: Callable[[], bool], timeout_s: float = TIMEOUT_S) -> None:
        deadline_s = self._reactor.seconds() + timeout_s
        while not condition():
            if self._reactor.seconds() > deadline_s:
                raise OutcomeUnknown(f"no outcome within {timeout_s:.0f} s; znoded migrate status shows the phase")
            await deferLater(self._reactor, POLL_S)
