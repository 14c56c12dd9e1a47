"""Converts the errors of Kazoo's requests into one-line messages for the user."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import click
from kazoo import exceptions
from kazoo.handlers.threading import KazooTimeoutError

from znoded.cli.output import printable

CONNECTION_LOST = (exceptions.ConnectionLoss, exceptions.SessionExpiredError, exceptions.SessionMovedError)

_REASONS = {
    exceptions.NoNodeError: "no such znode",
    exceptions.NodeExistsError: "the znode exists already",
    exceptions.NoAuthError: "permission denied by an ACL or a tenant's roles; --auth gives an identity",
    exceptions.NotReadOnlyCallError: "writes are refused: the tenant is frozen for a move, or the server is read-only",
    exceptions.NotEmptyError: "the znode has children",
    exceptions.BadVersionError: "another client has changed the znode meanwhile; repeat the command",
    exceptions.NoChildrenForEphemeralsError: "an ephemeral znode cannot have children",
    exceptions.InvalidACLError: "the server rejects this ACL",
    exceptions.BadArgumentsError: "BadArguments: a bad path, a request too large, or a secret in the value",
    exceptions.QuotaExceededError: "a quota or a size limit is exceeded, or the sequence numbers are used up",
    exceptions.SystemZookeeperError: "writes are refused for a storage fault; see `znoded status` before any restart",
    exceptions.AuthFailedError: "authentication failed; check --auth",
    exceptions.SessionClosedRequireSaslError: "the server requires a login: give --auth, or a client certificate",
    exceptions.ThrottledOpError: "the server is overloaded and did not apply the request; retry",
    exceptions.UnimplementedError: "the server does not support this request",
    exceptions.ConnectionLoss: "connection lost (server down, or request too large)",
    exceptions.SessionExpiredError: "the session expired or was closed",
    KazooTimeoutError: "no answer within --timeout",
}
_SETTINGS = ("/zookeeper/quota/", "/zookeeper/lock_delay/")
_SETTING_DENIED = (
    "permission denied: besides its own ACL, a write of a quota or a lock-delay needs the admin permission on the path "
    "that it is for; --auth gives an identity. If everybody has that permission, protect the path first"
)
#: The exceptions that a Kazoo request can raise.
ERRORS = (exceptions.KazooException, KazooTimeoutError)


class RequestFailed(click.ClickException):
    """A request about `path` failed with Kazoo's `error`. If it `is_in_doubt`, the server may have applied it."""

    def __init__(self, path: str, error: BaseException, reason: str, *, is_in_doubt: bool = False) -> None:
        self.cause = printable(f"{path}: {reason}")
        super().__init__(self.cause)
        self.is_in_doubt = is_in_doubt
        self.path = path
        self.error = error


def failure(path: str, error: BaseException) -> RequestFailed:
    """Convert Kazoo's error for a request on `path` into an exception with a one-line message."""
    if isinstance(error, exceptions.NoAuthError) and f"{path}/".startswith(_SETTINGS):
        return RequestFailed(path, error, _SETTING_DENIED)
    known = (reason for kind, reason in _REASONS.items() if isinstance(error, kind))
    is_in_doubt = isinstance(error, exceptions.ConnectionLoss | KazooTimeoutError)
    return RequestFailed(
        path, error, next(known, f"the server answers {type(error).__name__}"), is_in_doubt=is_in_doubt
    )


@contextmanager
def errors_for(path: str) -> Iterator[None]:
    """Convert Kazoo's errors in the block into RequestFailed, with a one-line message that names `path`."""
    try:
        yield
    except ERRORS as error:
        raise failure(path, error) from error
