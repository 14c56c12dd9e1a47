"""Compares the cluster's tree with those of ZooKeeper's servers during a live migration, without disturbing clients.

ZooKeeper's digest covers fields in which even its own servers differ, so a mismatch proves nothing. On a mismatch, a
second observer connection fetches the leader's snapshot, and `differences` decides whether a write was lost.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from twisted.internet.task import deferLater
from twisted.logger import Logger

from znoded.admin.responses.migration import RehearsalStats
from znoded.common.backoff import Backoff
from znoded.config import Config
from znoded.config.old_ensemble import OldServer
from znoded.jute.primitives import JuteError
from znoded.migrate.checks.behaviour import Behaviour
from znoded.migrate.checks.differences import Difference, Kind, differences
from znoded.migrate.checks.named import Check, Problem
from znoded.migrate.checks.tree_walk import TreeWalk
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import stored_node, tree_digest
from znoded.migrate.files.findings import findings
from znoded.migrate.files.state import STAT_AT, STORED_STAT, node_digest
from znoded.migrate.live.conversation import REFUSED, Conversation
from znoded.migrate.live.follower import NONCE_BYTES, Connect, Follower, Offload
from znoded.migrate.live.link import Link
from znoded.migrate.live.resync import Dump, Resync, copy_of, tree_of
from znoded.migrate.live.rounds import Rounds
from znoded.net.reactor.gather import gather
from znoded.net.reactor.interface import Reactor
from znoded.tree.migration.state import Phase
from znoded.tree.tree import Tree
from znoded.tree.znode import pzxid_of

log = Logger()

#: How long to wait for the cluster to reach an old server's zxid, and the polling interval.
CATCH_UP_S, POLL_S = 10.0, 0.01
MAX_WALKS, RETRY_S = 3, 1.0
#: The initial and maximum delay between snapshot fetches. The delay doubles while a problem persists.
BACK_OFF_S, MAX_BACK_OFF_S = 1.0, 300.0
#: The most differences to report per kind and server.
DIFFERENCES_SHOWN = 3
#: Added to the member's number, so that the snapshot connection has its own server id in ZooKeeper's log.
_SECOND_LINK = 1 << 16
_NO_DIGEST = "ZooKeeper has sent no digest: 3.6 and later send one with each write, unless it is switched off"
_RESYNC = ": if the others are right, stop that server, move its version-2 directories away and start it again"
_LEADER = "ZooKeeper's leader"

#: The number of children ever created under a znode, and its pzxid.
_Counts = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a tree comparison. `loss` describes a write that one side has certainly lost.

    `digest` says how the two trees' digests compare: "equal", "different" or "unknown".
    """

    digest: str = "unknown"
    problems: list[Problem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    loss: str = ""


class NotCompared(MigrationError):
    """The trees could not be compared. The message gives the reason."""


class _Moment(NamedTuple):
    """A copy of the cluster's tree, with the migration's state at the time of the copy."""

    tree: Tree
    zxid: int
    generation: int
    epoch: int
    digest: int | None


class _Passed(NamedTuple):
    """A cached successful comparison. Valid while ZooKeeper's epoch and `gap`, its digest minus ours, are unchanged."""

    epoch: int
    gap: int | None
    #: Path -> (the cluster's counts, the ZooKeeper leader's counts).
    counts: Mapping[bytes, tuple[_Counts, _Counts]]
    outcome: Outcome


class _Failed(NamedTuple):
    """A failed comparison with ZooKeeper's tree, cached until `until_s` or until the connection to it changes."""

    generation: int
    outcome: Outcome
    backoff: Backoff
    until_s: float


class _NullHost:
    """A no-op `link.Host`, for a connection that only fetches ZooKeeper's snapshot."""

    outstanding_bytes = 0

    def __init__(self, tree: Tree) -> None:
        self.tree = tree

    def propose(self, commands: list[bytes]) -> bool:
        return False

    def take_active_sessions(self) -> Iterable[tuple[int, int]]:
        return ()

    def offload(self, job: Callable[[], Resync], then: Callable[[Resync | Exception], None]) -> None:
        then(NotCompared("it sent no snapshot"))


class Comparison:
    """Compares the local tree with the trees of the ZooKeeper `servers()`. `connect` dials their client ports."""

    def __init__(
        self,
        tree: Tree,
        member: int,
        *,
        reactor: Reactor,
        follower: Follower | None,
        connect: Connect,
        offload: Offload,
        servers: Callable[[], list[OldServer]],
    ) -> None:
        self._tree, self._member, self._reactor = tree, member, reactor
        self._follower, self._connect, self._offload, self._servers = follower, connect, offload, servers
        self._passed = _Passed(0, 0, {}, Outcome())
        self._failed: _Failed | None = None
        #: The access rules observed during the latest tree walks, by server name.
        self.behaviours: dict[str, Behaviour] = {}
        #: Compares with ZooKeeper's leader. Fetches no snapshot while the digests match, or differ as they did before.
        self.with_leader = Rounds(self._with_leader).next
        #: Compares with every old server, reading its whole tree.
        self.with_every_server = Rounds(self._with_every_server).next

    def end_back_off(self) -> None:
        """End the delay after a failed comparison of the trees, so the next fetches ZooKeeper's snapshot at once."""
        self._failed = self._failed and self._failed._replace(until_s=0.0)

    async def _with_leader(self) -> Outcome:
        if (moment := self._capture()) is None:
            return Outcome()
        ours, known = await self._offload(partial(tree_digest, moment.tree)), self._passed
        if ours == moment.digest:
            self._failed = None
            return Outcome("equal")
        if (moment.epoch, await self._offload(partial(_digest_gap, moment, ours, known.counts))) == known[:2]:
            self._failed = None
            return known.outcome
        backoff = Backoff(BACK_OFF_S, MAX_BACK_OFF_S)
        if (failed := self._failed) and failed.generation == moment.generation:
            if self._reactor.seconds() < failed.until_s:
                return failed.outcome
            backoff = failed.backoff
        outcome = await self._with_snapshot(moment, ours)
        until_s = self._reactor.seconds() + backoff.next()
        self._failed = _Failed(moment.generation, outcome, backoff, until_s) if outcome.problems else None
        return outcome

    async def _with_snapshot(self, moment: _Moment, ours: int) -> Outcome:
        digest, notes = ("unknown", [_NO_DIGEST]) if moment.digest is None else ("different", [])
        try:
            theirs = await self._leaders_tree(moment)
            found = await self._differences(theirs, moment, theirs.zxid)
        except (MigrationError, JuteError) as error:
            failed = f"the tree was not compared with a snapshot of {_LEADER}: {error}"
            if moment.digest is None:
                return Outcome(digest, notes=[*notes, failed])
            differs = f"the digest of the tree at zxid {moment.zxid:#x} is {ours}, ZooKeeper's is {moment.digest}"
            return Outcome(digest, [Problem(Check.DIGEST, f"{differs}, and {failed}")])
        # A lower counter at ZooKeeper's leader is a reason to cut over: the cluster continues from its own counter.
        outcome = _to_outcome(_LEADER, found, Check.DIGEST, (Kind.HARMLESS, Kind.COUNTER_BEHIND))
        outcome = replace(outcome, digest=digest, notes=notes + outcome.notes)
        if not outcome.problems:
            paths = [each.path for each in found if each.path in moment.tree.nodes]
            counts = {path: (_counts(moment.tree, path), _counts(theirs, path)) for path in paths}
            gap = await self._offload(partial(_digest_gap, moment, ours, counts))
            for note in outcome.notes:
                log.info("migration: {note}", note=note)
            self._passed = _Passed(moment.epoch, gap, counts, outcome)
        return outcome

    async def _leaders_tree(self, moment: _Moment) -> Tree:
        follower, migration, dumps = self._follower, self._tree.migration, list[Dump]()
        if follower is None or migration is None or not migration.is_up:
            raise NotCompared("there is no link" if follower else "this member has no [migrate] zoo_cfg")
        problem = "no quorum port is open"
        for address in dict.fromkeys(server.peer for server in self._servers() if not server.is_observer):
            host, nonce = _NullHost(moment.tree), secrets.token_bytes(NONCE_BYTES)
            link = Link(
                host,
                follower.ensemble,
                link=0,
                member=_SECOND_LINK + self._member,
                nonce=nonce,
                wants_snapshot=True,
                take_dump=dumps.append,
            )
            ended = await Conversation(self._reactor, follower.connect, address, link).ended
            if dumps and link.epoch == moment.epoch:
                theirs: Tree = await self._offload(partial(tree_of, dumps.pop(), moment.tree))
                if theirs.zxid < moment.zxid and moment.zxid % (1 << 32):  # a leader sends INFORM before it applies
                    raise NotCompared("it has not applied its last txns yet; try again")
                return theirs
            if dumps:
                raise NotCompared("another server leads now; try again")
            problem = problem if ended == REFUSED else f"{address}: {ended}"
        raise NotCompared(problem)

    async def _with_every_server(self) -> Outcome:
        outcomes = await gather(self._with_server(each) for each in self._servers())
        problems = [problem for each in outcomes for problem in each.problems]
        return Outcome(problems=problems, notes=[note for each in outcomes for note in each.notes])

    async def _with_server(self, server: OldServer) -> Outcome:
        """Compare the tree with one ZooKeeper server's. Retries, since an election or a pause can abort the read."""
        why = "the cluster does not follow ZooKeeper"
        for _ in range(MAX_WALKS):
            try:
                if (moment := self._capture()) is not None:
                    return await self._walk(server, moment)
            except NotCompared as error:
                why = str(error)
            await deferLater(self._reactor, RETRY_S)
        return Outcome(problems=[Problem(Check.OLD_SERVERS, f"old server {server.number} was not compared: {why}")])

    async def _walk(self, server: OldServer, moment: _Moment) -> Outcome:
        """Read a ZooKeeper server's tree through its client port, and compare it with the cluster's.

        Raises NotCompared if the read fails after the server has granted access, so that the caller retries. Without
        access a retry is useless, so the outcome only notes that the server was not compared.
        """
        name, causes = f"old server {server.number}", []
        for address in server.clients:
            walk = TreeWalk(server.number, moment.tree, moment.zxid)
            try:
                problem = await Conversation(self._reactor, self._connect, address, walk).ended
                if (behaviour := await self._offload(walk.behaviour)) != Behaviour():
                    self.behaviours[name] = behaviour
                if problem:
                    raise NotCompared(problem)
                found = await self._differences(await self._offload(walk.their_tree), moment, walk.zxid)
            except NotCompared as error:
                if walk.has_access:
                    raise
                causes.append(f"{address}: {error}")
                continue
            outcome = _to_outcome(name, found, Check.OLD_SERVERS, (Kind.HARMLESS,))
            counts = {"that need a login to be read": walk.unreadable, "for which the time ran out": walk.unread}
            but = "".join(f", but for {count} znodes {why}" for why, count in counts.items() if count)
            return replace(outcome, notes=[f"{name} was compared{but}", *outcome.notes])
        return Outcome(notes=[f"{name} was NOT compared: {'; '.join(causes) or 'it has no client address'}"])

    def _capture(self) -> _Moment | None:
        migration = self._tree.migration
        if migration is None or migration.phase is not Phase.FOLLOWING or not migration.has_whole_tree:
            return None
        where = migration.legacy_zxid, migration.generation, migration.epoch, migration.digest
        return _Moment(copy_of(self._tree), *where)

    async def _differences(self, theirs: Tree, moment: _Moment, their_zxid: int) -> list[Difference]:
        """Wait until the cluster reaches `their_zxid`, then diff ZooKeeper's tree with `moment`. Raises NotCompared."""
        deadline_s = self._reactor.seconds() + CATCH_UP_S
        while self._tree.zxid < their_zxid and self._reactor.seconds() < deadline_s:
            await deferLater(self._reactor, POLL_S)
        later = self._capture()
        if later is None or later.generation != moment.generation:
            raise NotCompared("the link or the phase changed meanwhile; try again")
        if later.tree.zxid < their_zxid:
            raise NotCompared(f"the cluster has not reached its zxid {their_zxid:#x} within {CATCH_UP_S:.0f} s")
        found: list[Difference] = await self._offload(
            lambda: list(differences(theirs, moment.tree, moment.zxid, later.tree))
        )
        return found


def _to_outcome(server: str, found: list[Difference], check: Check, harmless: Collection[Kind]) -> Outcome:
    problems, notes, loss = [], [], ""
    for kind in Kind:
        of_kind = sorted((each.path, each.text) for each in found if each.kind is kind)
        lines = [f"{server} {text}" for _, text in of_kind[:DIFFERENCES_SHOWN]]
        if len(of_kind) > DIFFERENCES_SHOWN:
            lines[-1] += f" (and {len(of_kind) - DIFFERENCES_SHOWN} more such znodes)"
        if kind in harmless:
            notes += [f"no write is lost, but {line}" for line in lines]
        else:
            remedy = _RESYNC if kind is Kind.LOST_WRITE and check is Check.OLD_SERVERS else ""
            problems += [Problem(check, line + remedy) for line in lines]
        loss = lines[0] if lines and kind is Kind.LOST_WRITE else loss
    return Outcome(problems=problems, notes=notes, loss=loss)


def _counts(tree: Tree, path: bytes) -> _Counts:
    return tree.created.get(path, 0), pzxid_of(tree.nodes[path])


def _digest_gap(moment: _Moment, our_digest: int, counts: Mapping[bytes, tuple[_Counts, _Counts]]) -> int | None:
    """Return ZooKeeper's tree digest minus the cluster's, or None if ZooKeeper sent no digest.

    `counts` maps znodes to their (child-create count, pzxid) on each side. These known differences are left out.
    """
    if moment.digest is None:
        return None
    gap = moment.digest - our_digest
    for path, (ours, (creates, pzxid)) in counts.items():
        if path in moment.tree.nodes and _counts(moment.tree, path) == ours:
            node = stored_node(moment.tree, path)
            *before, _, aversion, owner, _ = STORED_STAT.unpack(node[STAT_AT:])
            their_node = node[:STAT_AT] + STORED_STAT.pack(*before, creates, aversion, owner, pzxid)
            gap -= node_digest(path, their_node) - node_digest(path, node)
    return gap % (1 << 64)


# ---- the verdict


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of verifying that the cluster can replace ZooKeeper. `problems` block the cutover, `notes` do not.

    `digest` says how the digests of the two trees compare: "equal", "different" or "unknown".
    """

    zxid: int
    znodes: int
    digest: str
    problems: list[Problem]
    notes: list[str]
    rehearsal: RehearsalStats | None = None


def verify(tree: Tree, compared: Outcome, config: Config) -> Verdict:
    """Add the tree's conflicts with `config` to its differences from ZooKeeper's. Slow: use a copy and a thread."""
    problems = compared.problems + findings(tree, config)
    return Verdict(tree.zxid, len(tree.nodes), compared.digest, problems, compared.notes)
