"""Tells whether a server's history has room for a change, so that `znoded revert` can undo it."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.servers import Server
from znoded.tree.history.log import BLOCK_BYTES, SEGMENT_BYTES, SEGMENTS_LEAST

#: The smallest `history.bytes`. A server that does not tell its limit, as znoded 0.5, is trusted with no more.
MIN_LIMIT_BYTES = 1 << 20


class HistoryLimit:
    """The limit of the server that a revert would read from."""

    def __init__(self, listener: AdminClient | None, timeout_s: float, server: Server | None = None) -> None:
        """Ask the listener. If that does not tell, the limit is that of the `server` at the client port."""
        self._listener = listener
        self._timeout_s = timeout_s
        answer, server = self._ask(DIAGNOSIS_TIMEOUT_S), server or Server()
        self._known_bytes: int | None = answer.get("history_limit_bytes") if answer else server.history_limit_bytes
        self.is_of_proxy = bool(answer.get("is_proxy") if answer else server.is_proxy)
        self.size_bytes = self._known_bytes or MIN_LIMIT_BYTES

    def has_room(self, change_bytes: int) -> bool:
        """Whether the change fits, although its start shares a segment with older ones, which is dropped whole."""
        return change_bytes <= self.size_bytes - min(SEGMENT_BYTES, self.size_bytes // SEGMENTS_LEAST) - BLOCK_BYTES

    def is_exceeded(self, change_bytes: int) -> bool:
        """Whether the change is known not to fit."""
        return self._known_bytes is not None and change_bytes > self._known_bytes

    def warning(self, change_bytes: int) -> str:
        """What to say before a change for which there is no room."""
        if self._known_bytes is None:
            return "it may not be possible to undo this: it is large, and the size of the server's history is unknown"
        if self.is_of_proxy:
            return "it may not be possible to undo this: this proxy's history is too small, but a member may keep more"
        limit = f"the server's history of {self._known_bytes / (1 << 20):.1f} MiB (history.bytes)"
        if self.is_exceeded(change_bytes):
            return f"this cannot be undone without a backup: it is larger than {limit}"
        return f"it may not be possible to undo this: it is about as large as {limit}"

    def keeps(self, revision: int) -> bool | None:
        """Whether the history still has a revision, after all writes so far. None if the server does not tell."""
        oldest = self._ask(self._timeout_s).get("oldest_revision")
        return None if oldest is None else oldest <= revision

    def _ask(self, timeout_s: float) -> dict[str, Any]:
        if self._listener is not None:
            with suppress(AdminError):
                return dict(self._listener.json("GET", "/znode/revision", timeout_s=timeout_s))
        return {}
