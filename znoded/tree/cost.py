"""Estimates the cost of a request: the bytes that it carries, copies, records in the history and returns.

The estimate uses the current tree. It only affects scheduling, never the result of a committed command.
"""

from __future__ import annotations

import struct
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from znoded.jute.checksum import crc32c
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, JuteError, Reader
from znoded.tree.acl import size_bytes
from znoded.tree.commands import EXPIRY_SEQUENCE, HEAD, HEAD_BYTES, TXN
from znoded.tree.large_znodes import LARGE_BYTES
from znoded.tree.paths import parent_of
from znoded.tree.pulse import paced
from znoded.tree.request_fields import CHECK, DELETE, SET_DATA, multi_ops
from znoded.tree.tree import Tree
from znoded.tree.txn import MAX_LEVELS
from znoded.tree.txn_records import Kind, TxnRequest
from znoded.tree.znode import STAT_BYTES

#: The maximum size of a command that counts as light (cheap). It may touch twice this many bytes of the tree.
SMALL_BYTES = 4096
#: Each operation of a multi or TXN takes as long as this many bytes of data. A multi can hold one per 32 bytes or so.
OPERATION_BYTES = 512
MULTI_FACTOR = 16
#: The limit on tracked large writes. It is more than a member can have in flight.
MAX_PENDING_WRITES = 4096

_CREATE, _SET_ACL, _MULTI, _CLOSE, _GET_DATA = map(
    int, (Op.CREATE, Op.SET_ACL, Op.MULTI, Op.CLOSE_SESSION, Op.GET_DATA)
)
_CREATES = ops_with(Trait.CREATE)
_DELETES = frozenset((DELETE, int(Op.DELETE_CONTAINER)))
_CHILD_OPS = _CREATES | _DELETES
_SINGLE_PATH_OPS = _CHILD_OPS | {SET_DATA, _SET_ACL}
_CHILD_READS = frozenset((int(Op.GET_CHILDREN), int(Op.GET_CHILDREN2)))
#: The ZooKeeper ops that each kind of TXN operation may execute.
_OPS_OF_KIND: dict[int, tuple[int, ...]] = {
    Kind.GET: (_GET_DATA,),
    Kind.CREATE: (_CREATE,),
    Kind.PUT: (_CREATE, SET_DATA),
    Kind.SET: (SET_DATA,),
    Kind.DELETE: (DELETE,),
}
#: The offset of the low byte of a command's op. That byte is cheap to read, and enough to recognize MULTI and TXN.
_OP_OFFSET = HEAD_BYTES - 5
_MANY_OPERATIONS = frozenset((_MULTI & 0xFF, TXN & 0xFF))
_unpack_op = struct.Struct(f">{HEAD_BYTES - 8}xii").unpack_from


def reply_bytes(tree: Tree, op: int, record: bytes, session_id: int) -> int:
    """Estimate the reply size of a read whose reply can be large, such as getData, getChildren or getEphemerals."""
    path = record[INT.size : -1] or b"/"
    if op == _GET_DATA:
        return len(tree.nodes.get(path, b""))
    if op in _CHILD_READS:
        return tree.children_bytes.get(path, 0) + INT.size * len(tree.children.get(path, ())) + STAT_BYTES
    if op == Op.GET_ACL:
        return size_bytes(tree.acls.get(record[INT.size :] or b"/", ()))
    session = tree.sessions.get(session_id)
    return INT.size * len(session.ephemerals or ()) + session.ephemeral_bytes if session else 0


def assumed_cost(command: bytes) -> int:
    """Estimate a command's cost from its length alone, assuming that it touches only small znodes."""
    return MULTI_FACTOR * len(command) if command[_OP_OFFSET] in _MANY_OPERATIONS else len(command)


class _PendingWrite(NamedTuple):
    size_bytes: int
    session_id: int
    #: The (attach, sequence) of the write's command.
    position: tuple[int, int]


class CommandCosts:
    """Estimates how many bytes applying a command will process, allowing for large values still being written."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._pending: OrderedDict[int, _PendingWrite] = OrderedDict()

    def are_light(self, commands: Iterable[bytes]) -> bool:
        """Return whether all commands are so cheap to apply that it is enough to limit their number, not their size.

        Closing a session always counts as cheap: that work was accounted for when its ephemerals were created.
        """
        has_large = self._tree.largest_bytes > SMALL_BYTES or (self._pending and self._has_pending())
        for command in commands:
            if len(command) > SMALL_BYTES or command[_OP_OFFSET] in _MANY_OPERATIONS:
                return False
            if has_large:
                op, identities_bytes = _unpack_op(command)
                path = _path_at(command, HEAD_BYTES + identities_bytes)
                if op in _SINGLE_PATH_OPS and self._touched_bytes(op, path) > 2 * SMALL_BYTES:
                    return False
        return True

    def of(self, command: bytes) -> int:
        """Estimate a command's cost in bytes, and note its large values. Call this in the order that commands apply."""
        _, session_id, attach, sequence, op, identities_bytes = HEAD.unpack_from(command)
        at, has_pending = HEAD_BYTES + identities_bytes, self._has_pending()
        if op == _MULTI and len(command) <= SMALL_BYTES and self._tree.largest_bytes <= LARGE_BYTES and not has_pending:
            return assumed_cost(command)
        try:
            operations = list(self._operations(op, command, at, session_id, sequence))
        except JuteError:
            return assumed_cost(command)
        if op in _SINGLE_PATH_OPS:
            cost_bytes = len(command) + self._touched_bytes(op, operations[0][1])
        else:
            steps_bytes = OPERATION_BYTES * len(operations)
            if op == _MULTI:
                steps_bytes = min(steps_bytes, assumed_cost(command))
            cost_bytes = max(steps_bytes, len(command) + self._touched_together(operations))
        for _, path, written_bytes in operations:
            if written_bytes > SMALL_BYTES:
                self._add_pending(path, _PendingWrite(written_bytes, session_id, (attach, sequence)))
        return cost_bytes

    def of_txn(self, request: TxnRequest) -> int:
        """Estimate the work to apply an HTTP API transaction, in bytes. The request's own size is not included."""
        operations = list(self._txn_operations(request))
        return max(OPERATION_BYTES * len(operations), self._touched_together(operations))

    def _operations(
        self, op: int, command: bytes, at: int, session_id: int, sequence: int
    ) -> Iterator[tuple[int, bytes, int]]:
        """Yield (op, path, approximate bytes of value and ACL written) for each operation. Raises JuteError."""
        if op in _SINGLE_PATH_OPS:
            yield op, _path_at(command, at), len(command) - at
        elif op == _MULTI:
            for each, (path, *fields) in multi_ops(command, at):
                if each == SET_DATA:
                    yield each, path, INT.unpack_from(command, fields[0] + INT.size + len(path))[0]
                else:
                    yield each, path, len(fields[0]) + size_bytes(fields[1] or ()) if each in _CREATES else 0
        elif op == TXN:
            yield from self._txn_operations(TxnRequest.decode(Reader(command, at)))
        elif op == _CLOSE:
            session = self._tree.sessions.get(session_id)
            if session and sequence in (EXPIRY_SEQUENCE, session.sequence + 1):
                yield from ((DELETE, path, 0) for path in session.ephemerals or ())

    def _txn_operations(self, request: TxnRequest) -> Iterator[tuple[int, bytes, int]]:
        """Yield (op, path, bytes written) for all that an HTTP API transaction may do, whichever branch it takes."""
        yield from ((CHECK, b"", 0) for _ in request.compares or ())
        levels = 0
        for each in (*(request.then or ()), *(request.otherwise or ())):
            path, written_bytes = each.path or b"", len(each.data or b"") + size_bytes(each.acl or ())
            yield from ((op, path, written_bytes) for op in _OPS_OF_KIND.get(each.kind, ()))
            while each.parents and levels < 2 * MAX_LEVELS and (path := parent_of(path)) not in self._tree.nodes:
                levels += 1
                yield _CREATE, path, 0

    def _touched_bytes(self, op: int, path: bytes) -> int:
        """Return the size of the existing znodes that one write has to rewrite or save in the change history."""
        touched_bytes = 0 if op in _CREATES else self._znode_bytes(path)
        if op in _CHILD_OPS:
            return touched_bytes + self._znode_bytes(parent_of(path))
        return 2 * touched_bytes if op == _SET_ACL else touched_bytes

    def _touched_together(self, operations: list[tuple[int, bytes, int]]) -> int:
        """Return how many bytes of znodes a multi, an HTTP API transaction or a session's close has to process.

        A znode that is written, or whose children change, counts once however many operations do that. A znode that is
        read counts for each read, since each copies it into the reply. Checks count nothing.
        """
        paths = {path for op, path, _ in operations if op not in (CHECK, _GET_DATA)}
        paths.update(parent_of(path) for op, path, _ in operations if op in _CHILD_OPS)
        read = [path for op, path, _ in operations if op == _GET_DATA]
        return sum(len(path) + self._znode_bytes(path) for path in paced([*paths, *read], self._tree.pulse))

    def _znode_bytes(self, path: bytes) -> int:
        tree = self._tree
        znode_bytes = len(tree.nodes.get(path, b""))
        if path in tree.acls:
            znode_bytes += size_bytes(tree.acls[path])
        if self._pending and (write := self._pending.get(_key(path))) and not self._is_applied(write):
            return max(znode_bytes, write.size_bytes)
        return znode_bytes

    def _add_pending(self, path: bytes, write: _PendingWrite) -> None:
        key = _key(path)
        if (before := self._pending.pop(key, None)) and not self._is_applied(before):
            write = write._replace(size_bytes=max(write.size_bytes, before.size_bytes))
        self._pending[key] = write
        if len(self._pending) > MAX_PENDING_WRITES:
            self._pending.popitem(last=False)

    def _has_pending(self) -> bool:
        """Return whether any write of a large value is proposed but not yet applied. Forgets the applied ones."""
        pending = self._pending
        while pending and self._is_applied(next(iter(pending.values()))):
            pending.popitem(last=False)
        return bool(pending)

    def _is_applied(self, write: _PendingWrite) -> bool:
        session = self._tree.sessions.get(write.session_id)
        return session is None or (session.attach, session.sequence) >= write.position


def _key(path: bytes) -> int:
    """Hash a path to a short key, ignoring any sequence suffix: a pending create's suffix is not known yet."""
    return crc32c(path.rstrip(b"-0123456789"))


def _path_at(command: bytes, at: int) -> bytes:
    """Return the path that starts at offset `at`. A malformed record yields arbitrary bytes."""
    return command[at + 4 : at + 4 + int.from_bytes(command[at : at + 4])]
