"""Reads a large subtree quickly, with many znodes in each request. Unlike `Walk`, it has no order and no ACLs."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from kazoo.exceptions import EXCEPTIONS, NoAuthError, NoNodeError, QuotaExceededError, UnimplementedError

from znoded.cli.connection.kazoo_errors import errors_for
from znoded.cli.connection.repeats import BatchSize, repeated
from znoded.cli.subtree.paths import child_path
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.cli.subtree.writer import FrameLimit
from znoded.jute.multi import MultiItems, encode_requests, reader_of_items
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.records import ErrorReply, GetChildrenReply, GetDataReply, PathWatchRequest
from znoded.recipes.connection import send_request

#: The maximum reads per request. ZooKeeper builds the whole reply in memory, and each read may add a megabyte.
BATCH_READS = 48
#: A reply above this size resets the batch size to 1.
REPLY_BYTES = 1 << 20
#: The maximum size of a multiRead request, which consists mostly of paths.
PATHS_BYTES = 32 * 1024

_REPLIES: dict[int, Any] = {Op.GET_DATA: GetDataReply, Op.GET_CHILDREN: GetChildrenReply, Op.ERROR: ErrorReply}
_read_replies = reader_of_items(_REPLIES)


class Scan:
    """Iterates over a subtree's paths, with value and Stat if `needs_data(path)`. `denied` lists unreadable paths."""

    def __init__(self, tree: LiveTree, root: str, needs_data: Callable[[str], bool], left_out: str = "") -> None:
        self._tree = tree
        self._root = root
        self._needs_data = needs_data
        self._left_out = left_out
        self._pace = BatchSize(BATCH_READS, tree.connection.timeout_s)
        self._limit = FrameLimit(tree)
        self._has_multi_read = True
        self.denied: list[str] = []

    def __iter__(self) -> Iterator[tuple[str, GetDataReply | None]]:
        waiting = [self._first_read(self._root)]
        while waiting:
            batch = waiting[-self._pace.size :]
            del waiting[-self._pace.size :]
            with errors_for(self._root):
                replies = self._read(batch)
            for (_, path, is_first), reply in zip(batch, replies, strict=True):
                if isinstance(reply, GetDataReply):
                    yield path, reply
                    if reply.stat.num_children:
                        waiting.append((Op.GET_CHILDREN, path, False))
                elif isinstance(reply, GetChildrenReply):
                    if is_first:
                        yield path, None
                    children = (child_path(path, name.decode()) for name in reply.children or ())
                    waiting += (self._first_read(child) for child in children if child != self._left_out)
                elif reply.err == NoAuthError.code:
                    self.denied.append(path)
                elif reply.err != NoNodeError.code or path == self._root:
                    with errors_for(path):
                        raise EXCEPTIONS[reply.err]()

    def _first_read(self, path: str) -> tuple[Op, str, bool]:
        return Op.GET_DATA if self._needs_data(path) else Op.GET_CHILDREN, path, True

    def _read(self, batch: list[tuple[Op, str, bool]]) -> list[Any]:
        """Return the replies to a batch of reads, using one multiRead if possible, else one request per znode."""
        connection, client = self._tree.connection, self._tree.client
        reads = tuple((op, PathWatchRequest(connection.server_path(path).encode(), False)) for op, path, _ in batch)
        body, replies = encode_requests(reads), None
        if self._has_multi_read and len(body) <= PATHS_BYTES and self._limit.allows_batch(len(body)):
            try:
                with suppress(QuotaExceededError, NoAuthError):  # the reply is too large, or a path in another cell
                    replies = self._tree.result(lambda: send_request(client, Op.MULTI_READ, body, self._decode))
            except UnimplementedError:  # ZooKeeper before 3.6
                self._has_multi_read = False
        replies = replies or list(self._read_each(reads))
        self._pace.adjust()
        return replies

    def _decode(self, data: bytes, at: int) -> list[Any]:
        if len(data) > REPLY_BYTES:
            self._pace.size = 1
        return [reply for _, reply in _read_replies(Reader(data, at))]

    def _read_each(self, reads: MultiItems) -> Iterator[Any]:
        connection, client = self._tree.connection, self._tree.client

        def send(read: Any) -> list[Any]:
            op, record = read
            return [send_request(client, op, record.encode(), lambda data, at: _REPLIES[op].decode(Reader(data, at)))]

        for _, (request,), _ in repeated(connection, client, reads, send):
            try:
                yield connection.result(request)
            except (NoAuthError, NoNodeError) as error:
                yield ErrorReply(error.code)
