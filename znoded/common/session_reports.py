"""Encodes and decodes what a server tells the leader about its sessions: their activity, or their clients.

A report's first byte says which it is. Reports pass unread through members and proxies, so the leader ignores a
malformed one: closing the connection would hit the member that only passed it on.
"""

from __future__ import annotations

from collections.abc import Collection
from struct import Struct, pack, unpack_from
from typing import NamedTuple

#: Release 0.10 sends its clients' addresses as kind 2.
ACTIVITY, CLIENTS = b"\1", b"\3"
#: The kind, `sender`, `sent_ms`, `has_backlog`, and the numbers of session ids and of orphans, which follow.
_ACTIVITY = Struct(">cqq?II")
#: The kind and `server`. Each entry has a session id, an attach, `idle_ms`, and the length of the rest.
_CLIENTS, _ENTRY = Struct(">cq"), Struct(">qqqH")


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


class ClientEntry(NamedTuple):
    """A session's last client, which used the connection `attach` until `idle_ms` ago. `ending` is opaque here."""

    session_id: int
    attach: int
    idle_ms: int
    ending: bytes


class ClientReport(NamedTuple):
    """A report of the clients of the process with the id `server`."""

    server: int
    entries: list[ClientEntry]

    def encode(self) -> bytes:
        entries = (_ENTRY.pack(*numbers, len(ending)) + ending for *numbers, ending in self.entries)
        return b"".join((_CLIENTS.pack(CLIENTS, self.server), *entries))

    @classmethod
    def decode(cls, report: bytes) -> ClientReport | None:
        """Decode a report. Return None if it is truncated or of another kind."""
        if len(report) < _CLIENTS.size or not report.startswith(CLIENTS):
            return None
        entries, at = [], _CLIENTS.size
        while at + _ENTRY.size <= len(report):
            session_id, attach, idle_ms, length = _ENTRY.unpack_from(report, at)
            at += _ENTRY.size + length
            entries.append(ClientEntry(session_id, attach, idle_ms, report[at - length : at]))
        return cls(_CLIENTS.unpack_from(report)[1], entries) if at == len(report) else None
