"""Pings behind requests that wait. Clients match their replies by a fixed xid, so they are answered out of order."""

from __future__ import annotations

import struct

from znoded.jute.errors import ErrorCode
from znoded.jute.ops import PING_XID, Op
from znoded.jute.primitives import INT
from znoded.server.connection import ClientConnection
from znoded.server.replies import reply_frame

_PING = struct.pack(">iii", 8, PING_XID, Op.PING)


class HeldPings:
    """Finds the pings in what one connection keeps. Offsets are into that."""

    __slots__ = ("_connection", "_searched", "_walked", "mark")

    def __init__(self, connection: ClientConnection, mark: int = 0) -> None:
        self._connection = connection
        #: An offset of the caller's, which moves when pings before it are removed.
        self.mark = mark
        #: Where the frames begin that were not walked yet, and where the search for a ping goes on.
        self._walked = self._searched = 0

    def answer(self, zxid: int, is_due: bool) -> bool:
        """Answer those that have come, and return whether there were any.

        The pings of a connection that is not read are out of reach: it gets one reply if that `is_due`.
        """
        connection = self._connection
        count = self._take() or int(is_due and not connection.is_reading and not connection.is_blocked)
        if count:
            for _ in range(count):
                connection.put(reply_frame(PING_XID, zxid, ErrorCode.OK))
            connection.flush()
            connection.go_on()
        return bool(count)

    def _take(self) -> int:
        """Remove the pings and count them. Frames are walked only up to what looks like one."""
        kept = self._connection.kept
        assert kept is not None
        last = kept.rfind(_PING, self._searched)
        pings, position = 0, self._walked
        parts: list[bytearray] = []
        part_start = position
        while position <= last:
            (length,) = INT.unpack_from(kept, position)
            if length < 0:
                break  # the pipeline closes the connection when it gets here
            if kept.startswith(_PING, position):
                self.mark -= max(0, min(len(_PING), self.mark - (position - pings * len(_PING))))
                pings += 1
                parts.append(kept[part_start:position])
                part_start = position + len(_PING)
            position += INT.size + length
        if pings:
            kept[self._walked : part_start] = b"".join(parts)
        self._walked = position - pings * len(_PING)
        self._searched = max(self._walked, len(kept) - len(_PING) + 1)
        return pings
