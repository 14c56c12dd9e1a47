"""The errors of a migration."""

from __future__ import annotations


class MigrationError(Exception):
    """The message names the cause and what to do, for the operator."""


class RequestFailed(MigrationError):
    """A request to a member's admin listener failed. `status` is that of the response, 0 if none came."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status


class Corrupt(MigrationError):
    """A stream is not what ZooKeeper writes. Whoever opened it adds the name of the file."""

    def __init__(self, offset: int, problem: str) -> None:
        super().__init__(f"at offset {offset}: {problem}")


def shown(path: bytes) -> str:
    """A znode's path for a message: quoted, escaped and not too long."""
    return repr(path[:200].decode(errors="replace")) + ("..." if len(path) > 200 else "")
