"""GET /sessions/ended: why a session ended, who had it, and what went with it. All of that comes from the history."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from http import HTTPStatus
from typing import NamedTuple

from znoded.admin.listener.route import Call
from znoded.admin.responses.clients import EndedSession
from znoded.admin.routes.changes import author_fields
from znoded.admin.routes.session_locks import locks_of
from znoded.admin.routes.session_znodes import SINGLE_PATHS, without_extras
from znoded.admin.routes.sessions import session_in, session_text
from znoded.admin.routes.subtree_changes import verdicts
from znoded.api.items import text_of
from znoded.api.reads import PATHS_BYTES, Reads, ZnodeReader, history_errors
from znoded.common.lock_queue import HOLDS
from znoded.jute.primitives import LONG
from znoded.net.http.errors import RouteError, bad_request, conflict
from znoded.tree.history.authors import Author, Cause, decode_author, encode_author
from znoded.tree.history.block import DELETED, Block
from znoded.tree.history.endings import Ending
from znoded.tree.sessions import as_long
from znoded.tree.znode import czxid_of

#: The number of searches whose results are kept, since the web page repeats its request.
CACHED_SEARCHES = 64
#: How many of a session's ephemerals are looked up as locks.
MAX_LOCKS = 1_000


class _End(NamedTuple):
    """The revision and the time of a session's end, and the encoded author of its deletions."""

    revision: int
    time_ms: int
    author: bytes


class _Deleted(NamedTuple):
    """The ephemerals that went with a session and that the caller may see: for each path, its czxid."""

    czxids: dict[bytes, int]
    has_hidden: bool
    has_more: bool


class EndedSessions:
    """The handler of GET /sessions/ended."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._tree = reads.tree
        #: Session id -> its end, or else the revision up to which the history has none.
        self._searches: OrderedDict[int, _End | int] = OrderedDict()

    async def story(self, call: Call) -> EndedSession:
        """Describe the end of the session `id`, if the caller may see any of the ephemerals that went with it."""
        if (number := session_in(call)) is None:
            raise bad_request("id is required: GET /sessions/ended?id=0x100...", field="id")
        session_id, name = as_long(number), session_text(number)
        await self._reads.barrier(is_serializable=call.is_serializable)
        if session_id in self._tree.sessions:
            raise conflict(f"session {name} has not ended")
        reader = ZnodeReader(self._reads, call.viewer.identities)
        with history_errors():
            end = await self._find(session_id)
            async with self._reads.large_page():
                deleted = await self._deleted(reader, end.revision) if end else None
                if end and deleted and deleted.czxids:
                    return await self._describe(call, name, end, deleted)
        message = f"there is no session {name}, and no record of its end"
        raise RouteError(HTTPStatus.NOT_FOUND, "no_session", message)

    async def _find(self, session_id: int) -> _End | None:
        """Search the history for a session's end. Searches run one at a time, as each may read all of the history."""
        async with self._reads.turns.take("session search"):
            found = self._searches.get(session_id, 0)
            if isinstance(found, int):
                after, found = found, self._tree.zxid
                ends = tuple(encode_author(cause, session_id) for cause in (Cause.CLOSE, Cause.EXPIRY))
                for block in self._tree.history.log.blocks_with(LONG.pack(session_id), after):
                    if block is not None and (end := next(_ends_in(block, ends), None)):
                        found = end
                        break
                    await self._reads.pause()
            self._searches[session_id] = found
            self._searches.move_to_end(session_id)
            if len(self._searches) > CACHED_SEARCHES:
                self._searches.popitem(last=False)
        return found if isinstance(found, _End) and found.revision > self._tree.history.oldest else None

    async def _deleted(self, reader: ZnodeReader, revision: int) -> _Deleted:
        czxids: dict[bytes, int] = {}
        has_hidden, size_bytes = False, 0
        for block in self._tree.history.log.newest_first(b"/", revision + 1):
            if block is not None:
                indexes = range(block.first_after(revision - 1), block.first_after(revision))
                async for index, is_shown in verdicts(self._reads, reader, b"/", block, indexes):
                    if block.kinds[index] == DELETED and is_shown:
                        if len(czxids) >= SINGLE_PATHS or size_bytes >= PATHS_BYTES:
                            return _Deleted(czxids, has_hidden, has_more=True)
                        path = block.paths[index]
                        czxids[path] = czxid_of(block.before(index))
                        size_bytes += len(path)
                    has_hidden |= not is_shown
                if block.revisions[0] < revision:
                    break
            await self._reads.pause()
        return _Deleted(czxids, has_hidden, has_more=False)

    async def _describe(self, call: Call, name: str, end: _End, deleted: _Deleted) -> EndedSession:
        author, fields = decode_author(end.author), author_fields(end.author, call.is_operator)
        assert author is not None
        assert fields is not None
        ending = author.ending or Ending()
        address = ending.address or author.address
        # The logins and the address are lost with a server that has told nobody of them, such as the leader.
        if call.is_operator and not address and (creator := self._creator(author.session_id, deleted)):
            fields |= {"logins": creator.logins, "address": creator.address}
            address = creator.address
        paths = await without_extras(self._reads, deleted.czxids)
        paths.sort()
        locks = await locks_of(self._reads, paths[:MAX_LOCKS], end.revision - 1)
        held = {path: deleted.czxids[path] for path, (_, state) in locks.items() if state == HOLDS}
        waited = await self._waiting_at(held, author.silent_from_ms(end.time_ms))
        return {
            "id": name,
            "revision": end.revision,
            "time_ms": end.time_ms,
            "author": fields,
            "address": address if call.is_operator else None,
            "server": ending.server or None,
            "timeout_ms": author.timeout_ms,
            "locks": [
                {
                    "lock": text_of(lock),
                    "state": state,
                    "token": deleted.czxids[path],
                    "was_silent": path in waited,
                    "path": text_of(path),
                }
                for path, (lock, state) in sorted(locks.items())
            ],
            "ephemerals": list(map(text_of, paths)),
            "has_hidden": deleted.has_hidden,
            "has_more": deleted.has_more,
        }

    async def _waiting_at(self, czxids: dict[bytes, int], time_ms: int | None) -> set[bytes]:
        """Return those of the contenders that still waited at `time_ms`, as far as the history tells."""
        history = self._tree.history
        if not czxids or time_ms is None or time_ms < history.oldest_time_ms():
            return set()
        revision = history.revision_at(time_ms)
        locks = await locks_of(self._reads, [path for path in czxids if czxids[path] <= revision], revision)
        return {path for path, (_, state) in locks.items() if state != HOLDS}

    def _creator(self, session_id: int, deleted: _Deleted) -> Author | None:
        """Return the client that created the newest of a session's ephemerals, if the history still has that."""
        created = max(deleted.czxids.values())
        creator = decode_author(self._tree.history.log.author_at(created) or b"")
        return creator if creator and creator.session_id == session_id else None


def _ends_in(block: Block, authors: tuple[bytes, ...]) -> Iterator[_End]:
    """Yield each change in `block` whose author begins with one of `authors`."""
    for index in range(len(block.kinds)) if DELETED in block.kinds else ():
        if (author := block.author(index)).startswith(authors):
            yield _End(block.revisions[index], block.time_ms(index), author)
