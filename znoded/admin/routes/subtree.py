"""GET /znode/subtree and POST /znode/counters: bulk reads of current and past znodes, subject to ACLs."""

from __future__ import annotations

import json
import posixpath

from znoded.admin.listener.route import Call
from znoded.admin.responses.znodes import DeletedCounters, DeniedZnode, ReadableZnode, SubtreePage
from znoded.admin.routes.changes import may_see, version_of
from znoded.admin.routes.znodes import known_identities, packed_znodes, znode_fields
from znoded.api.reads import Reads, ZnodeReader, history_errors
from znoded.net.http.errors import bad_request
from znoded.tree.acl import Identities, size_bytes
from znoded.tree.history.block import DELETED, Block
from znoded.tree.history.history import PastNode
from znoded.tree.paths import check_path
from znoded.tree.znode import created_count, parsed_stat

PAGE_ZNODES = 1_000
MAX_PAGE_ZNODES = 2_000
#: A page ends once its paths, values and ACLs total this many bytes.
PAGE_BYTES = 1024 * 1024


class Subtree:
    """The handlers for bulk reads of znodes. They work in slices, so that they do not block the reactor."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._tree = reads.tree

    async def page(self, call: Call) -> SubtreePage:
        """Return a page of the descendants that sort after `after`. An unreadable znode is listed by path only."""
        reads, root = self._reads, call.znode_path()
        limit, revision = call.number("limit", 1, MAX_PAGE_ZNODES) or PAGE_ZNODES, call.number("revision")
        await (reads.barrier() if revision is None else reads.past_revision(revision))
        async with reads.large_page():
            return await self._page(call, ZnodeReader(reads, call.viewer.identities, revision), root, limit)

    async def _page(self, call: Call, reader: ZnodeReader, root: bytes, limit: int) -> SubtreePage:
        await reader.znode(root)
        is_packed, known, identities = call.number("packed", 0, 1), known_identities(call), reader.identities
        answer: SubtreePage = {"path": root.decode(), "revision": reader.revision, "znodes": [], "more": False}
        page: list[tuple[PastNode, bool]] = []
        page_bytes = 0
        async for batch in reader.subtree(root, max(call.text("after"), root), limit + 1):
            for found, is_readable in batch:
                if len(page) == limit or page_bytes >= PAGE_BYTES:
                    answer["more"] = True
                    break
                page.append((found, is_readable))
                page_bytes += len(found.path)
                if is_readable:
                    page_bytes += len(found.node) + (size_bytes(found.acl) if found.acl else 0)
                if not is_packed:
                    answer["znodes"].append(self._row(found, is_readable, identities, known))
            if answer["more"]:
                break
        if is_packed:
            answer["packed"] = packed_znodes(self._tree, page, identities, known)
        return answer

    def _row(
        self, found: PastNode, is_readable: bool, identities: Identities, known: Identities
    ) -> ReadableZnode | DeniedZnode:
        path = found.path.decode(errors="replace")
        if is_readable:
            return {"path": path, **znode_fields(self._tree, found, identities, known)}
        return {"path": path, "denied": True}

    async def counters(self, call: Call) -> DeletedCounters:
        """Return the counters for sequential children that the znodes at `paths` had when they were deleted.

        Only deletions after the revision `after` count, and a path deleted several times gets its highest counter.
        Counters of 0 are omitted. A counter is null if the caller may not read the deleted znode.
        """
        tree, reader = self._tree, ZnodeReader(self._reads, call.viewer.identities)
        paths, after = _paths_and_revision(call.body)
        await self._reads.barrier()
        paths = {path for path in paths if tree.roles_let_read(path, reader.identities)}
        top = posixpath.commonpath(list(paths) or [b"/"])
        highest: dict[str, int | None] = {}
        with history_errors():
            for block in tree.history.log.newest_first(top, tree.zxid + 1):
                await self._reads.pause()
                if block is None:
                    continue
                if block.revisions[-1] <= after:
                    break
                counters = _deleted_counters(block, paths, max(after, tree.history.oldest))
                rights = await reader.past_rights(version_of(block, index) for index in counters)
                for index, counter in counters.items():
                    path = block.paths[index].decode()
                    if (known := highest.get(path, 0)) is not None:
                        highest[path] = max(known, counter) if may_see(rights, block, index) else None
        return {"counters": highest, "oldest_revision": tree.history.oldest}


def _deleted_counters(block: Block, paths: set[bytes], after: int) -> dict[int, int]:
    """Find the deletions of `paths` after revision `after` in one block of the tree's history.

    Return {index in `block`: the deleted znode's counter for naming sequential children}, except for counters of 0.
    """
    indexes = () if paths.isdisjoint(block.paths) else range(block.first_after(after), len(block.kinds))
    deletions = (index for index in indexes if block.kinds[index] == DELETED and block.paths[index] in paths)
    return {index: counter for index in deletions if (counter := created_count(parsed_stat(block.before(index))))}


def _paths_and_revision(body: bytes) -> tuple[set[bytes], int]:
    try:
        fields = json.loads(body)
        paths, after = {path.encode() for path in fields["paths"]}, fields["after"]
        if type(after) is int and 0 <= after < 1 << 63 and all(map(check_path, paths)):
            return paths, after
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        pass
    raise bad_request('the body must be {"paths": [PATH, ...], "after": REVISION}')
