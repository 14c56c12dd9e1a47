"""The exceptions that migration code raises, and the quoting of znode paths in their messages."""

from __future__ import annotations


class MigrationError(Exception):
    """The base class of migration errors. The message tells the operator the cause and the remedy."""


class RequestFailed(MigrationError):
    """A request to a member's admin listener failed. `status` is the HTTP status, or 0 if there was no response."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status


class Corrupt(MigrationError):
    """A ZooKeeper snapshot or transaction log is malformed. The caller adds the file name to the message."""

    def __init__(self, offset: int, problem: str) -> None:
        super().__init__(f"at offset {offset}: {problem}")


def quote_path(path: bytes) -> str:
    """Format a znode path for a message: quoted, escaped and truncated to 200 bytes."""
    return repr(path[:200].decode(errors="replace")) + ("..." if len(path) > 200 else "")
