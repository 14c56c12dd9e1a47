"""Changes a migration's phase and link. Log entries cause all changes, so members make them at the same index.

`INTERNAL_OPS` has the handlers for a tree that is not migrating: they reject everything but MIGRATION_BEGIN as stale.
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
        """Send a command to ZooKeeper, if this member owns the connection with id `link`."""

    def drop_clients(self) -> None:
        """Close all client connections, because their pending requests will never be answered."""

    def sessions_loaded(self) -> None:
        """Called after a ZooKeeper snapshot has replaced the tree's sessions."""

    def phase_changed(self) -> None:
        """Called when a migration begins, changes phase or ends."""

    def barrier_passed(self, token: int) -> None:
        """Called once everything that ZooKeeper had committed when BARRIER `token` was proposed is applied."""

    def retreated(self) -> None:
        """Called when /zookeeper/config starts to list ZooKeeper's servers, to send clients back to them."""

    def note_received(self, payload: bytes) -> None:
        """Handle a NOTE, a message that a member broadcast through the log."""

    def stray_write(self, link: int, txn: Txn) -> None:
        """Called when ZooKeeper has committed a client's write after the cutover. The cluster lacks that write."""

    def rehearse(self, txn: Txn, change: Change) -> None:
        """Called before each change of a ZooKeeper txn is applied, to check if znoded would have refused it."""


class NoListener:
    """A `Listener` that does nothing, for a tree without clients."""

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
    """Mark the link to ZooKeeper as closed. Commands that were in flight on it are never resent."""
    if migration.phase is Phase.FOLLOWING:
        drop_clients(tree, migration, listener)
    migration.link, migration.is_up = 0, False
    migration.generation += 1


def drop_clients(tree: Tree, migration: Migration, listener: Listener) -> None:
    """Disconnect all clients, drop held commands, and reject each session's commands until it reconnects.

    An earlier command may have been lost, and a session's sequence of commands must have no gaps.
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
    """Make this cluster order writes in place of ZooKeeper.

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
    """Set /zookeeper/config to `text`, ZooKeeper's server list. None restores the cluster's own list."""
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
    """Return whether the tree is brand new: it never had a leader, and was neither restored nor imported."""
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
    """Apply a sync request by echoing its path. Syncs are only logged while ZooKeeper orders the writes."""
    path = Reader(command, at).ustring()
    return encode_ustring(None if path is None else readable(path))


def _reject_stale(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    raise Refused(ErrorCode.BAD_ARGUMENTS)


INTERNAL_OPS = {int(op): _begin if op == Command.MIGRATION_BEGIN else _reject_stale for op in OPS}
