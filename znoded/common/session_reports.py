"""Encodes and decodes what a server tells the leader about its sessions: their activity, or their clients' addresses.

A report's first byte says which it is. Reports pass unread through members and proxies, so the leader ignores a
malformed one: closing the connection would hit the member that only passed it on.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from struct import Struct, pack, unpack_from
from typing import NamedTuple

ACTIVITY, ADDRESSES = b"\1", b"\2"
#: The kind, `sender`, `sent_ms`, `has_backlog`, and the numbers of session ids and of orphans, which follow.
_ACTIVITY = Struct(">cqq?II")
#: Session id, attach and the length of the address that follows.
_ENTRY = Struct(">qqB")


class Activity(NamedTuple):
    """A report that these sessions are active. `sender` is the reporting process's random id.

    The sender has given up the sessions `orphans`. `has_backlog` means that new connections wait in its queues.
    """

    session_ids: Collection[int]
    sender: int
    sent_ms: int
    orphans: Collection[int] = ()
    has_backlog: bool = False

    def encode(self) -> bytes:
        ids, orphans = self.session_ids, self.orphans
        head = _ACTIVITY.pack(ACTIVITY, self.sender, self.sent_ms, self.has_backlog, len(ids), len(orphans))
        return head + pack(f">{len(ids) + len(orphans)}q", *ids, *orphans)

    @classmethod
    def decode(cls, report: bytes) -> Activity | None:
        """Decode a report. Return None if it is malformed or of another kind."""
        if len(report) < _ACTIVITY.size:
            return None
        kind, sender, sent_ms, has_backlog, count, orphan_count = _ACTIVITY.unpack_from(report)
        if kind != ACTIVITY or len(report) < _ACTIVITY.size + 8 * (count + orphan_count):
            return None
        ids = unpack_from(f">{count + orphan_count}q", report, _ACTIVITY.size)
        return cls(ids[:count], sender, sent_ms, ids[count:], has_backlog)


def encode_addresses(entries: Iterable[tuple[int, int, str]]) -> bytes:
    """Encode a report of each (session id, connection's token, client address)."""
    encoded = ((session_id, attach, address.encode()[:255]) for session_id, attach, address in entries)
    return ADDRESSES + b"".join(_ENTRY.pack(*ids, len(address)) + address for *ids, address in encoded)


def addresses_in(report: bytes) -> list[tuple[int, int, str]]:
    """Decode a report of client addresses into (session id, connection's token, address)."""
    entries = []
    at = len(ADDRESSES)
    while at + _ENTRY.size <= len(report):
        session_id, attach, length = _ENTRY.unpack_from(report, at)
        at += _ENTRY.size + length
        address = report[at - length : at].decode(errors="replace")
        entries.append((session_id, attach, address if address.isprintable() else ""))
    return entries
