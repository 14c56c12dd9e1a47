"""The data tree of the ZooKeeper model. It turns each request into a new state, a transaction (txn) and a reply."""

from __future__ import annotations

from collections.abc import Iterable
from copy import copy
from typing import NamedTuple

from tests.jute.factory import i4, i8, string, strings
from tests.server.harness import OPEN_ACL
from znoded.jute.errors import ErrorCode
from znoded.jute.multi import MultiRequest
from znoded.jute.multi_header import MULTI_END, MULTI_HEADER
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import Reader
from znoded.jute.records import CreateRequest, DeleteRequest, SetDataRequest
from znoded.jute.stat import STAT
from znoded.jute.txns import DIGEST_VERSION, TXN_HEADER
from znoded.migrate.files.snapshot import read_snapshot
from znoded.migrate.files.state import STAT_AT, STORED_STAT, node_digest
from znoded.tree.paths import parent_of

_REQUESTS = {Op.CREATE: CreateRequest, Op.DELETE: DeleteRequest, Op.SET_DATA: SetDataRequest}


class Node(NamedTuple):
    """A znode of the model. The fields after `data` are its stat, in the order of a ZooKeeper snapshot."""

    data: bytes = b""
    czxid: int = 0
    mzxid: int = 0
    ctime: int = 0
    mtime: int = 0
    version: int = 0
    creates: int = 0
    aversion: int = 0
    owner: int = 0
    pzxid: int = 0

    @property
    def stored_stat(self) -> bytes:
        return STORED_STAT.pack(*self[1:])


class Refusal(Exception):
    """Raised when the model rejects a request. Its argument is the ZooKeeper error code."""


class Store:
    """ZooKeeper's znodes and sessions after one transaction. It is never modified: `after` returns the next state."""

    def __init__(self, zxid: int, nodes: dict[bytes, Node], sessions: dict[int, int]) -> None:
        self.zxid, self.nodes, self.sessions = zxid, nodes, sessions
        #: The txn that led here, and what its client is answered.
        self.txn, self.error, self.reply = b"", 0, b""

    @classmethod
    def new(cls) -> Store:
        return cls(0, dict.fromkeys((b"/", b"/zookeeper", b"/zookeeper/quota"), Node()), {})

    @classmethod
    def exported(cls, zxid: int, chunks: Iterable[bytes]) -> Store:
        state, _ = read_snapshot(chunks)
        nodes = {path: Node(node[4:STAT_AT], *STORED_STAT.unpack(node[STAT_AT:])) for path, node in state.nodes.items()}
        return cls(zxid, nodes, state.sessions)

    def changed(self, path: bytes, node: Node | None) -> Store:
        """Return a copy with one znode replaced (None: removed), as on a server whose log replay differed."""
        store = copy(self)
        store.nodes = {each: own for each, own in {**self.nodes, path: node}.items() if own is not None}
        return store

    def children(self, parent: bytes) -> list[bytes]:
        return [path for path in self.nodes if path != b"/" and parent_of(path) == parent]

    def served(self, path: bytes) -> bytes:
        """The body of a reply to getData."""
        node = self.nodes[path]
        count = 0 if not node.creates and path not in (b"/", b"/zookeeper") else len(self.children(path))
        stat = STAT.pack(
            *node[1:6], 2 * node.creates - count, node.aversion, node.owner, len(node.data), count, node.pzxid
        )
        return string(node.data) + stat

    def read(self, op: int, path: bytes) -> tuple[int, bytes]:
        """The error and the body of the reply."""
        if path not in self.nodes:
            return ErrorCode.NO_NODE, b""
        if op == Op.GET_CHILDREN:
            return 0, strings(*(child.rpartition(b"/")[2] for child in self.children(path)))
        return 0, OPEN_ACL + self.served(path)[-STAT.size :] if op == Op.GET_ACL else self.served(path)

    def after(
        self, zxid: int, time_ms: int, session: int, cxid: int, op: int, record: bytes, error: int, has_digest: bool
    ) -> Store:
        """The state after a request; with an `error` it is refused unseen."""
        store = Store(zxid, dict(self.nodes), dict(self.sessions))
        try:
            if error:
                raise Refusal(error)
            body = store._take(time_ms, session, op, record, lists_paths=has_digest)
        except Refusal as refusal:
            store.error = refusal.args[0]
            op, body, has_digest = Op.ERROR, i4(store.error), False
        store.txn = TXN_HEADER.pack(session, cxid, zxid, time_ms, op) + body
        if has_digest:
            digest = sum(node_digest(path, string(node.data) + node.stored_stat) for path, node in store.nodes.items())
            store.txn += i4(DIGEST_VERSION) + i8(digest)
        return store

    def _take(self, time_ms: int, session: int, op: int, record: bytes, lists_paths: bool) -> bytes:
        if op == Op.CREATE_SESSION:
            self.sessions[session] = Reader(record).int()
            return record
        if op == Op.CLOSE_SESSION:
            self.sessions.pop(session, None)
            paths = [path for path, node in self.nodes.items() if node.owner == session]
            for path in paths:
                self._delete(path)
            return strings(*paths) if lists_paths else b""
        if session not in self.sessions:
            raise Refusal(ErrorCode.SESSION_EXPIRED)
        if op == Op.MULTI:
            return self._multi(time_ms, session, MultiRequest.decode(Reader(record)).ops)
        body, self.reply = self._change(time_ms, session, op, _REQUESTS[op].decode(Reader(record)))
        return body

    def _multi(self, time_ms, session, operations) -> bytes:
        """If it fails, the txn keeps the records in front of the one that failed."""
        before, items, replies = dict(self.nodes), [], []
        for op, request in operations:
            try:
                body, reply = self._change(time_ms, session, op, request)
            except Refusal as refusal:
                errors = [refusal.args[0]] + [ErrorCode.RUNTIME_INCONSISTENCY] * (len(operations) - len(items) - 1)
                replies = [MULTI_HEADER.pack(-1, False, each) + i4(each) for each in [0] * len(items) + errors]
                items += [i4(Op.ERROR) + string(i4(each)) for each in errors]
                self.nodes = before
                break
            items.append(i4(op) + string(body))
            replies.append(MULTI_HEADER.pack(op, False, 0) + reply)
        self.reply = b"".join(replies) + MULTI_END
        return i4(len(items)) + b"".join(items)

    def _change(self, time_ms, session, op, request) -> tuple[bytes, bytes]:
        """The record of the txn, and the body of the reply."""
        path, node, zxid = request.path, self.nodes.get(request.path), self.zxid
        if op == Op.CREATE:
            parent = self.nodes.get(parent_of(path))
            if parent is None or node is not None:
                raise Refusal(ErrorCode.NODE_EXISTS if node else ErrorCode.NO_NODE)
            owner = session if request.flags == CreateFlags.EPHEMERAL else 0
            self.nodes[path] = Node(request.data, zxid, zxid, time_ms, time_ms, owner=owner, pzxid=zxid)
            self.nodes[parent_of(path)] = parent._replace(creates=parent.creates + 1, pzxid=zxid)
            record = string(path) + string(request.data) + OPEN_ACL + bytes([bool(owner)]) + i4(parent.creates + 1)
            return record, string(path)
        if node is None or request.version not in (-1, node.version):
            raise Refusal(ErrorCode.BAD_VERSION if node else ErrorCode.NO_NODE)
        if op == Op.CHECK:
            return string(path) + i4(node.version), b""
        if op == Op.DELETE:
            self._delete(path)
            return string(path), b""
        self.nodes[path] = node._replace(data=request.data, mzxid=zxid, mtime=time_ms, version=node.version + 1)
        return string(path) + string(request.data) + i4(node.version + 1), self.served(path)[-STAT.size :]

    def _delete(self, path: bytes) -> None:
        del self.nodes[path]
        self.nodes[parent_of(path)] = self.nodes[parent_of(path)]._replace(pzxid=self.zxid)
