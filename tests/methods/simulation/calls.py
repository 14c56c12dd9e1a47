"""Builds the ZooKeeper requests of the simulated clients, and checks the reply to a read against the expected state."""

from __future__ import annotations

from enum import Enum

from tests.jute.factory import i4, multi, string, strings
from tests.methods.simulation.reference import State
from tests.server.harness import OPEN_ACL
from tests.zab_raft.core.history import require
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import AUTH_XID, PING_XID, SET_WATCHES_XID, CreateFlags, Op
from znoded.jute.primitives import Reader
from znoded.jute.stat import STAT

STAT_BYTES = STAT.size
WRITES = frozenset(
    map(int, (Op.CREATE, Op.CREATE_TTL, Op.DELETE, Op.SET_DATA, Op.MULTI, Op.RECONFIG, Op.CLOSE_SESSION))
)
READS = frozenset(map(int, (Op.GET_DATA, Op.EXISTS, Op.GET_CHILDREN2)))
#: Errors of a member that did nothing with the request.
TTL_MS = 1500
UNDONE = (int(ErrorCode.SYSTEM_ERROR), int(ErrorCode.NOT_READ_ONLY))


class WatchKind(Enum):
    """The kinds of watch that a client sets, in the order in which SetWatches2 lists them after a reconnect."""

    DATA = "data"
    EXIST = "exist"
    CHILD = "child"
    PERSISTENT = "persistent"
    RECURSIVE = "recursive"


class Call:
    """One client request and, once it is answered, its reply.

    `began` and `ended` are logical times: positions in one order of all clients' requests and replies. `floor` is the
    highest zxid that a write or linearizable read had returned to any client when the request was sent.
    """

    __slots__ = (
        "began", "began_alone", "began_s", "body", "client", "data", "ended", "error", "flags", "floor", "is_forbidden",
        "number", "op", "parts", "path", "record", "seen_zxid", "version", "watch", "xid", "zxid",
    )  # fmt: skip

    def __init__(self, op: int, record: bytes, path: bytes = b"") -> None:
        self.op = op
        self.record = record
        self.path = path
        self.xid = {Op.PING: PING_XID, Op.AUTH: AUTH_XID, Op.SET_WATCHES2: SET_WATCHES_XID}.get(Op(op), 0)
        self.client = 0
        self.number = 0
        self.data = b""
        self.version = -1
        self.flags = 0
        self.watch: WatchKind | None = None
        self.parts: tuple[Call, ...] = ()
        self.floor = 0
        #: The newest zxid that its client had seen when it was sent.
        self.seen_zxid = 0
        #: Of a read: its client had no role for it in the state that it was answered from.
        self.is_forbidden = False
        self.began = 0
        self.began_s = 0.0
        #: No other request of its connection was unanswered.
        self.began_alone = False
        self.ended: int | None = None
        self.error = 0
        self.zxid = 0
        self.body = b""

    @property
    def is_write(self) -> bool:
        return self.op in WRITES

    @property
    def is_done(self) -> bool:
        """Whether it was answered, other than by an error which says that the server did not attempt the write."""
        return self.ended is not None and not (self.is_write and self.error in UNDONE)

    def __str__(self) -> str:
        what = f"{Op(self.op).name.lower()} {self.path.decode()}"
        return f"client {self.client} {what} {self.data.decode()} -> {self.error} at zxid {self.zxid}"


def create(path: bytes, data: bytes, flags: int = 0) -> Call:
    call = Call(Op.CREATE, string(path) + string(data) + OPEN_ACL + i4(flags), path)
    call.data, call.flags = data, flags
    return call


def create_ttl(path: bytes) -> Call:
    flags = i4(CreateFlags.PERSISTENT_WITH_TTL)
    return Call(Op.CREATE_TTL, string(path) + string(b"") + OPEN_ACL + flags + TTL_MS.to_bytes(8), path)


def set_data(path: bytes, data: bytes, version: int = -1) -> Call:
    call = Call(Op.SET_DATA, string(path) + string(data) + i4(version), path)
    call.data, call.version = data, version
    return call


def delete(path: bytes, version: int = -1) -> Call:
    call = Call(Op.DELETE, string(path) + i4(version), path)
    call.version = version
    return call


def all_or_none(*parts: Call) -> Call:
    call = Call(Op.MULTI, multi(*[(part.op, part.record) for part in parts]))
    call.parts = parts
    return call


def read(op: Op, path: bytes, is_watched: bool) -> Call:
    call = Call(op, string(path) + bytes([is_watched]), path)
    if is_watched:
        call.watch = WatchKind.CHILD if op == Op.GET_CHILDREN2 else WatchKind.DATA
    return call


def sync() -> Call:
    return Call(Op.SYNC, string(b"/"), b"/")


def ping() -> Call:
    return Call(Op.PING, b"")


def close_session() -> Call:
    return Call(Op.CLOSE_SESSION, b"")


def auth(scheme: bytes, text: bytes) -> Call:
    return Call(Op.AUTH, i4(0) + string(scheme) + string(text))


def add_watch(path: bytes, kind: WatchKind) -> Call:
    call = Call(Op.ADD_WATCH, string(path) + i4(int(kind is WatchKind.RECURSIVE)), path)
    call.watch = kind
    return call


def set_watches(zxid: int, paths: dict[WatchKind, list[bytes]]) -> Call:
    lists = [strings(*paths[kind]) for kind in WatchKind]
    return Call(Op.SET_WATCHES2, zxid.to_bytes(8) + b"".join(lists))


def reconfig(joining: bytes | None, leaving: bytes | None) -> Call:
    return Call(Op.RECONFIG, string(joining) + string(leaving) + string(None) + (-1).to_bytes(8, signed=True))


def check_read(call: Call, state: State) -> None:
    """Check that the reply to a read matches `state`, the replicated state at the reply's zxid."""
    require((call.error == ErrorCode.NO_AUTH) == call.is_forbidden, "tenant roles", f"{call}, against the roles")
    if call.is_forbidden:
        return
    node = state.nodes.get(call.path)
    if node is None:
        require(call.error == ErrorCode.NO_NODE, "linearizability", f"{call}, and there was no such node")
        return
    require(not call.error, "linearizability", f"{call}, and the node was there")
    if call.op == Op.GET_DATA:
        require(call.body == node, "linearizability", f"{call} is {call.body!r}, and the node was {node!r}")
    elif call.op == Op.EXISTS:
        require(call.body == node[-STAT_BYTES:], "linearizability", f"{call} has another Stat")
    else:
        names = Reader(call.body).strings() or []
        require(call.body.endswith(node[-STAT_BYTES:]), "linearizability", f"{call} has another Stat")
        prefix = call.path.rstrip(b"/") + b"/"
        children = {path[len(prefix) :] for path in state.nodes if path.startswith(prefix) and path != call.path}
        there = {name for name in children if b"/" not in name}
        require(sorted(names) == sorted(there), "linearizability", f"{call} is {names}, there were {there}")
