"""The state changes of a live migration: a new phase, or the end of the connection to ZooKeeper (the *link*).

Only log entries cause these changes, so all members go through them at the same log index. `INTERNAL_OPS` handles
migration commands while no migration runs: it accepts MIGRATION_BEGIN, and rejects the others as leftovers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import EventType
from znoded.jute.primitives import Reader, encode_buffer, encode_ustring, readable
from znoded.tree.commands import Command
from znoded.tree.jumps import EPOCH_SHIFT, FALLBACK_JUMP, SPARE_EPOCHS, Gap
from znoded.tree.migration.commands import BEGINNING, OPS
from znoded.tree.migration.state import ELSEWHERE, Migration, Phase
from znoded.tree.reconfig import CONFIG
from znoded.tree.znode import data_of, version_of, with_data, with_version

if TYPE_CHECKING:
    from znoded.jute.txns import Change, Txn
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

#: The zxid of a following cluster with no data yet: below any of ZooKeeper's, but not 0, an invalid config version.
INITIAL_ZXID = 1
_US_PER_MS = 1000


class Listener(Protocol):
    """Callbacks through which a member reacts to applied migration commands. They must not change the tree."""

    def forward(self, link: int, index: int, command: bytes) -> None:
        """Send the command at log `index` to ZooKeeper, if this member has the connection to it with id `link`."""

    def drop_clients(self) -> None:
        """Close all client connections. Called when requests may have been lost on their way to ZooKeeper."""

    def sessions_loaded(self) -> None:
        """Called after a ZooKeeper snapshot has replaced the tree's sessions."""

    def phase_changed(self) -> None:
        """Called when a migration begins, changes phase or ends."""

    def barrier_passed(self, token: int) -> None:
        """Called when the tree has caught up with ZooKeeper, as the BARRIER command with this `token` asked."""

    def retreated(self) -> None:
        """Called when /zookeeper/config starts to list ZooKeeper's servers. Clients should then reconnect there."""

    def note_received(self, payload: bytes) -> None:
        """Called with a message that a member has broadcast to all members through the log (a NOTE command)."""

    def stray_write(self, link: int, txn: Txn) -> None:
        """Called when ZooKeeper commits a client's write after this cluster took over. The tree lacks that write."""

    def rehearse(self, txn: Txn, change: Change) -> None:
        """Called before a change from ZooKeeper is applied, to record whether znoded would have refused it."""


class NoListener:
    """A `Listener` that ignores all migration events, for a tree without clients."""

    def forward(self, link: int, index: int, command: bytes) -> None: ...
    def drop_clients(self) -> None: ...
    def sessions_loaded(self) -> None: ...
    def phase_changed(self) -> None: ...
    def barrier_passed(self, token: int) -> None: ...
    def retreated(self) -> None: ...
    def note_received(self, payload: bytes) -> None: ...
    def stray_write(self, link: int, txn: Txn) -> None: ...
    def rehearse(self, txn: Txn, change: Change) -> None: ...


def end_link(tree: Tree, migration: Migration, listener: Listener) -> None:
    """Record that the leader's connection to ZooKeeper has closed. Commands in flight on it are never resent."""
    if migration.phase is Phase.FOLLOWING:
        drop_clients(tree, migration, listener)
    migration.link, migration.is_up = 0, False
    migration.generation += 1


def drop_clients(tree: Tree, migration: Migration, listener: Listener) -> None:
    """Disconnect all of the cluster's clients, because a migration may have lost some of their commands.

    A session's commands must have no gaps, so queued ones are dropped, and new ones are rejected until it reconnects.
    """
    if not migration.serves_clients:
        return
    migration.is_holding = False
    migration.take_held()
    for session in tree.sessions.values():
        if session.sequence != ELSEWHERE:
            session.sequence = ELSEWHERE
            tree.dirty.sessions.add(session.id)
    listener.drop_clients()


def diverge(tree: Tree, migration: Migration, listener: Listener, reason: bytes) -> None:
    """Enter DIVERGED, as ZooKeeper's history conflicts with the cluster's. Only an operator can end this phase."""
    drop_clients(tree, migration, listener)
    migration.phase, migration.reason = Phase.DIVERGED, reason
    end_link(tree, migration, listener)
    listener.phase_changed()


def take_over(tree: Tree, migration: Migration, listener: Listener, time_ms: int, may_lack_writes: bool) -> None:
    """Put this cluster in charge of writes, in place of ZooKeeper. `may_lack_writes` records a possible loss.

    The zxid jumps far ahead, so that ZooKeeper's servers refuse any client that has seen this cluster's new zxids.
    """
    zxid = max(tree.zxid >> EPOCH_SHIFT, migration.epoch) + SPARE_EPOCHS << EPOCH_SHIFT
    if migration.restored_zxid:
        zxid, may_lack_writes = max(zxid + FALLBACK_JUMP, migration.restored_zxid), True
        migration.restored_zxid = 0
    gaps = (*tree.jumps.gaps, Gap(tree.zxid, zxid)) if may_lack_writes else tree.jumps.gaps
    tree.jumps = tree.jumps._replace(gaps=gaps, lead=max(tree.jumps.lead, zxid - time_ms * _US_PER_MS))
    tree.move_zxid(zxid)
    show_config(tree, migration, time_ms, None)
    migration.phase, migration.is_holding, migration.reason = Phase.OWN, False, b""
    migration.generation += 1
    listener.phase_changed()


def show_config(tree: Tree, migration: Migration, time_ms: int, text: bytes | None) -> None:
    """Make /zookeeper/config list ZooKeeper's servers (`text`), or with None this cluster's members again."""
    before = tree.nodes[CONFIG]
    own = data_of(before) if migration.own_config is None else migration.own_config
    if text is None and migration.own_config is None:
        return
    migration.own_config = None if text is None else own
    node = with_data(before, encode_buffer(own if text is None else text), tree.zxid, time_ms)
    tree.replace(CONFIG, with_version(node, version_of(before)))
    tree.events.append((int(EventType.NODE_DATA_CHANGED), CONFIG, tree.acls.get(CONFIG)))
    tree.history.log.drop_all(tree.zxid)  # the change has no revision of its own


def is_pristine(tree: Tree) -> bool:
    """Return whether the cluster is brand new: no leader has begun a term, and nothing was restored or imported."""
    return not tree.cell_secret and not tree.base and tree.migration is None


def freeze(tree: Tree, migration: Migration) -> None:
    """Enter FROZEN, in which client writes are queued, so that the tree can be exported to ZooKeeper.

    A ZooKeeper ensemble that starts from the export uses the epoch after that of the tree's zxid.
    """
    migration.phase, migration.is_holding = Phase.FROZEN, True
    migration.link, migration.is_up = 0, False
    migration.legacy_zxid, migration.epoch = tree.zxid, (tree.zxid >> EPOCH_SHIFT) + 1
    migration.digest, migration.stray_writes = None, 0
    migration.generation += 1


def _begin(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    phase, term = Reader(record).unpack(BEGINNING)
    if phase == Phase.FOLLOWING and is_pristine(tree):
        tree.migration = Migration(Phase.FOLLOWING)
        tree.move_zxid(INITIAL_ZXID)
    elif phase == Phase.FROZEN and term == tree.term and not tree.kept and not tree.moves.unfinished():
        # Start above the generations of earlier migrations, whose commands may still be in flight.
        tree.migration = Migration(Phase.OWN, generation=tree.zxid, was_finished=True)
        freeze(tree, tree.migration)
    else:
        raise Refused(ErrorCode.BAD_ARGUMENTS)


def sync(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply a sync request by echoing its path. A sync goes through the log only while following ZooKeeper."""
    path = Reader(command, at).ustring()
    return encode_ustring(None if path is None else readable(path))


def _reject_stale(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    raise Refused(ErrorCode.BAD_ARGUMENTS)


INTERNAL_OPS = {int(op): _begin if op == Command.MIGRATION_BEGIN else _reject_stale for op in OPS}
