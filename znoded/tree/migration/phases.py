"""The changes of phase and link. Each is made by a log entry, so that every member makes it at the same place.

`INTERNAL_OPS` is for a tree that is not migrating: MIGRATION_BEGIN begins a migration, and the others came too late.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import EventType
from znoded.jute.primitives import Reader, encode_buffer, encode_ustring, readable
from znoded.tree.commands import Command
from znoded.tree.jumps import BLIND_JUMP, EPOCH_SHIFT, SPARE_EPOCHS, Gap
from znoded.tree.migration.commands import BEGINNING, OPS
from znoded.tree.migration.state import ELSEWHERE, Migration, Phase
from znoded.tree.reconfig import CONFIG
from znoded.tree.znode import data_of, version_of, with_data, with_version

if TYPE_CHECKING:
    from znoded.jute.txns import Change, Txn
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

#: Of a cluster that follows and has nothing yet: below all of an ensemble's, and not 0, which is no config version.
UNBORN_ZXID = 1
_US_PER_MS = 1000


class Listener(Protocol):
    """What the member has to do about the commands of a migration. It must not change the tree."""

    def forward(self, link: int, index: int, command: bytes) -> None:
        """Send a command to ZooKeeper, if this link is the member's own."""

    def drop_clients(self) -> None:
        """Close all client connections: what they wait for will not be answered."""

    def sessions_loaded(self) -> None:
        """The sessions are those of a snapshot now."""

    def phase_changed(self) -> None:
        """Another one orders writes now, or nobody."""

    def barrier_passed(self, token: int) -> None:
        """All that ZooKeeper had committed when this BARRIER was proposed is applied."""

    def retreated(self) -> None:
        """/zookeeper/config shows ZooKeeper's servers."""

    def noted(self, payload: bytes) -> None:
        """A member proposed this NOTE."""

    def stray_write(self, link: int, txn: Txn) -> None:
        """ZooKeeper took a client's write after the cutover."""

    def rehearse(self, txn: Txn, change: Change) -> None:
        """This change of a write that ZooKeeper has committed is applied next."""


class NoListener:
    """For a tree that serves nobody."""

    def forward(self, link: int, index: int, command: bytes) -> None: ...
    def drop_clients(self) -> None: ...
    def sessions_loaded(self) -> None: ...
    def phase_changed(self) -> None: ...
    def barrier_passed(self, token: int) -> None: ...
    def retreated(self) -> None: ...
    def noted(self, payload: bytes) -> None: ...
    def stray_write(self, link: int, txn: Txn) -> None: ...
    def rehearse(self, txn: Txn, change: Change) -> None: ...


def end_link(tree: Tree, migration: Migration, listener: Listener) -> None:
    """What was forwarded and not answered is never forwarded again."""
    if migration.phase is Phase.FOLLOWING:
        drop_clients(tree, migration, listener)
    migration.link, migration.is_up = 0, False
    migration.generation += 1


def drop_clients(tree: Tree, migration: Migration, listener: Listener) -> None:
    """Later commands of these connections are refused too: an earlier one may be lost, and a session has no gaps."""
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
    """ZooKeeper's history is not the cell's. Only the operator ends this phase."""
    drop_clients(tree, migration, listener)
    migration.phase, migration.reason = Phase.DIVERGED, reason
    end_link(tree, migration, listener)
    listener.phase_changed()


def take_over(tree: Tree, migration: Migration, listener: Listener, time_ms: int, may_lack_writes: bool) -> None:
    """The cell orders writes from here on, at zxids that keep ZooKeeper's servers refusing the cell's clients."""
    zxid = max(tree.zxid >> EPOCH_SHIFT, migration.epoch) + SPARE_EPOCHS << EPOCH_SHIFT
    if migration.restored_zxid:
        zxid, may_lack_writes = max(zxid + BLIND_JUMP, migration.restored_zxid), True
        migration.restored_zxid = 0
    gaps = (*tree.jumps.gaps, Gap(tree.zxid, zxid)) if may_lack_writes else tree.jumps.gaps
    tree.jumps = tree.jumps._replace(gaps=gaps, lead=max(tree.jumps.lead, zxid - time_ms * _US_PER_MS))
    tree.move_zxid(zxid)
    show_config(tree, migration, time_ms, None)
    migration.phase, migration.is_holding, migration.reason = Phase.OWN, False, b""
    migration.generation += 1
    listener.phase_changed()


def show_config(tree: Tree, migration: Migration, time_ms: int, text: bytes | None) -> None:
    """Let /zookeeper/config show ZooKeeper's servers, or with None the cell's members again."""
    before = tree.nodes[CONFIG]
    own = data_of(before) if migration.own_config is None else migration.own_config
    if text is None and migration.own_config is None:
        return
    migration.own_config = None if text is None else own
    node = with_data(before, encode_buffer(own if text is None else text), tree.zxid, time_ms)
    tree.replace(CONFIG, with_version(node, version_of(before)))
    tree.events.append((int(EventType.NODE_DATA_CHANGED), CONFIG, tree.acls.get(CONFIG)))
    tree.history.log.drop_all(tree.zxid)  # the change has no revision of its own


def is_unborn(tree: Tree) -> bool:
    """Whether no leader has begun a term on this tree, and it came from no seed."""
    return not tree.cell_secret and not tree.base and tree.migration is None


def freeze(tree: Tree, migration: Migration) -> None:
    """Order nothing more. An ensemble that starts from the tree as it is now goes on in the next epoch."""
    migration.phase, migration.is_holding = Phase.FROZEN, True
    migration.link, migration.is_up = 0, False
    migration.legacy_zxid, migration.epoch = tree.zxid, (tree.zxid >> EPOCH_SHIFT) + 1
    migration.digest, migration.stray_writes = None, 0
    migration.generation += 1


def _begin(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    phase, term = Reader(record).unpack(BEGINNING)
    if phase == Phase.FOLLOWING and is_unborn(tree):
        tree.migration = Migration(Phase.FOLLOWING)
        tree.move_zxid(UNBORN_ZXID)
    elif phase == Phase.FROZEN and term == tree.term and not tree.kept and not tree.moves.unfinished():
        # The generation is above those of earlier migrations, whose commands may still be on their way.
        tree.migration = Migration(Phase.OWN, generation=tree.zxid, was_finished=True)
        freeze(tree, tree.migration)
    else:
        raise Refused(ErrorCode.BAD_ARGUMENTS)


def sync(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """op sync, which is in the log only if it was sent while ZooKeeper ordered the writes."""
    path = Reader(command, at).ustring()
    return encode_ustring(None if path is None else readable(path))


def _too_late(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    raise Refused(ErrorCode.BAD_ARGUMENTS)


INTERNAL_OPS = {int(op): _begin if op == Command.MIGRATION_BEGIN else _too_late for op in OPS}
