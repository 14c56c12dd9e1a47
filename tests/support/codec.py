"""The client's side of the ZooKeeper protocol, without I/O. It shares no code with the server that it checks."""

from __future__ import annotations

import struct
from typing import NamedTuple

from tests.jute.factory import acl, frame, i4, i8, multi, string, strings, vector

CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_CHILDREN, SYNC, PING, MULTI = 1, 2, 3, 4, 5, 8, 9, 11, 14
RECONFIG, AUTH, SET_WATCHES2, ADD_WATCH, CLOSE = 16, 100, 105, 106, -11
NOTIFICATION_XID, PING_XID, AUTH_XID, SET_WATCHES_XID = -1, -2, -4, -8
PERSISTENT, EPHEMERAL, SEQUENTIAL, EPHEMERAL_SEQUENTIAL = 0, 1, 2, 3
PERSISTENT_RECURSIVE = 1
NODE_CREATED, NODE_DATA_CHANGED = 1, 3
NO_NODE = -101
OPEN_ACL = vector(acl(31, b"world", b"anyone"))
_STAT = struct.Struct(">qqqqiiiqiiq")


class Session(NamedTuple):
    """What it takes to resume a session; by default, to open a new one."""

    id: int = 0
    password: bytes = bytes(16)
    last_zxid: int = 0


class Reply(NamedTuple):
    xid: int
    zxid: int
    error: int
    body: bytes


class Event(NamedTuple):
    """A watch event as the server sent it; `zxid` is that of the change."""

    zxid: int
    type: int
    path: bytes


class Stat(NamedTuple):
    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    owner: int
    data_length: int
    children: int
    pzxid: int


def split_frames(data: bytes) -> tuple[list[bytes], bytes]:
    """The payloads of the whole frames, and the rest."""
    payloads, start = [], 0
    while len(data) >= (end := start + 4 + int.from_bytes(data[start : start + 4])):
        payloads.append(data[start + 4 : end])
        start = end
    return payloads, data[start:]


def connect_request(timeout_ms: int = 10_000, session: Session = Session()) -> bytes:
    """The first frame of a connection."""
    return frame(i4(0), i8(session.last_zxid), i4(timeout_ms), i8(session.id), string(session.password), b"\0")


def connect_response_of(payload: bytes) -> tuple[int, int, bytes]:
    """The timeout granted, the session's id and its password. The first two are 0 if the session has expired."""
    protocol, timeout_ms, session_id, length = struct.unpack_from(">iiqi", payload)
    assert protocol == 0, payload
    return timeout_ms, session_id, payload[20 : 20 + length]


def reply_of(payload: bytes) -> Reply:
    return Reply(*struct.unpack_from(">iqi", payload), payload[16:])


def event_of(notification: Reply) -> Event:
    event_type, _state, length = struct.unpack_from(">iii", notification.body)
    return Event(notification.zxid, event_type, notification.body[12 : 12 + length])


def create_body(path: bytes, data: bytes, flags: int = PERSISTENT) -> bytes:
    return string(path) + string(data) + OPEN_ACL + i4(flags)


def set_data_body(path: bytes, data: bytes) -> bytes:
    return string(path) + string(data) + i4(-1)


def multi_body(*creates: bytes) -> bytes:
    return multi(*[(CREATE, create_body(path, b"")) for path in creates])


def path_body(path: bytes, watch: bool = False) -> bytes:
    return string(path) + bytes([watch])


def delete_body(path: bytes) -> bytes:
    return string(path) + i4(-1)


def set_watches_body(zxid: int, data_paths: list[bytes], recursive_paths: list[bytes]) -> bytes:
    return i8(zxid) + strings(*data_paths) + strings() * 3 + strings(*recursive_paths)


def reconfig_body(joining: bytes, leaving: bytes) -> bytes:
    """Any version; what is empty is sent as null."""
    return string(joining or None) + string(leaving or None) + string(None) + i8(-1)


def auth_body(scheme: bytes, credential: bytes) -> bytes:
    return i4(0) + string(scheme) + string(credential)


def data_of(body: bytes) -> tuple[bytes, Stat]:
    """What the reply to a getData holds."""
    (length,) = struct.unpack_from(">i", body)
    return body[4 : 4 + length], Stat._make(_STAT.unpack_from(body, 4 + length))


def names_of(body: bytes) -> list[bytes]:
    """What the reply to a getChildren holds."""
    (count,) = struct.unpack_from(">i", body)
    names, offset = [], 4
    for _ in range(count):
        (length,) = struct.unpack_from(">i", body, offset)
        names.append(body[offset + 4 : offset + 4 + length])
        offset += 4 + length
    return names


def stat_of(body: bytes) -> Stat:
    """What the reply to a setData or an exists holds."""
    return Stat._make(_STAT.unpack(body))
