"""The messages of a `ClusterSurvey`, as JSON. Answers are text within them, so only the asking process parses those."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import NamedTuple

QUESTION_BYTES = 16 << 10
ANSWER_BYTES = 64 << 10
#: Messages share connections with the log.
MESSAGE_BYTES = 2 << 20
#: Of a name or an error.
TEXT_CHARACTERS = 250
#: The end of a message is kept for the rows of processes whose answers were left out.
_ANSWERS_BYTES = MESSAGE_BYTES - (256 << 10)


class Ask(NamedTuple):
    """`question` is JSON. The sender waits `timeout_ms` for `Rows` with the same number."""

    number: int
    topic: str
    question: str
    timeout_ms: int


class Row(NamedTuple):
    """A `Reply` whose answer is still JSON; that is empty if there is an error."""

    name: str
    member: int | None
    answer: str
    error: str
    #: In the place of `answer`, where a link carries objects. It is never part of a message.
    decoded: object = None


class Rows(NamedTuple):
    """Of the sender, and of the processes that it asked."""

    number: int
    rows: list[Row]


def encode_ask(ask: Ask) -> bytes:
    return json.dumps(["ask", *ask]).encode()


def encode_rows(number: int, rows: Iterable[Row]) -> bytes:
    """Answers that do not fit become errors, and rows that do not fit even so are left out."""
    parts: list[str] = []
    size_bytes = 64
    for row in rows:
        part = json.dumps([row.name, row.member, row.answer, row.error])
        if row.answer and size_bytes + len(part) > _ANSWERS_BYTES:
            part = json.dumps([row.name, row.member, "", "is left out: the answers are too large together"])
        size_bytes += len(part) + 1
        if size_bytes > MESSAGE_BYTES:
            break
        parts.append(part)
    return f'["rows",{number},[{",".join(parts)}]]'.encode()


def decode(message: bytes) -> Ask | Rows | None:
    """None if it is invalid. Fields of later versions are ignored."""
    try:
        fields = json.loads(message) if len(message) <= MESSAGE_BYTES else None
    except (ValueError, RecursionError):
        return None
    match fields:
        case ["ask", int(number), str(topic), str(question), int(timeout_ms), *_] if len(question) <= QUESTION_BYTES:
            return Ask(number, topic, question, timeout_ms) if 0 <= number < 1 << 63 else None
        case ["rows", int(number), list(rows), *_]:
            return Rows(number, list(filter(None, map(_row, rows))))
    return None


def _row(fields: object) -> Row | None:
    match fields:
        case [str(name), int() | None as member, str(answer), str(error), *_] if len(answer) <= ANSWER_BYTES:
            return Row(name[:TEXT_CHARACTERS], member, answer, error[:TEXT_CHARACTERS])
    return None
