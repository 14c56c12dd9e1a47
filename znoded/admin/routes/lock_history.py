"""GET /locks/history: who held the locks in a subtree, from when to when, and how each hold ended."""

from __future__ import annotations

import base64
from functools import partial

from znoded.admin.listener.route import Call
from znoded.admin.responses.locks import HolderPage, HolderRow, Outcome
from znoded.admin.routes.changes import MAX_PAGE_CHANGES, PAGE_CHANGES, author_fields
from znoded.admin.routes.holder_search import Change, Found, HolderSearch
from znoded.admin.routes.past_locks import present_children
from znoded.api.items import session_id_of
from znoded.api.reads import SLICE_ZNODES, Reads, ZnodeReader, history_errors
from znoded.common.lock_reading import shortened, site_at
from znoded.tree.history.authors import Cause, decode_author
from znoded.tree.visibility import Visibility
from znoded.tree.znode import data_of, parsed_stat


class LockHistory:
    """The handler of GET /locks/history."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads

    async def page(self, call: Call) -> HolderPage:
        """Return one page of the holders whose holds ended between the revisions `after` and `before`.

        Without `before`, the present holders come first. `exact=true` leaves out the locks below `path`.
        """
        reads, tree, path = self._reads, self._reads.tree, call.znode_path()
        limit = call.number("limit", 1, MAX_PAGE_CHANGES) or PAGE_CHANGES
        after, before = call.number("after") or 0, call.number("before", 1)
        await reads.barrier(is_serializable=call.is_serializable)
        async with reads.large_page():
            reader = ZnodeReader(reads, call.viewer.identities)
            reader.require_role(path)
            top = site_at(path, partial(present_children, tree)).path
            search = HolderSearch(reads, top, is_exact=call.text("exact") == b"true", after=after, limit=limit)
            with history_errors():
                found = await search.run(before)
                oldest, oldest_time_ms = tree.history.oldest, tree.history.oldest_time_ms()
            rows = await self._rows(call, top, found, search.revision)
        return {
            "path": path.decode(),
            "revision": search.revision,
            "oldest_revision": max(oldest, tree.moves.oldest_revision(top)),
            "oldest_time_ms": oldest_time_ms,
            "holders": sorted(rows, key=lambda row: (-(row["to_revision"] or search.revision + 1), -row["token"])),
            "has_hidden": len(rows) < len(found),
            "has_omitted": search.has_omitted,
            "next_before": search.next_before,
        }

    async def _rows(self, call: Call, top: bytes, found: list[Found], present: int) -> list[HolderRow]:
        """Describe the holders whose znodes the caller may find and read, as they were at the end of the hold."""
        reads, identities = self._reads, call.viewer.identities
        paths = [hold.contender.path for hold, _ in found]
        revisions = [hold.end.revision - 1 if hold.end else present for hold, _ in found]
        barriers = await reads.finish(Visibility(reads.tree, identities, top).barriers(paths, revisions))
        rights = await ZnodeReader(reads, identities).past_rights(zip(paths, revisions, strict=True))
        rows, is_operator = [], call.is_operator
        for count, (each, revision, barrier) in enumerate(zip(found, revisions, barriers, strict=True), 1):
            if not barrier and rights.allow(each.hold.contender.path, revision, each.znode.acl):
                rows.append(_row(each, is_operator))
            if count % SLICE_ZNODES == 0:
                await reads.pause()
        return rows


def _row(found: Found, is_operator: bool) -> HolderRow:
    hold, stat = found.hold, parsed_stat(found.znode.node)
    grant, end = hold.grant, hold.end
    row: HolderRow = {
        "path": hold.site.path.decode(),
        "name": hold.contender.name,
        "token": hold.contender.token,
        "value_base64": base64.b64encode(shortened(data_of(found.znode.node))).decode(),
        "session": session_id_of(stat.ephemeral_owner),
        "queued_ms": stat.ctime,
        "from_ms": grant.time_ms if grant else None,
        "from_revision": grant.revision if grant else None,
        "to_ms": end.time_ms if end else None,
        "to_revision": end.revision if end else None,
        "was_silent": bool(grant and end and grant.revision > hold.contender.token and _was_silent_at(grant, end)),
        "outcome": _outcome(end, stat.ephemeral_owner),
        "end": author_fields(end.author, is_operator) if end else None,
    }
    if is_operator:
        authors = filter(None, (author_fields(change.author, True) for change in (hold.creation, end) if change))
        own = next((each for each in authors if each["session"] == row["session"]), None)
        row["logins"], row["address"] = (own["logins"], own["address"]) if own else ([], None)
    return row


def _was_silent_at(grant: Change, end: Change) -> bool:
    author = decode_author(end.author)
    silent_from_ms = author.silent_from_ms(end.time_ms) if author else None
    return silent_from_ms is not None and grant.time_ms > silent_from_ms


def _outcome(end: Change | None, owner: int) -> Outcome:
    if end is None:
        return "holds"
    author = decode_author(end.author)
    if author is None or (author.cause is Cause.ZOOKEEPER and author.session_id == owner):
        return "unknown"  # the history of a migration does not tell a release from the end of the session
    if author.cause in (Cause.CLOSE, Cause.EXPIRY):
        return "session_ended"
    return "released" if author.session_id == owner else "deleted"
