"""Error codes of reply headers and multi results (protocol.md 3), and the exception that carries one.

Never send a code outside this table: on an unknown code, Kazoo's connection thread dies and the Java client hits a null
pointer. Other codes that only clients generate are omitted.
"""

from __future__ import annotations

from enum import IntEnum


class ErrorCode(IntEnum):
    """Why a request failed; OK is success."""

    OK = 0
    SYSTEM_ERROR = -1
    RUNTIME_INCONSISTENCY = -2
    #: ZooKeeper never sends it. Clients that know it from a broken connection retry, or split their request.
    CONNECTION_LOSS = -4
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
    """Raised as `Refused(err)` to reject a request with an error code. A rejected request changes nothing.

    Two more arguments may give the cause: an exceeded limit's name and value, or "role" and the missing permission.
    """

    args: tuple[ErrorCode] | tuple[ErrorCode, str, int]

    @property
    def err(self) -> ErrorCode:
        """The error code to send in the reply."""
        return self.args[0]
