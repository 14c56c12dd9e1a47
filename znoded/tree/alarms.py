"""Divergence alarms. Each names a member, proxy or worker whose state differed, and stays until an operator clears it.

Alarms are replicated, so they outlive the restart and the repair of the process that they name. Their commands need
feature level 4 and are idempotent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NamedTuple

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import Reader, encode_long, encode_ustring, encode_vector
from znoded.tree.commands import Command, encode_command

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: The maximum number of stored alarms. Further divergences are only logged.
ALARMS_LIMIT = 32
SUBJECT_BYTES_LIMIT = 200
_MIN_ALARM_BYTES = 20


class Alarm(NamedTuple):
    """A divergence alarm: which process had a different state (such as b"member 2"), and since which index and time."""

    subject: bytes
    log_index: int
    time_ms: int


def encode(alarms: Iterable[Alarm]) -> bytes:
    """Encode alarms for the checkpoint or a command."""
    return encode_vector(sorted(alarms), _encode_one)


def decode(record: bytes) -> dict[bytes, Alarm]:
    """Decode the result of `encode` into alarms, keyed by the name of the process that diverged. Raises JuteError."""
    return {alarm.subject: alarm for alarm in Reader(record).vector(_read_one, _MIN_ALARM_BYTES) or ()}


def raise_command(alarm: Alarm) -> bytes:
    return encode_command(alarm.time_ms, 0, 0, 0, Command.RAISE_ALARM, b"", _encode_one(alarm))


def clear_command(time_ms: int, alarms: Iterable[Alarm]) -> bytes:
    """Build the command that clears exactly these alarms, so that an alarm the operator has not seen stays."""
    return encode_command(time_ms, 0, 0, 0, Command.CLEAR_ALARMS, b"", encode(alarms))


def is_new(tree: Tree, subject: bytes) -> bool:
    """Return whether to store an alarm for the process `subject`: it has none, and `ALARMS_LIMIT` is not reached."""
    return subject not in tree.alarms and len(tree.alarms) < ALARMS_LIMIT


def _raise(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    if tree.level < Command.RAISE_ALARM.level:
        raise Refused(ErrorCode.UNIMPLEMENTED)
    alarm = _read_one(Reader(record))
    if is_new(tree, alarm.subject):
        tree.alarms[alarm.subject] = alarm


def _clear(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    seen = decode(record)
    tree.alarms = {subject: alarm for subject, alarm in tree.alarms.items() if seen.get(subject) != alarm}


def _encode_one(alarm: Alarm) -> bytes:
    return encode_ustring(alarm.subject) + encode_long(alarm.log_index) + encode_long(alarm.time_ms)


def _read_one(reader: Reader) -> Alarm:
    return Alarm((reader.ustring() or b"")[:SUBJECT_BYTES_LIMIT], reader.long(), reader.long())


INTERNAL_OPS: dict[int, Callable[[Tree, int, int, bytes], None]] = {
    Command.RAISE_ALARM: _raise,
    Command.CLEAR_ALARMS: _clear,
}
