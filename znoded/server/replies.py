"""Encodes the frames that a server sends: connect responses, replies and watch notifications."""

from __future__ import annotations

import struct

from znoded.jute.ops import NOTIFICATION_XID, KeeperState

SYNC_CONNECTED = int(KeeperState.SYNC_CONNECTED)
#: Frame length, xid, zxid, error.
REPLY = struct.Struct(">iiqi")
REPLY_HEADER_BYTES = 16
#: The fields of `REPLY`, then event type, keeper state and the length of the path, which follows.
NOTIFICATION = struct.Struct(">iiqiiii")
#: Frame length, protocol version, timeout, session id and the length of the password, which follows.
CONNECTED = struct.Struct(">iiiqi")
READ_ONLY_BYTES = {None: b"", False: b"\0", True: b"\1"}


def connect_frame(timeout_ms: int, session_id: int, password: bytes, read_only: bool | None) -> bytes:
    """Encode a `ConnectResponse` frame. If `read_only` is None, the read-only byte is omitted."""
    rest = password + READ_ONLY_BYTES[read_only]
    return CONNECTED.pack(CONNECTED.size - 4 + len(rest), 0, timeout_ms, session_id, len(password)) + rest


def reply_frame(xid: int, zxid: int, error: int, body: bytes = b"") -> bytes:
    """Encode a reply frame. `body` is the encoded response record, if there was no error."""
    return REPLY.pack(REPLY_HEADER_BYTES + len(body), xid, zxid, error) + body


def notification_frame(zxid: int, event_type: int, path: bytes) -> bytes:
    """Encode a watch notification. `zxid` is the change's, or -1 for a change from before the watch was restored."""
    size_bytes = len(path)
    length = REPLY_HEADER_BYTES + 12 + size_bytes
    return NOTIFICATION.pack(length, NOTIFICATION_XID, zxid, 0, event_type, SYNC_CONNECTED, size_bytes) + path
