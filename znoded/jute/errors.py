"""Error codes of reply headers and multi results (protocol facts 3), and the exception that carries one.

Clients break on a number they do not know (Kazoo's connection thread ends, Java meets a null pointer), so nothing
outside this table may be sent. Codes that only clients make for themselves are left out.
"""

from __future__ import annotations

from enum import IntEnum


class ErrorCode(IntEnum):
    """Why a request failed; OK is success."""

    OK = 0
    SYSTEM_ERROR = -1
    RUNTIME_INCONSISTENCY = -2
    MARSHALLING_ERROR = -5
    UNIMPLEMENTED = -6
    BAD_ARGUMENTS = -8
    UNKNOWN_SESSION = -12
    NEW_CONFIG_NO_QUORUM = -13
    RECONFIG_IN_PROGRESS = -14
    NO_NODE = -101
    NO_AUTH = -102
    BAD_VERSION = -103
    NO_CHILDREN_FOR_EPHEMERALS = -108
    NODE_EXISTS = -110
    NOT_EMPTY = -111
    SESSION_EXPIRED = -112
    INVALID_ACL = -114
    AUTH_FAILED = -115
    SESSION_MOVED = -118
    NOT_READ_ONLY = -119
    EPHEMERAL_ON_LOCAL_SESSION = -120
    NO_WATCHER = -121
    RECONFIG_DISABLED = -123
    SESSION_CLOSED_REQUIRE_AUTH = -124
    QUOTA_EXCEEDED = -125
    THROTTLED_OP = -127


class Refused(Exception):
    """`Refused(err)`: the request is not carried out and changes nothing.

    `Refused(err, rule, number)` also names a limit and its value, or "role" and the right that is missing.
    """

    args: tuple[ErrorCode] | tuple[ErrorCode, str, int]

    @property
    def err(self) -> ErrorCode:
        """The code for its reply."""
        return self.args[0]
