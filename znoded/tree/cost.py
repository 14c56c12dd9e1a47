"""The cost of a request: the bytes that it brings, touches, records and returns.

It is an estimate from the tree as it is now. It decides when a request runs, never what a committed one does.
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
from znoded.tree.txn import LEVELS_MOST
from znoded.tree.txn_records import Kind, TxnRequest
from znoded.tree.znode import STAT_BYTES

#: A light write is at most so long, and touches at most twice as much.
SMALL_BYTES = 4096
#: One operation of many takes as long as so many bytes of a value. A multi has room for one in about every 32 bytes.
OPERATION_BYTES = 512
MULTI_FACTOR = 16
#: More large writes than fit in a member's window.
MAX_PENDING_WRITES = 4096

_CREATE, _SET_ACL, _MULTI, _CLOSE, _GET_DATA = map(
    int, (Op.CREATE, Op.SET_ACL, Op.MULTI, Op.CLOSE_SESSION, Op.GET_DATA)
)
_CREATES = ops_with(Trait.CREATE)
_DELETES = frozenset((DELETE, int(Op.DELETE_CONTAINER)))
_OF_CHILD = _CREATES | _DELETES
_OF_ONE_PATH = _OF_CHILD | {SET_DATA, _SET_ACL}
_CHILD_READS = frozenset((int(Op.GET_CHILDREN), int(Op.GET_CHILDREN2)))
#: The ops that an operation of a TXN may come to.
_OPS_OF_KIND: dict[int, tuple[int, ...]] = {
    Kind.GET: (_GET_DATA,),
    Kind.CREATE: (_CREATE,),
    Kind.PUT: (_CREATE, SET_DATA),
    Kind.SET: (SET_DATA,),
    Kind.DELETE: (DELETE,),
}
#: The last byte of a command's op, which tells these from all others, and is the quickest to get at.
_OP_OFFSET = HEAD_BYTES - 5
_MANY_OPERATIONS = frozenset((_MULTI & 0xFF, TXN & 0xFF))
_unpack_op = struct.Struct(f">{HEAD_BYTES - 8}xii").unpack_from


def reply_bytes(tree: Tree, op: int, record: bytes, session_id: int) -> int:
    """About how long the reply to a read with `Trait.LARGE` is."""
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
    """What a command costs if all that it touches is small. It is not decoded."""
    return MULTI_FACTOR * len(command) if command[_OP_OFFSET] in _MANY_OPERATIONS else len(command)


class _PendingWrite(NamedTuple):
    size_bytes: int
    session_id: int
    #: Its attach and sequence.
    position: tuple[int, int]


class CommandCosts:
    """Estimates commands in the order in which they will run, so a large value counts before it is in the tree."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._pending: OrderedDict[int, _PendingWrite] = OrderedDict()

    def are_light(self, commands: Iterable[bytes]) -> bool:
        """Whether each costs so little that the limit on the number of outstanding writes bounds them.

        The end of a session always is: the creation of its ephemerals has paid for it.
        """
        has_large = self._tree.largest_bytes > SMALL_BYTES or (self._pending and self._has_pending())
        for command in commands:
            if len(command) > SMALL_BYTES or command[_OP_OFFSET] in _MANY_OPERATIONS:
                return False
            if has_large:
                op, identities_bytes = _unpack_op(command)
                path = _path_at(command, HEAD_BYTES + identities_bytes)
                if op in _OF_ONE_PATH and self._touched_bytes(op, path) > 2 * SMALL_BYTES:
                    return False
        return True

    def of(self, command: bytes) -> int:
        """The cost in bytes. A command that will be refused may count as if it were not."""
        _, session_id, attach, sequence, op, identities_bytes = HEAD.unpack_from(command)
        at, has_pending = HEAD_BYTES + identities_bytes, self._has_pending()
        if op == _MULTI and len(command) <= SMALL_BYTES and self._tree.largest_bytes <= LARGE_BYTES and not has_pending:
            return assumed_cost(command)
        try:
            operations = list(self._operations(op, command, at, session_id, sequence))
        except JuteError:
            return assumed_cost(command)
        if op in _OF_ONE_PATH:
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
        """The same for a transaction that is no command yet, without the bytes that it brings."""
        operations = list(self._txn_operations(request))
        return max(OPERATION_BYTES * len(operations), self._touched_together(operations))

    def _operations(
        self, op: int, command: bytes, at: int, session_id: int, sequence: int
    ) -> Iterator[tuple[int, bytes, int]]:
        """The op, the path and about the size of the value and ACL that it writes. Raises JuteError."""
        if op in _OF_ONE_PATH:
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
        """Those of both branches."""
        yield from ((CHECK, b"", 0) for _ in request.compares or ())
        levels = 0
        for each in (*(request.then or ()), *(request.otherwise or ())):
            path, written_bytes = each.path or b"", len(each.data or b"") + size_bytes(each.acl or ())
            yield from ((op, path, written_bytes) for op in _OPS_OF_KIND.get(each.kind, ()))
            while each.parents and levels < 2 * LEVELS_MOST and (path := parent_of(path)) not in self._tree.nodes:
                levels += 1
                yield _CREATE, path, 0

    def _touched_bytes(self, op: int, path: bytes) -> int:
        """What one operation copies and records of the tree. The history of a setACL has its znode twice."""
        touched_bytes = 0 if op in _CREATES else self._znode_bytes(path)
        if op in _OF_CHILD:
            return touched_bytes + self._znode_bytes(parent_of(path))
        return 2 * touched_bytes if op == _SET_ACL else touched_bytes

    def _touched_together(self, operations: list[tuple[int, bytes, int]]) -> int:
        """The same for those of one command, which touches each znode once, but returns it as often as it is read."""
        paths = {path for op, path, _ in operations if op not in (CHECK, _GET_DATA)}
        paths.update(parent_of(path) for op, path, _ in operations if op in _OF_CHILD)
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
        """Whether a large write is under way. Forgets those that are applied."""
        pending = self._pending
        while pending and self._is_applied(next(iter(pending.values()))):
            pending.popitem(last=False)
        return bool(pending)

    def _is_applied(self, write: _PendingWrite) -> bool:
        session = self._tree.sessions.get(write.session_id)
        return session is None or (session.attach, session.sequence) >= write.position


def _key(path: bytes) -> int:
    """Stands for a path, which may be long, with any sequence number: that of a pending create is not known yet."""
    return crc32c(path.rstrip(b"-0123456789"))


def _path_at(command: bytes, at: int) -> bytes:
    """The path that a record begins with. For a malformed record it is any bytes."""
    return command[at + 4 : at + 4 + int.from_bytes(command[at : at + 4])]
