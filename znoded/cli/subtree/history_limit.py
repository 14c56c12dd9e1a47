"""Checks whether a change fits into a server's history, so that `znoded revert` can undo it."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.servers import Server
from znoded.cli.output import warn
from znoded.tree.history.log import BLOCK_BYTES, MIN_SEGMENTS, SEGMENT_BYTES

#: The minimum of `history.bytes`. Assumed for a server that does not report its limit, such as znoded 0.5.
MIN_LIMIT_BYTES = 1 << 20


class HistoryLimit:
    """The size limit of a server's history of past changes, which bounds how much `znoded revert` can undo."""

    def __init__(self, listener: AdminClient | None, timeout_s: float, server: Server | None = None) -> None:
        """Ask the admin listener for the history's size limit. Without an answer, use the limit noted in `server`."""
        self._listener = listener
        self._timeout_s = timeout_s
        reply, server = self._fetch_status(DIAGNOSIS_TIMEOUT_S), server or Server()
        self._known_bytes: int | None = reply.get("history_limit_bytes") if reply else server.history_limit_bytes
        self.is_of_proxy = bool(reply.get("is_proxy") if reply else server.is_proxy)
        self.size_bytes = self._known_bytes or MIN_LIMIT_BYTES

    def can_hold(self, change_bytes: int) -> bool:
        """Return whether the server's change history can hold this many bytes, though it drops old data in segments."""
        return change_bytes <= self.size_bytes - min(SEGMENT_BYTES, self.size_bytes // MIN_SEGMENTS) - BLOCK_BYTES

    def is_exceeded(self, change_bytes: int) -> bool:
        """Return whether the change is larger than the history's limit. False if the limit is unknown."""
        return self._known_bytes is not None and change_bytes > self._known_bytes

    def warn_if_too_small(self, change_bytes: int) -> None:
        """Warn if a change of this size may be too large for `znoded revert` to undo."""
        doubt = "it may not be possible to undo this"
        limit = f"the server's history of {self.size_bytes / (1 << 20):.1f} MiB (history.bytes)"
        if self.can_hold(change_bytes):
            return
        if self._known_bytes is None:
            warn(f"{doubt}: it is large, and the size of the server's history is unknown")
        elif self.is_of_proxy:
            warn(f"{doubt}: this proxy's history is too small, but a member may keep more")
        elif self.is_exceeded(change_bytes):
            warn(f"this cannot be undone without a backup: it is larger than {limit}")
        else:
            warn(f"{doubt}: it is about as large as {limit}")

    def keeps(self, revision: int) -> bool | None:
        """Ask the server whether its history still contains `revision`. Return None if it does not say."""
        oldest = self._fetch_status(self._timeout_s).get("oldest_revision")
        return None if oldest is None else oldest <= revision

    def _fetch_status(self, timeout_s: float) -> dict[str, Any]:
        if self._listener is not None:
            with suppress(AdminError):
                return dict(self._listener.json("GET", "/znode/revision", timeout_s=timeout_s))
        return {}
