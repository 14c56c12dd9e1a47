"""GET /znode/sizes: counts the znodes and bytes in a subtree that the caller may read, without blocking the reactor."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from http import HTTPStatus
from itertools import islice

from znoded.admin.listener.download import Download
from znoded.admin.listener.route import Call
from znoded.admin.responses.znodes import SizeProgress
from znoded.api.reads import Reads, ZnodeReader
from znoded.jute.errors import ErrorCode
from znoded.net.http.errors import RouteError, bad_request
from znoded.tree.acl import Identities
from znoded.tree.reads import GET_DATA, read
from znoded.tree.sizes import MAX_DEPTH, MAX_ROWS, ORDERS, Sizes
from znoded.tree.tree import Tree
from znoded.tree.znode import NO_OWNER_BYTES, OWNER_SLICE, data_bytes_of

#: The most concurrent walks. Each holds a reference to every child of the znodes on its current path.
MAX_WALKS = 4
SLICE_ZNODES = 500
PROGRESS_S = 0.25
ROWS = 100


class SubtreeSizes:
    """Streams a subtree's sizes as JSON lines: `{"progress": ZNODES}` during a long walk, then the `Sizes` report."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        #: The remaining steps of each walk in progress.
        self._walks: dict[Sizes, Iterator[bool]] = {}

    async def sizes(self, call: Call) -> Download:
        """Stream a subtree's znode and byte counts. Responds with 429 if `MAX_WALKS` others stay busy too long."""
        reads, path, identities = self._reads, call.znode_path(), call.viewer.identities
        depth, limit = call.number("depth", 0, MAX_DEPTH), call.number("limit", 1, MAX_ROWS) or ROWS
        order = call.text("sort").decode(errors="replace") or ORDERS[0]
        if order not in ORDERS:
            raise bad_request(f"sort must be one of {', '.join(ORDERS)}", field="sort")
        await reads.barrier(is_serializable=call.is_serializable)
        if not await reads.until(lambda: len(self._walks) < MAX_WALKS):
            message = f"{MAX_WALKS} subtrees are being measured here already; retry, or ask another member"
            raise RouteError(HTTPStatus.TOO_MANY_REQUESTS, "busy", message)
        ZnodeReader(reads, identities).current(path)
        sizes = Sizes(path, 1 if depth is None else depth, limit, order)
        self._walks[sizes] = _walk(reads.tree, path, identities, sizes)
        return Download(partial(self._next_line, sizes), close=partial(self._end, sizes))

    async def _next_line(self, sizes: Sizes) -> bytes:
        if sizes not in self._walks:
            return b""
        clock = self._reads.clock
        due_s = clock.seconds() + PROGRESS_S
        while sum(islice(self._walks[sizes], SLICE_ZNODES)) == SLICE_ZNODES:
            await self._reads.pause()
            if clock.seconds() >= due_s:
                return json.dumps(SizeProgress(progress=sizes.znode_count)).encode() + b"\n"
        self._end(sizes)  # free the slot now, since the caller may be slow to read the report
        report = sizes.report()
        await self._reads.pause()
        return json.dumps(report).encode() + b"\n"

    def _end(self, sizes: Sizes) -> None:
        self._walks.pop(sizes, None)


def _walk(tree: Tree, root: bytes, identities: Identities, sizes: Sizes) -> Iterator[bool]:
    """Add a subtree's readable znodes to `sizes`, yielding True after each znode so that the caller can pause.

    The tree may change between steps. Each parent is listed once, so no path is counted twice.
    """
    levels = [iter((root,))]
    while levels:
        level = len(levels) - 1
        for path in levels[-1]:
            error, node, _ = read(tree, GET_DATA, path, identities)
            if not error:
                sizes.add(level, path, data_bytes_of(node), node[OWNER_SLICE] != NO_OWNER_BYTES)
                if path in tree.children:
                    levels.append(iter(tuple(tree.children[path])))
                    yield True
                    break
            elif error == ErrorCode.NO_AUTH:
                sizes.deny(path)
            yield True
        else:
            levels.pop()
