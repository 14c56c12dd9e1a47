"""Reads a ZooKeeper server's tree through its client port, and records how it differs from ours. No I/O, and no clock.

Only ZooKeeper's leader sends snapshots, so the other servers must be read with ordinary client requests.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Iterator
from itertools import chain, count, filterfalse

from znoded.jute.errors import ErrorCode
from znoded.jute.frames import FrameSplitter, frame
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, JuteError, Reader, encode_ustring
from znoded.jute.records import (
    ACL_VECTOR,
    ConnectRequest,
    ConnectResponse,
    GetChildrenReply,
    ReplyHeader,
)
from znoded.migrate.checks.behaviour import Behaviour
from znoded.migrate.files.snapshot import MAX_FIELD_BYTES
from znoded.migrate.live.resync import copy_of
from znoded.tree.acl import OPEN_ACL, READ, Acls, redacted
from znoded.tree.paths import parent_of
from znoded.tree.reconfig import CONFIG
from znoded.tree.tree import Tree
from znoded.tree.znode import STAT_BYTES, aversion_of, czxid_of, stat_of

#: Limits on the requests in flight and their expected reply bytes, so that the server's clients are not starved.
WINDOW_REQUESTS, WINDOW_BYTES = 200, 1 << 20
SESSION_TIMEOUT_MS = 30_000
#: No further znodes are requested after this time, so that `verify` responds before its caller times out.
MAX_WALK_MS = 180_000
#: Length, xid, op.
_REQUEST = struct.Struct(">iii")
#: The offset of a reply's error code, after the xid and the zxid.
_ERROR_AT, _NO_ERROR = 12, INT.pack(0)
_OPEN_ACL = ACL_VECTOR.encode(OPEN_ACL)
_SERVER_ID_SHIFT = 56
_WITH_WATCH_FLAG = (Op.GET_DATA, Op.EXISTS, Op.GET_CHILDREN)


def _needs_login(acl: Acls) -> bool:
    """Return whether the ACL denies reads to every client that has not logged in, whatever its IP address."""
    return bool(acl) and not any(each.perms & READ and each.scheme in (b"world", b"ip") for each in acl)


class TreeWalk:
    """A sans-I/O client that reads the tree of ZooKeeper server `number`, to compare it with `ours` at `our_zxid`."""

    def __init__(self, number: int, ours: Tree, our_zxid: int) -> None:
        self.has_ended, self.problem = False, ""
        #: Whether the expected server granted a session, and requires no login.
        self.has_access = False
        self._requires_login: bool | None = None
        #: The paths with a non-open ACL whose data the server returned.
        self._readable: list[bytes] = []
        #: The server's zxid at the end of the walk.
        self.zxid = 0
        #: The number of znodes whose data the server refused, and the number not requested.
        self.unreadable, self.unread = 0, len(ours.nodes)
        self._number, self._ours, self._our_zxid = number, ours, our_zxid
        self._nodes: dict[bytes, bytes | None] = {}
        self._acls: dict[bytes, Acls] = {}
        self._listings: dict[bytes, set[bytes]] = {}
        self._splitter = FrameSplitter(MAX_FIELD_BYTES)
        self._output: list[bytes] = []
        self._xids = count(1)
        self._planned = self._plan()
        self._follow_ups: deque[tuple[Op, bytes]] = deque()
        self._in_flight: deque[tuple[Op, bytes, bytes]] = deque()
        self._in_flight_bytes = self._silent_ms = self._age_ms = 0
        self._has_session = self._is_closing = False

    def their_tree(self) -> Tree:
        """Rebuild the ZooKeeper server's tree from a copy of znoded's and the differences read. Visits every znode."""
        theirs = copy_of(self._ours)
        for path, node in self._nodes.items():
            if node is None:
                theirs.nodes.pop(path, None)
            else:
                theirs.nodes[path] = node
        for path in list(theirs.nodes) if self._listings else ():
            if path != b"/" and path not in self._listings.get(parent_of(path), (path,)):
                del theirs.nodes[path]  # a snapshot would omit a znode that its parent does not list
        theirs.acls |= self._acls
        return theirs

    def behaviour(self) -> Behaviour:
        """Return what the reads showed: whether ZooKeeper requires a login, and whether it skips ACLs. May be slow."""
        acls = (self._ours.acls[path] for path in self._readable if path not in self._acls)
        skips_acls = False if self.unreadable else any(map(_needs_login, acls)) or None
        return Behaviour(requires_login=self._requires_login, skips_acls=skips_acls)

    def opened(self) -> None:
        self._output.append(frame(ConnectRequest(0, 0, SESSION_TIMEOUT_MS, 0, bytes(16), False).encode()))

    def received(self, data: bytes) -> None:
        self._silent_ms = 0
        try:
            for payload in self._splitter.feed(data):
                if not self.has_ended:
                    self._handle_reply(payload)
        except JuteError:
            self.end("it does not answer in ZooKeeper's protocol; a port with TLS cannot be read")
        if self._has_session and not self._is_closing and not self.has_ended:
            self._fill_window()

    def tick(self, elapsed_ms: int, silence_ms: int) -> None:
        self._age_ms += elapsed_ms
        self._silent_ms += elapsed_ms
        if self._silent_ms > silence_ms:
            self.end(f"it was silent for {silence_ms} ms")

    def take_output(self) -> bytes:
        output, self._output = self._output, []
        return b"".join(output)

    def end(self, problem: str) -> None:
        if not self.has_ended:
            self.has_ended, self.problem = True, self.problem or problem

    def _plan(self) -> Iterator[tuple[Op, bytes]]:
        """Yield the (op, path) reads. Parents go first in case time runs out: they are the likeliest to differ."""
        yield Op.SYNC, b"/"
        parents = self._ours.created
        for path in chain(parents, filterfalse(parents.__contains__, self._ours.nodes)):
            if self._age_ms > MAX_WALK_MS:
                return
            self.unread -= 1
            if path != CONFIG:
                yield from ((Op.GET_DATA, path), (Op.GET_ACL, path))

    def _fill_window(self) -> None:
        while len(self._in_flight) < WINDOW_REQUESTS and self._in_flight_bytes < WINDOW_BYTES:
            if (request := self._follow_ups.popleft() if self._follow_ups else next(self._planned, None)) is None:
                break
            op, path = request
            self._send(op, path, encode_ustring(path) + (b"\0" if op in _WITH_WATCH_FLAG else b""))
        if not self._in_flight:
            self._close("")

    def _send(self, op: Op, path: bytes, record: bytes) -> None:
        """Queue a request to ZooKeeper with the reply that znoded's tree predicts, so most replies need no decoding."""
        own, expected = self._ours.nodes.get(path), b""
        if own and op is Op.GET_DATA:
            expected = _NO_ERROR + own
        elif own and op is Op.GET_ACL and path not in self._ours.acls:
            expected = _NO_ERROR + _OPEN_ACL + stat_of(own)
        self._in_flight.append((op, path, expected))
        self._in_flight_bytes += len(expected)
        self._output.append(_REQUEST.pack(_REQUEST.size - INT.size + len(record), next(self._xids), op) + record)

    def _close(self, problem: str) -> None:
        """End the walk by closing its session. A session that is left to expire would block the cutover."""
        self._is_closing, self.problem = True, problem
        self._send(Op.CLOSE_SESSION, b"", b"")

    def _handle_reply(self, payload: bytes) -> None:
        if not self._has_session:
            self._has_session, response = True, ConnectResponse.decode(Reader(payload))
            self.has_access = (response.session_id >> _SERVER_ID_SHIFT) % 256 == self._number % 256
            if not self.has_access:
                self._close("another server answers there")
            return
        if not self._in_flight:
            raise JuteError("a reply to no request")
        op, path, expected = self._in_flight.popleft()
        self._in_flight_bytes -= len(expected)
        if expected and payload[_ERROR_AT:] == expected:
            self._requires_login = False
            if op is Op.GET_DATA and path in self._ours.acls:
                self._readable.append(path)
            return
        header = ReplyHeader.decode(reader := Reader(payload))
        self.zxid = max(self.zxid, header.zxid)
        if op is Op.CLOSE_SESSION:
            self.end("")
        elif self._is_closing:
            return
        elif header.err in (ErrorCode.NO_NODE, ErrorCode.NO_AUTH):
            self._handle_error(op, path, header.err)
        elif header.err == ErrorCode.SESSION_CLOSED_REQUIRE_AUTH:
            self.has_access, self._requires_login = False, True
            self._close("it requires a login")
        elif header.err:
            self._close(f"it answers a read with the error {header.err}")
        elif op is not Op.SYNC:
            self._read(op, path, reader)
        elif header.zxid < self._our_zxid:
            self._close(f"it is at zxid {header.zxid:#x}, behind the cluster")

    def _handle_error(self, op: Op, path: bytes, error: int) -> None:
        if op in (Op.GET_DATA, Op.EXISTS) and error == ErrorCode.NO_NODE:
            self._nodes[path] = None
        elif op is Op.GET_DATA:
            self.unreadable += 1
            self._follow_ups.append((Op.EXISTS, path))  # needs no permission before 3.8.4 and 3.9.2

    def _read(self, op: Op, path: bytes, reader: Reader) -> None:
        own = self._ours.nodes.get(path)
        if op is Op.GET_CHILDREN:
            names = GetChildrenReply.decode(reader).children or ()
            listed = self._listings[path] = {path.rstrip(b"/") + b"/" + (name or b"") for name in names}
            self._follow_ups += ((Op.GET_DATA, child) for child in sorted(listed) if child not in self._ours.nodes)
            return
        acl = ACL_VECTOR.read(reader) if op is Op.GET_ACL else None
        node = reader.data[reader.position :]
        if len(node) < STAT_BYTES:
            raise JuteError("a reply without a Stat")
        if op is Op.GET_ACL:
            if own and (czxid_of(node), aversion_of(node)) == (czxid_of(own), aversion_of(own)):
                self._take_acl(path, acl or OPEN_ACL)
            return
        if op is Op.EXISTS:
            node = (own or bytes(4 + STAT_BYTES))[:-STAT_BYTES] + stat_of(node)
        if node != own:
            self._nodes[path] = node
            if own:
                self._follow_ups.append((Op.GET_CHILDREN, path))

    def _take_acl(self, path: bytes, acl: Acls) -> None:
        own = self._ours.acls.get(path, OPEN_ACL)
        if acl != own and acl != redacted(own):
            self._acls[path] = acl
