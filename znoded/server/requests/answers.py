"""The handlers of requests that are not writes: reads, watch requests, sync and ping.

A handler returns an error code and, if that is OK, the reply's record. It raises JuteError for a malformed request.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TypeAlias

from znoded.jute.errors import ErrorCode
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import KIND_REQUEST, AddWatchMode, Op
from znoded.jute.primitives import INT, JuteError, Reader, encode_int, encode_ustring, readable
from znoded.jute.records import (
    AddWatchRequest,
    PathRequest,
    SetWatches2Request,
    SetWatchesRequest,
    WatchKindRequest,
)
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.delivery.receipts import Listener, Receipts
from znoded.server.delivery.set_watches import set_watches
from znoded.server.limiter import Limiter
from znoded.server.state import ServerState
from znoded.tree import reads
from znoded.tree.reads import EXISTS, Reply, SplitReply, read
from znoded.tree.tenants.policy import ROLES_REQUEST

ROOT = b"/"
NO_NODE = int(ErrorCode.NO_NODE)
PATH_READS = ops_with(Trait.PATH_READ)
CHILD_READS = frozenset((int(Op.GET_CHILDREN), int(Op.GET_CHILDREN2)))

Answer: TypeAlias = Callable[[ClientConnection, bytes], Reply | SplitReply]


class Answers:
    """Computes the replies to reads, watch requests, syncs and pings. `by_op` maps each op to its handler."""

    def __init__(self, state: ServerState, limiter: Limiter, backend: Backend, receipts: Receipts) -> None:
        self._state = state
        self._limiter = limiter
        self._backend = backend
        self._receipts = receipts
        self._tree = state.tree
        self._watches = state.watches
        self.by_op: Mapping[int, Answer] = {
            **{op: partial(self._read, op) for op in PATH_READS},
            Op.GET_ACL: self._get_acl,
            Op.SYNC: self._sync,
            Op.PING: self._ping,
            Op.CHECK_WATCHES: self._check_watches,
            Op.REMOVE_WATCHES: self._remove_watches,
            Op.MULTI_READ: self._multi_read,
            Op.SET_WATCHES: self._set_watches,
            Op.SET_WATCHES2: self._set_watches2,
            Op.GET_EPHEMERALS: self._get_ephemerals,
            Op.GET_ALL_CHILDREN_NUMBER: self._get_all_children_number,
            Op.ADD_WATCH: self._add_watch,
            Op.WHO_AM_I: self._who_am_i,
        }

    # ---- reads

    def read_and_watch(self, connection: ClientConnection, op: int, path: bytes, has_role: int = False) -> SplitReply:
        """Read a znode and set a one-shot watch on it. An exists request also watches a missing znode.

        A true `has_role` skips the tenant role check. As in ZooKeeper, a watch on the empty path never fires.
        """
        if not (has_role or self._tree.roles_let_read(path, connection.identities)):
            return ErrorCode.NO_AUTH, b"", b""
        if not self._limiter.may_watch(connection, (path,)):
            return ErrorCode.QUOTA_EXCEEDED, b"", b""
        reply = read(self._tree, op, path, connection.identities, True)
        if not reply[0] or (op == EXISTS and reply[0] == NO_NODE):
            if op in CHILD_READS:
                self._watches.add_children(path, connection)
            else:
                self._watches.add_data(path, connection)
        return reply

    def _read(self, op: int, connection: ClientConnection, record: bytes) -> SplitReply:
        """Handle exists, getData or getChildren. Decodes by hand for speed: reads queued after writes come here."""
        path_end = INT.size + int.from_bytes(record[: INT.size])  # unsigned, so a null path (-1) fails the check
        if path_end >= len(record):
            raise JuteError("a read without a path or a watch flag")
        path = record[INT.size : path_end]
        if record[path_end]:
            return self.read_and_watch(connection, op, path)
        return read(self._tree, op, path, connection.identities)

    def _get_acl(self, connection: ClientConnection, record: bytes) -> Reply:
        path = _require_path(_path(record))
        with_kind = record[INT.size + len(path) :] == KIND_REQUEST
        return reads.get_acl(self._tree, path or ROOT, connection.identities, with_kind)

    def _get_all_children_number(self, connection: ClientConnection, record: bytes) -> Reply:
        return reads.get_all_children_number(self._tree, _require_path(_path(record)), connection.identities)

    def _get_ephemerals(self, connection: ClientConnection, record: bytes) -> Reply:
        return reads.get_ephemerals(self._tree, connection.session_id, _path(record), connection.identities)

    def _multi_read(self, connection: ClientConnection, record: bytes) -> Reply:
        error, body = reads.multi_read(self._tree, record, connection.identities, self._state.limits.multi_read_bytes)
        if error == ErrorCode.CONNECTION_LOSS:
            self._limiter.hit("multi_read_bytes", connection.host, "a multiRead is refused")
        return error, body

    def _who_am_i(self, connection: ClientConnection, record: bytes) -> Reply:
        if record[: -INT.size] == ROLES_REQUEST:
            return reads.own_roles(self._tree, connection.identities, int.from_bytes(record[-INT.size :]))
        return reads.who_am_i(connection.identities)

    def _sync(self, connection: ClientConnection, record: bytes) -> Reply:
        """Reply to a sync by echoing its path. The pipeline has already done any waiting that the sync needs."""
        path = _path(record)
        return ErrorCode.OK, encode_ustring(None if path is None else readable(path))

    def _ping(self, connection: ClientConnection, record: bytes) -> Reply:
        if connection.listener is not None:
            self._receipts.on_ping(connection, connection.listener)
        return ErrorCode.OK, b""

    # ---- watches

    def _add_watch(self, connection: ClientConnection, record: bytes) -> Reply:
        request = AddWatchRequest.decode(Reader(record))
        path = _watch_path(request.path)
        if request.mode == AddWatchMode.PERSISTENT:
            add = self._watches.add_persistent
        elif request.mode == AddWatchMode.PERSISTENT_RECURSIVE:
            add = self._watches.add_recursive
        else:
            return ErrorCode.MARSHALLING_ERROR, b""
        if not self._tree.roles_let_read(path, connection.identities):
            return ErrorCode.NO_AUTH, b""
        if not self._limiter.may_watch(connection, (path,)):
            return ErrorCode.QUOTA_EXCEEDED, b""
        add(path, connection)
        connection.listener = connection.listener or Listener()
        return ErrorCode.OK, encode_int(0)

    def _check_watches(self, connection: ClientConnection, record: bytes) -> Reply:
        return self._check_or_remove(connection, record, self._watches.check)

    def _remove_watches(self, connection: ClientConnection, record: bytes) -> Reply:
        return self._check_or_remove(connection, record, self._watches.remove)

    def _check_or_remove(
        self, connection: ClientConnection, record: bytes, act: Callable[[int, bytes, ClientConnection], bool]
    ) -> Reply:
        request = WatchKindRequest.decode(Reader(record))
        try:
            found = act(request.type, _watch_path(request.path), connection)
        except KeyError:
            return ErrorCode.MARSHALLING_ERROR, b""
        return (ErrorCode.OK if found else ErrorCode.NO_WATCHER), b""

    def _set_watches(self, connection: ClientConnection, record: bytes) -> Reply:
        old = SetWatchesRequest.decode(Reader(record))
        request = SetWatches2Request(old.relative_zxid, old.data, old.exist, old.child, (), ())
        return set_watches(self._state, self._limiter, self._backend, connection, request), b""

    def _set_watches2(self, connection: ClientConnection, record: bytes) -> Reply:
        return set_watches(
            self._state, self._limiter, self._backend, connection, SetWatches2Request.decode(Reader(record))
        ), b""


def _path(record: bytes) -> bytes | None:
    return PathRequest.decode(Reader(record)).path


def _watch_path(path: bytes | None) -> bytes:
    """Return the path to register a watch under. As in Java, a null path becomes "null", which never fires."""
    return b"null" if path is None else path


def _require_path(path: bytes | None) -> bytes:
    """Return `path`, which may be empty to mean the root. Raises JuteError if it is null."""
    if path is None:
        raise JuteError("a null path")
    return path
