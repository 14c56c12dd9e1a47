"""The operator's steps of a live migration, at any member. Each checks, proposes, and waits for the effect."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall, deferLater
from twisted.logger import Logger

from znoded.config.old_ensemble import OldServer
from znoded.feature_level import Level
from znoded.jute.primitives import encode_buffer
from znoded.migrate.convert import to_snapshot
from znoded.migrate.errors import MigrationError
from znoded.migrate.exporter import export_report, why_not_exportable
from znoded.migrate.follower import Connect, Follower, Offload
from znoded.migrate.old_servers import config_text, decode_servers, merged
from znoded.migrate.rounds import Rounds
from znoded.migrate.status import Status, status_of
from znoded.migrate.survey import Survey
from znoded.migrate.tree_copy import copy_of
from znoded.migrate.verify import Verdict, verify
from znoded.net.wall_clock import wall_ms
from znoded.server.member import Member
from znoded.status.figures import Counter, Figure, Gauge
from znoded.tree.lock_delay import MAX_DELAY_MS
from znoded.tree.migration import commands
from znoded.tree.migration.state import Migration, Phase

log = Logger()

#: How long a step waits for the log, and how often it looks.
TIMEOUT_S, LOOK_S = 20.0, 0.01
#: The leader compares digests so often, and less often for a large tree: that takes a thread some seconds.
DIGEST_CHECK_S, DIGEST_ZNODES_PER_S = 30.0, 3_000


class StepRefused(MigrationError):
    """Nothing was changed. `blockers` are the reasons, where there are several."""

    def __init__(self, message: str, blockers: list[str] | None = None) -> None:
        super().__init__(message)
        self.blockers = blockers or []


class OutcomeUnknown(MigrationError):
    """The command is proposed, and may still take effect."""


class Control:
    """`follower` is None at a member without `[migrate]`."""

    def __init__(
        self, member: Member, reactor: Any, follower: Follower | None, connect: Connect, offload: Offload
    ) -> None:
        self._member, self._tree, self._reactor = member, member.tree, reactor
        self._follower, self._offload = follower, offload
        self._survey = Survey(member, reactor, follower, connect, self._client_addresses)
        self._verifications = Rounds(self._verify)
        self._timer = LoopingCall(lambda: Deferred.fromCoroutine(self._check_digest()))
        self._timer.clock = reactor
        self._next_check_s = 0.0
        self._differed_at_zxid = 0

    def start(self) -> None:
        if self._follower is not None:
            self._follower.start()
            self._timer.start(DIGEST_CHECK_S, now=False)

    def stop(self) -> None:
        if self._follower is not None:
            self._follower.stop()
        if self._timer.running:
            self._timer.stop()

    def figures(self) -> Iterator[Figure]:
        """None unless the cell migrates."""
        migration, follower = self._tree.migration, self._follower
        if migration is None:
            return
        for phase in Phase:
            labels = {"phase": phase.name.lower()}
            yield Gauge("migration_phase", int(phase is migration.phase), "1 for the phase of the migration", labels)
        yield Gauge("migration_link_up", int(migration.is_up), "1 while the cell is linked to ZooKeeper's leader")
        yield Gauge("migration_stray_writes", migration.stray_writes, "Writes that ZooKeeper took after the cutover")
        lag = follower.link.backlog if follower and follower.link else 0
        yield Gauge("migration_lag_txns", lag, "Txns of ZooKeeper that wait for this leader's log")
        yield Counter("migration_links", follower.link_count if follower else 0, "Links that this member has made")

    # ---- looking

    async def status(self) -> Status:
        if not self._member.serving:
            raise StepRefused("the member is starting or stopping, or waits for the other members of its cell")
        reports = {} if self._tree.migration is None else await self._survey.reports()
        status = status_of(self._tree, reports, self._survey.members, self._follower is not None)
        if status.step == "cutover":
            status.blockers += (await self._verifications.next()).problems
        return status

    async def verify(self) -> Verdict:
        migration = await self._current(Phase.FOLLOWING)
        if not migration.has_whole_tree:
            raise StepRefused("the cell does not have ZooKeeper's tree yet; znoded migrate status says why")
        return await self._verifications.next()

    async def _verify(self) -> Verdict:
        migration, ensemble = self._tree.migration, self._follower.ensemble if self._follower else None
        is_comparable = migration is not None and migration.phase is Phase.FOLLOWING and migration.has_whole_tree
        digest = migration.digest if migration is not None and is_comparable else None
        verdict: Verdict = await self._offload(
            partial(verify, copy_of(self._tree), digest, self._member.config, ensemble)
        )
        return verdict

    async def _check_digest(self) -> None:
        """ZooKeeper predicts the digest in a txn before applying it, so one difference is no proof."""
        migration, now_s = self._tree.migration, self._reactor.seconds()
        if migration is None or migration.phase is not Phase.FOLLOWING or not migration.is_up:
            return
        if not self._member.replica.leads or migration.digest is None or now_s < self._next_check_s:
            return
        self._next_check_s = now_s + len(self._tree.nodes) / DIGEST_ZNODES_PER_S
        generation, verdict = migration.generation, await self._verifications.next()
        if verdict.digest != "different":
            self._differed_at_zxid = 0
        elif self._differed_at_zxid in (0, verdict.zxid):
            self._differed_at_zxid = verdict.zxid
            log.warn("migration: {problem}; it is compared again later", problem=verdict.problems[0])
        else:
            self._differed_at_zxid = 0
            reason = verdict.problems[0].encode()
            self._member.propose(commands.decision(wall_ms(), commands.DIVERGE, generation, reason))

    def _servers(self) -> list[OldServer]:
        migration, configured = self._tree.migration, self._follower.ensemble.servers if self._follower else ()
        return merged(configured, decode_servers(migration.servers) if migration else ())

    def _client_addresses(self) -> list[str]:
        more = self._member.config.migrate.client_addresses if self._member.config.migrate else ()
        return list(dict.fromkeys([*(address for server in self._servers() for address in server.clients), *more]))

    # ---- steps

    async def cutover(self, force: bool = False) -> dict[str, object]:
        """`force` skips the checks, and without a link the marker too."""
        migration = await self._current(Phase.FOLLOWING, Phase.DIVERGED)
        generation = migration.generation
        if not migration.has_whole_tree:
            raise StepRefused("the cell does not have a whole tree of ZooKeeper's; znoded migrate status says why")
        if not force and (blockers := (await self.status()).blockers):
            raise StepRefused("the cell cannot take over yet", blockers)
        began_s = self._reactor.seconds()
        await self._decide(commands.cutover(wall_ms(), generation, force), generation)
        await self._until(lambda: not self._migration.is_holding)
        if self._migration.phase is not Phase.OWN:
            why = "a session left the cell" if self._migration.is_up else "the link was lost"
            raise StepRefused(f"the switch is off, because {why} meanwhile; the cell follows on. Try again")
        return {"zxid": self._tree.zxid, "took_ms": round((self._reactor.seconds() - began_s) * 1000)}

    async def retreat(self) -> dict[str, object]:
        """Show Curator ZooKeeper's addresses, and make all clients reconnect."""
        migration = await self._current(Phase.FOLLOWING)
        servers = [server for server in self._servers() if server.clients]
        if not servers:
            raise StepRefused(
                "no client address of ZooKeeper is known; add them to the file that migrate.zoo_cfg names"
            )
        await self._show_config(migration, config_text(servers, self._tree.zxid))
        return {"addresses": [server.clients[0] for server in servers]}

    async def follow(self, discard: bool = False) -> dict[str, object]:
        """End a retreat; with `discard`, take ZooKeeper's tree whatever the cell has."""
        migration = await self._current(Phase.FOLLOWING, Phase.DIVERGED)
        if discard:
            await self._decide_on(migration, commands.DISCARD, Phase.FOLLOWING)
        elif migration.phase is Phase.DIVERGED:
            raise StepRefused("the cell has diverged; --discard drops the writes that only the cell has")
        else:
            await self._show_config(migration, None)
        return {}

    async def finish(self) -> dict[str, object]:
        await self._decide_on(await self._current(Phase.OWN), commands.FINISH, None)
        return {}

    async def freeze(self) -> dict[str, object]:
        """Stop ordering writes, once no lock-delay keeps a lock. A frozen cell stays so, for another export."""
        await self._caught_up()
        tree = self._tree
        if self._phase not in (None, Phase.OWN, Phase.FROZEN):
            raise StepRefused(f"the cell is in phase {self._phase_name}: ZooKeeper has the data, and needs no export")
        if tree.level < Level.ONE_ENGINE:
            raise StepRefused("a live export needs every member at version 0.2 or later; finish the upgrade first")
        if why := why_not_exportable(tree):
            raise StepRefused(why)
        if self._phase is not Phase.FROZEN:
            try:
                await self._until(lambda: not tree.kept, MAX_DELAY_MS / 1000 + TIMEOUT_S)
            except OutcomeUnknown:
                raise StepRefused(f"lock-delays keep {len(tree.kept)} locks; try again") from None
            generation, term = tree.migration.generation if tree.migration else 0, tree.term
            self._propose(commands.begin(wall_ms(), Phase.FROZEN, term, generation))
            await self._until(lambda: self._generation != generation or bool(tree.kept) or tree.term != term)
            await self._caught_up()
        self._require(Phase.FROZEN, "the cell changed meanwhile and is not frozen; try again")
        zxid, report = tree.zxid, await self._offload(partial(export_report, copy_of(tree)))
        sizes = {"znodes": len(tree.nodes), "sessions": len(tree.sessions)}
        return {"zxid": zxid, **sizes, "report": report, "follows": self._follower is not None}

    def snapshot(self, zxid: int) -> Iterator[bytes]:
        """The chunks of the export that `freeze` announced. Raises StepRefused as soon as the cell has thawed."""
        chunks = to_snapshot(self._tree, zxid)
        while self._phase is Phase.FROZEN and self._tree.zxid == zxid:
            if not (chunk := next(chunks, b"")):
                return
            yield chunk
        raise StepRefused(f"the cell is not frozen at zxid {zxid:#x}")

    async def thaw(self) -> dict[str, object]:
        """The operator's word that the export has never served."""
        migration = await self._current(Phase.FROZEN)
        await self._decide_on(migration, commands.THAW, None if migration.was_finished else Phase.OWN)
        return {"zxid": self._tree.zxid}

    # ---- the way through the log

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
            raise StepRefused("this cell is not migrating")
        return self._tree.migration

    def _require(self, phase: Phase | None, otherwise: str) -> None:
        if self._phase is not phase:
            raise StepRefused(otherwise)

    async def _current(self, *phases: Phase) -> Migration:
        await self._caught_up()
        if self._migration.phase not in phases:
            expected = " or ".join(phase.name.lower() for phase in phases)
            raise StepRefused(f"the cell is in phase {self._phase_name}, and this step is for phase {expected}")
        return self._migration

    async def _caught_up(self) -> None:
        """Return when this member has applied all that the cell has committed."""
        replica, answers = self._member.replica, list[bool]()
        if self._member.serving and replica.standalone:
            return
        if self._member.serving:
            replica.confirm_reads(answers.append)
            try:
                await self._until(lambda: bool(answers))
            except OutcomeUnknown:
                answers.append(False)
        if True not in answers:
            raise StepRefused("the cell has no leader, or this member does not reach it; nothing was done")

    async def _show_config(self, migration: Migration, text: bytes | None) -> None:
        generation = migration.generation
        self._propose(commands.decision(wall_ms(), commands.SHOW_CONFIG, generation, encode_buffer(text)))
        await self._until(lambda: self._generation != generation)
        if (self._migration.own_config is None) != (text is None):
            raise StepRefused("the cell changed meanwhile; try again")

    async def _decide_on(self, migration: Migration, op: int, outcome: Phase | None) -> None:
        await self._decide(commands.decision(wall_ms(), op, migration.generation), migration.generation)
        self._require(outcome, "the cell changed meanwhile; see znoded migrate status, and try again")

    async def _decide(self, command: bytes, generation: int) -> None:
        """Return when the command has had its effect, or cannot have one any more."""
        self._propose(command)
        await self._until(lambda: self._tree.migration is None or self._generation != generation)

    def _propose(self, command: bytes) -> None:
        if not self._member.propose(command):
            raise StepRefused("the log takes no writes: the disk is full, or the member stops")

    async def _until(self, condition: Callable[[], bool], timeout_s: float = TIMEOUT_S) -> None:
        deadline_s = self._reactor.seconds() + timeout_s
        while not condition():
            if self._reactor.seconds() > deadline_s:
                raise OutcomeUnknown(f"no outcome within {timeout_s:.0f} s; znoded migrate status shows the phase")
            await deferLater(self._reactor, LOOK_S)
