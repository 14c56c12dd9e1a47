"""What the commands of a migration do to a tree that is not migrating: BEGIN begins one, the others came too late."""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import Reader, encode_ustring, readable
from znoded.tree.commands import Command
from znoded.tree.jumps import EPOCH_SHIFT
from znoded.tree.migration.commands import BEGINNING, OPS
from znoded.tree.migration.state import Migration, Phase

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

#: Of a cell that follows and has nothing yet: below all of an ensemble's, and not 0, which is no config version.
UNBORN_ZXID = 1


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
