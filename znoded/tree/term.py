"""The command NEW_TERM, by which a leader gives all members its term, its tree options and the features to enable."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from znoded.common.feature_level import CURRENT, Level, UpgradeNeeded
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import Reader
from znoded.tree import keyspace

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


class _Start(NamedTuple):
    """The first fields of a leader's NEW_TERM command, which every release can decode. `version` is the leader's."""

    term: int
    cell_secret: bytes
    options: bytes
    level: int = Level.BASE
    version: str = ""


def begin_term(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Apply NEW_TERM: adopt the leader's term, options and feature level. The level may rise mid-term, never drop."""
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
    """Raise UpgradeNeeded if a leader's NEW_TERM command enables features that this version of znoded lacks."""
    start = _read_start(Reader(record))
    if start.level > CURRENT:
        raise UpgradeNeeded.for_level("the log", start.level, start.version)


def _read_start(reader: Reader) -> _Start:
    start = _Start(reader.long(), reader.buffer() or b"", reader.buffer() or b"")
    if not reader.remaining:
        return start
    return start._replace(level=reader.int(), version=(reader.ustring() or b"").decode(errors="replace"))
