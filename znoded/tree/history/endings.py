"""Why a session ended, and who had it. The process that proposes the end puts this into the command.

From feature level 8, the history stores it with the author of the ephemerals' deletions (see `authors`). So every
member tells the same story, and a session without ephemerals costs nothing.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from itertools import accumulate, pairwise
from typing import NamedTuple

#: The limit on each text.
MAX_TEXT_BYTES = 255
#: The reason, and the lengths of the server, the address, the operator and the identities, which follow.
_HEAD = struct.Struct(">BBBBH")


class Reason(IntEnum):
    """Why a session ended. The numbers are stored, so they must not change."""

    text: str

    def __new__(cls, number: int, text: str) -> Reason:
        reason = int.__new__(cls, number)
        reason._value_, reason.text = number, text
        return reason

    #: Nothing was recorded, as by an earlier release.
    UNKNOWN = 0, "the cause is not known"
    CLOSED = 1, "closed by its client"
    OPERATOR = 2, "ended by an operator"
    MOVED = 3, "its tenant moved to another cluster"
    # After these, the session timed out.
    CONNECTION_CLOSED = 4, "its connection closed and it did not come back"
    SILENT = 5, "connected but silent"
    SERVER_LOST = 6, "its server was lost"
    DISCONNECTED = 7, "its server disconnected it and it did not come back"
    TIMEOUT = 8, "timed out for a cause that is not known"

    @property
    def is_timeout(self) -> bool:
        return self >= Reason.CONNECTION_CLOSED


_REASONS = {int(reason): reason for reason in Reason}


class Ending(NamedTuple):
    """The end of a session. What is not known is empty."""

    reason: Reason = Reason.UNKNOWN
    #: The client's last server, such as "member 2" or "proxy NAME".
    server: str = ""
    #: The client's address, with its port if it used ZooKeeper's protocol.
    address: str = ""
    #: The client's encoded identities, without secrets.
    identities: bytes = b""
    #: The operator who ended the session.
    ended_by: str = ""

    def encode(self) -> bytes:
        reason, server, address, identities, ended_by = self
        texts = server.encode()[:MAX_TEXT_BYTES], address.encode()[:MAX_TEXT_BYTES], ended_by.encode()[:MAX_TEXT_BYTES]
        return b"".join((_HEAD.pack(reason, *map(len, texts), len(identities)), *texts, identities))


def ending_in(data: bytes) -> Ending:
    """Decode the result of `Ending.encode`. Nothing is known if `data` is empty or malformed."""
    if len(data) < _HEAD.size:
        return Ending()
    number, *lengths, identities_bytes = _HEAD.unpack_from(data)
    ends = list(accumulate(lengths, initial=_HEAD.size))
    if len(data) != ends[-1] + identities_bytes or number not in _REASONS:
        return Ending()
    server, address, ended_by = (data[start:end].decode(errors="ignore") for start, end in pairwise(ends))
    return Ending(_REASONS[number], server, address, data[ends[-1] :], ended_by)
