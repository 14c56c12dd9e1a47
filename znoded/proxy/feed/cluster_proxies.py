"""Lets any member list the proxies of the whole cluster: each member tells the others which proxies follow it.

The lists are for operators only. They are not replicated state, and a report may be lost.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from typing import cast

from znoded.jute.primitives import JuteError, Reader
from znoded.proxy.feed.wire import ProxyStatus, decode_statuses
from znoded.status.rows import ProxyRow

REPORT_MS = 1_000
#: A member's proxy list expires after this many missed reports in a row.
MISSED_REPORTS = 5
#: The maximum size of a report, which shares a connection with log replication. It fits about 3,000 proxies.
REPORT_BYTES_LIMIT = 256 << 10


class ClusterProxies:
    """Exchanges proxy lists with the other members. `own()` returns this member's list, and `send` broadcasts it."""

    def __init__(self, own: Callable[[], list[ProxyStatus]], send: Callable[[bytes], None], tick_ms: float) -> None:
        """Start with no other member's proxy list known. The caller must call `tick` every `tick_ms`."""
        self._own = own
        self._send = send
        self._kept_ms = MISSED_REPORTS * max(REPORT_MS, tick_ms)
        self._due_ms = 0
        self._had_proxies = False
        #: Raft id -> (that member's last report, its arrival time in ms).
        self._reports: dict[int, tuple[bytes, int]] = {}

    def tick(self, now_ms: int) -> None:
        """Broadcast this member's proxy list if it is due. An empty list is sent once, when the last proxy is gone."""
        if now_ms < self._due_ms:
            return
        self._due_ms = now_ms + REPORT_MS
        self._reports = {key: each for key, each in self._reports.items() if now_ms - each[1] < self._kept_ms}
        statuses = self._own()
        if statuses or self._had_proxies:
            self._had_proxies = bool(statuses)
            while len(report := json.dumps(statuses).encode()) > REPORT_BYTES_LIMIT:
                statuses = statuses[: len(statuses) // 2]
            self._send(report)

    def reported(self, raft_id: int, report: bytes, now_ms: int) -> None:
        """Store `report`, another member's encoded list of its proxies, which arrived at `now_ms`."""
        self._reports[raft_id] = report, now_ms

    def elsewhere(self, connected: Collection[int]) -> dict[int, list[ProxyStatus]]:
        """Return the proxies that each other member last reported, by raft id. Only the ids in `connected` count."""
        lists = {}
        for raft_id, (report, _) in self._reports.items():
            if raft_id in connected:
                with suppress(JuteError):
                    lists[raft_id] = decode_statuses(Reader(report))
        return lists


def listed_proxies(statuses: Iterable[ProxyStatus], member: int | None) -> list[ProxyRow]:
    """Return the rows for `/proxies`, sorted by name. `member` is the number of the member that the proxies follow."""
    return [cast(ProxyRow, {**status._asdict(), "member": member}) for status in sorted(statuses)]
