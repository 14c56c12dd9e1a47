"""Op codes, special xids and other wire enums (docs/internals/protocol.md, 1.3, 2, 5.1, 6.1, 7.1 and 7.5)."""

from __future__ import annotations

from enum import IntEnum, IntFlag

NOTIFICATION_XID = -1
PING_XID = -2
AUTH_XID = -4
SET_WATCHES_XID = -8


#: An extension of getACL. If this follows the request's path, the reply has a long between the ACL and the Stat: the
#: TTL in ms, 0 for a container, or NO_KIND. ZooKeeper ignores it.
KIND_REQUEST, NO_KIND = b"kind", -1


class Op(IntEnum):
    """The operation code of a request: the second int of its header."""

    CLOSE_SESSION = -11
    CREATE_SESSION = -10
    ERROR = -1
    NOTIFICATION = 0
    CREATE = 1
    DELETE = 2
    EXISTS = 3
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    GET_CHILDREN = 8
    SYNC = 9
    PING = 11
    GET_CHILDREN2 = 12
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    RECONFIG = 16
    CHECK_WATCHES = 17
    REMOVE_WATCHES = 18
    CREATE_CONTAINER = 19
    DELETE_CONTAINER = 20
    CREATE_TTL = 21
    MULTI_READ = 22
    AUTH = 100
    SET_WATCHES = 101
    SASL = 102
    GET_EPHEMERALS = 103
    GET_ALL_CHILDREN_NUMBER = 104
    SET_WATCHES2 = 105
    ADD_WATCH = 106
    WHO_AM_I = 107


class CreateFlags(IntEnum):
    """The mode of a create; any other number is a bad argument."""

    PERSISTENT = 0
    EPHEMERAL = 1
    PERSISTENT_SEQUENTIAL = 2
    EPHEMERAL_SEQUENTIAL = 3
    CONTAINER = 4
    PERSISTENT_WITH_TTL = 5
    PERSISTENT_SEQUENTIAL_WITH_TTL = 6


class Perm(IntFlag):
    """Permission bits of an ACL entry."""

    READ = 1
    WRITE = 2
    CREATE = 4
    DELETE = 8
    ADMIN = 16
    ALL = 31


class EventType(IntEnum):
    """The type of a watch notification. Types that only clients generate are omitted."""

    NODE_CREATED = 1
    NODE_DELETED = 2
    NODE_DATA_CHANGED = 3
    NODE_CHILDREN_CHANGED = 4


class KeeperState(IntEnum):
    """The connection state in a watch notification. A server only ever sends SYNC_CONNECTED."""

    SYNC_CONNECTED = 3


class AddWatchMode(IntEnum):
    """The mode of an addWatch."""

    PERSISTENT = 0
    PERSISTENT_RECURSIVE = 1


class WatcherType(IntEnum):
    """The kind of watches that a checkWatches or removeWatches applies to."""

    CHILDREN = 1
    DATA = 2
    ANY = 3
    PERSISTENT = 4
    PERSISTENT_RECURSIVE = 5
