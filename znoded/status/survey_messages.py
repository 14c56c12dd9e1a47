"""The JSON messages of a `ClusterSurvey`. Answers are nested as strings, which only the querying process parses."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import NamedTuple

MAX_QUERY_BYTES = 16 << 10
ANSWER_BYTES = 64 << 10
#: The largest message. It is limited because surveys share their connections with log replication.
MESSAGE_BYTES = 2 << 20
#: The maximum length of a process name or an error.
TEXT_CHARACTERS = 250
#: The space for answers. The rest of a message is reserved for error rows that replace answers which do not fit.
_ANSWERS_BYTES = MESSAGE_BYTES - (256 << 10)


class SurveyRequest(NamedTuple):
    """A query to all processes of the cluster. `number` is its id, which responses repeat; `query` is JSON text."""

    number: int
    topic: str
    query: str
    timeout_ms: int


class Row(NamedTuple):
    """One process's answer to a cluster-wide query, as forwarded. `answer` is unparsed JSON; empty on an error."""

    name: str
    member: int | None
    answer: str
    error: str
    #: Replaces `answer` on links that carry Python objects. It is never encoded in a message.
    decoded: object = None


class Rows(NamedTuple):
    """The response to a cluster-wide query: one row for the responder, and one per process that it forwarded it to."""

    number: int
    rows: list[Row]


def encode_request(request: SurveyRequest) -> bytes:
    return json.dumps(["ask", *request]).encode()


def encode_rows(number: int, rows: Iterable[Row]) -> bytes:
    """Encode the response to the cluster-wide query with the id `number`. Each row is one process's answer.

    If the message gets too large, further answers are replaced by short errors, and finally left out altogether.
    """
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


def decode(message: bytes) -> SurveyRequest | Rows | None:
    """Parse a cluster-wide query or a response to one; None if invalid. Fields from later releases are ignored."""
    try:
        fields = json.loads(message) if len(message) <= MESSAGE_BYTES else None
    except (ValueError, RecursionError):
        return None
    match fields:
        case ["ask", int(number), str(topic), str(query), int(timeout_ms), *_] if len(query) <= MAX_QUERY_BYTES:
            return SurveyRequest(number, topic, query, timeout_ms) if 0 <= number < 1 << 63 else None
        case ["rows", int(number), list(rows), *_]:
            return Rows(number, list(filter(None, map(_row, rows))))
    return None


def _row(fields: object) -> Row | None:
    match fields:
        case [str(name), int() | None as member, str(answer), str(error), *_] if len(answer) <= ANSWER_BYTES:
            return Row(name[:TEXT_CHARACTERS], member, answer, error[:TEXT_CHARACTERS])
    return None
