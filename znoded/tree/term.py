"""The command NEW_TERM, by which a leader sets the term, the replicated options and the cluster's feature level."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from znoded.common.feature_level import CURRENT, Level, UpgradeNeeded
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import Reader
from znoded.tree import keyspace

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


class _Start(NamedTuple):
    """The fields of a NEW_TERM record that can be decoded at any feature level. `version` is the leader's release."""

    term: int
    cell_secret: bytes
    options: bytes
    level: int = Level.BASE
    version: str = ""


def begin_term(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply a NEW_TERM command. A leader also sends one mid-term to raise the feature level, which never drops."""
    reader = Reader(record)
    start = _read_start(reader)
    if start.level > CURRENT:
        raise Refused(ErrorCode.UNIMPLEMENTED)
    options = tree.options.with_encoded(start.options, start.level)
    if start.level >= Level.ONE_ENGINE:
        keyspace.set_limit(tree, reader.long())
    if start.level > tree.level:
        tree.level, tree.level_version = start.level, start.version
    tree.options = options
    tree.term = start.term
    tree.cell_secret = tree.cell_secret or start.cell_secret


def require_known_level(record: bytes) -> None:
    """Raise UpgradeNeeded if the record of a NEW_TERM has a level that this version does not support."""
    start = _read_start(Reader(record))
    if start.level > CURRENT:
        raise UpgradeNeeded.for_level("the log", start.level, start.version)


def _read_start(reader: Reader) -> _Start:
    start = _Start(reader.long(), reader.buffer() or b"", reader.buffer() or b"")
    if not reader.remaining:
        return start
    return start._replace(level=reader.int(), version=(reader.ustring() or b"").decode(errors="replace"))
