"""The operations that answer at once: sessions, get, range, list, txn, delete."""

from __future__ import annotations

from collections.abc import Sequence

from twisted.internet.defer import CancelledError

from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.errors import named, named_errors
from znoded.api.items import Fields, acl_of, bytes_of, item_of, session_id_of, text_of
from znoded.api.sessions import Sessions, secret_of
from znoded.api.subtree_delete import delete_subtree
from znoded.api.waiting import PATIENCE_S
from znoded.http.errors import RouteError
from znoded.http.reads import may_read_version
from znoded.jute.ops import CreateFlags
from znoded.login_schemes import IP
from znoded.tree.acl import Identities
from znoded.tree.history.history import PastNode
from znoded.tree.txn_records import Compare, Kind, OpResult, Relation, Target, TxnOp, TxnRequest
from znoded.tree.znode import parsed_stat

#: The scheduler's lane in which a keep-alive waits behind neither reads nor lock waiters.
KEEP_ALIVE_LANE = "API keep-alives"
LINEARIZABLE = "linearizable"
PAST = "past"
SLICE_KEYS = 200
#: A page ends when its values reach this size.
PAGE_BYTES = 4 * 1024 * 1024

_RELATIONS = {"=": Relation.EQUAL, "!=": Relation.NOT_EQUAL, "<": Relation.LESS, ">": Relation.GREATER}
_TARGETS = {target.name.lower(): target for target in Target}
_KINDS = {kind.name.lower(): kind for kind in Kind}


class Operations:
    """Each takes the fields of a checked request and who is asking, and gives those of the answer."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._sessions = Sessions(backend)
        self._reads = backend.reads

    # ---- sessions

    async def session_create(self, asked: Fields, identities: Identities) -> Fields:
        """Begin a session."""
        session = await self._sessions.open(asked["timeout_ms"])
        self._backend.sessions.opened(session.id, dict(identities)[IP.name].decode())
        granted = {"id": session_id_of(session.id), "timeout_ms": session.timeout_ms}
        return {"session": secret_of(session), **granted, **after_barrier(self._backend)}

    async def session_keepalive(self, asked: Fields, identities: Identities) -> Fields:
        """Hear of it, and answer when the leader has: whoever is answered has its full timeout."""
        session = await self._sessions.opened_by(asked["session"])
        await self._backend.require_session(session.id, KEEP_ALIVE_LANE)
        return {"id": session_id_of(session.id), "timeout_ms": session.timeout_ms, **after_barrier(self._backend)}

    async def session_keepalives(self, asked: Fields, identities: Identities) -> Fields:
        """The same for many sessions."""
        alive = await self._sessions.keep_alive(asked["sessions"], KEEP_ALIVE_LANE)
        return {"alive": alive, **after_barrier(self._backend)}

    async def session_close(self, asked: Fields, identities: Identities) -> Fields:
        """End it."""
        await self._sessions.close(await self._sessions.opened_by(asked["session"]))
        return {"closed": True, **after_barrier(self._backend)}

    # ---- reads

    async def get(self, asked: Fields, identities: Identities) -> Fields:
        """One key, now or as it was."""
        told = await self._read(asked)
        past = self._readable(asked, told, identities)
        return {"item": item_of(past.path, past.node), **told}

    async def list(self, asked: Fields, identities: Identities) -> Fields:
        """A page of the children of a key, now or as they were."""
        told = await self._read(asked)
        count = parsed_stat(self._readable(asked, told, identities).node).num_children
        parent, after, keys_only = asked["key"].encode(), asked.get("after", "").encode(), asked["keys_only"]
        with named_errors():
            limits = asked["limit"], None if keys_only else PAGE_BYTES
            page, more = await self._reads.children(parent, told["revision"], after, *limits)
        children = [_child(each, keys_only, may_read_version(self._reads.tree, each, identities)) for each in page]
        return {"children": children, "child_count": count, "more": more, **told}

    def _readable(self, asked: Fields, told: Fields, identities: Identities) -> PastNode:
        try:
            return self._reads.znode(asked["key"].encode(), identities, told["revision"])
        except RouteError as error:
            if error.code == "no_node":
                raise errors.not_there(asked["key"], told["revision"], told["consistency"]) from None
            raise named(error) from None

    async def range(self, asked: Fields, identities: Identities) -> Fields:
        """A page of a key and all below it, as of one revision, read in slices: others have their turn in between."""
        prefix, limit = asked["prefix"].encode(), asked["limit"]
        told = await self._read(asked)
        self._backend.require_role(prefix, identities)
        found: list[PastNode] = []
        children: dict[bytes, Sequence[bytes]] = {}
        page_bytes = 0
        resume_after: bytes | None = asked.get("after", "").encode()
        while resume_after is not None and len(found) <= limit and page_bytes < PAGE_BYTES:
            with named_errors():
                nodes, resume_after, unsorted = self._backend.history.range_slice(
                    prefix, told["revision"], resume_after, min(limit + 1 - len(found), SLICE_KEYS), children
                )
            readable = [past for past in nodes if may_read_version(self._reads.tree, past, identities)]
            page_bytes += sum(len(past.node) for past in readable)
            found += readable
            if unsorted is not None:
                children[unsorted] = await self._reads.sorted_children(unsorted, told["revision"])
            elif resume_after is not None:
                await self._reads.pause()
        page = found[: _page_length(found, limit)]
        items = [item_of(past.path, past.node, not asked["keys_only"]) for past in page]
        return {"items": items, "more": resume_after is not None or len(found) > len(page), **told}

    async def _read(self, asked: Fields) -> Fields:
        """Wait until what is asked for can be told: the revision and the consistency of the answer."""
        revision = asked.get("revision")
        if revision is None:
            if asked["consistency"] == LINEARIZABLE:
                await self._backend.fresh()
            return {"revision": self._backend.revision, "consistency": asked["consistency"]}
        with named_errors():
            await self._reads.past_revision(revision, PATIENCE_S)
        return {"revision": revision, "consistency": PAST}

    # ---- writes

    async def txn(self, asked: Fields, identities: Identities) -> Fields:
        """Compare, then do one list of ops or the other."""
        owner = 0
        if "session" in asked:
            owner = (await self._sessions.opened_by(asked["session"])).id
        request = TxnRequest(
            owner,
            tuple(map(_compare, asked["compare"])),
            tuple(map(_op, asked["then"])),
            tuple(map(_op, asked["else"])),
        )
        try:
            reply, revision = await self._backend.write(request, identities)
        except CancelledError:
            # It may be in the log. Who is told that nothing was done, since the member stops, would ask for it again.
            raise errors.outcome_unknown() from None
        results = [_result(result) for result in reply.results or ()]
        return {"succeeded": reply.holds, "results": results, "revision": revision, "consistency": LINEARIZABLE}

    async def delete(self, asked: Fields, identities: Identities) -> Fields:
        """Delete a key, and with `recursive` all keys below it."""
        if not asked["recursive"]:
            done = await self.txn({"compare": [], "then": [{"op": "delete", **asked}], "else": []}, identities)
            return {"deleted": 1, "more": False, "revision": done["revision"], "consistency": LINEARIZABLE}
        key, timeout_s = asked["key"].encode(), asked["timeout_ms"] / 1000
        deleted, more = await delete_subtree(self._backend, key, timeout_s, identities)
        return {"deleted": deleted, "more": more, **after_barrier(self._backend)}


def after_barrier(backend: Backend) -> Fields:
    """The revision and the consistency of an answer that comes after a write, or after the read barrier."""
    return {"revision": backend.revision, "consistency": LINEARIZABLE}


def _child(child: PastNode, keys_only: bool, may_read: bool) -> Fields:
    """As in ZooKeeper, READ on the parent shows the name. Everything else needs READ on the child."""
    return {
        "name": text_of(child.path.rpartition(b"/")[2]),
        "key": text_of(child.path),
        "child_count": parsed_stat(child.node).num_children if may_read else None,
        "item": item_of(child.path, child.node, not keys_only) if may_read else None,
    }


def _page_length(found: list[PastNode], limit: int) -> int:
    """How many of these a page has: at least one, if there is one."""
    page_bytes = 0
    for length, past in enumerate(found[:limit], 1):
        page_bytes += len(past.node)
        if page_bytes >= PAGE_BYTES:
            return length
    return min(len(found), limit)


def _compare(asked: Fields) -> Compare:
    target = _TARGETS[asked["target"]]
    value = bytes_of(asked) if target is Target.VALUE else None
    return Compare(asked["key"].encode(), target, _RELATIONS[asked["is"]], value, asked.get("number", 0))


def _op(asked: Fields) -> TxnOp:
    flags = CreateFlags.EPHEMERAL * asked.get("ephemeral", False)
    flags |= CreateFlags.PERSISTENT_SEQUENTIAL * asked.get("sequential", False)
    return TxnOp(
        _KINDS[asked["op"]],
        asked["key"].encode(),
        bytes_of(asked),
        acl_of(asked.get("acl")),
        flags,
        asked.get("version", -1),
        None,
        asked.get("parents", False),
    )


def _result(result: OpResult) -> Fields:
    path = result.path or b""
    return {"key": text_of(path), "item": None if result.node is None else item_of(path, result.node)}
