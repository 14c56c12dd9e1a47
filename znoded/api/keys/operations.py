"""The handlers for sessions and for the key operations get, range, list, txn and delete."""

from __future__ import annotations

from twisted.internet.defer import CancelledError

from znoded.api import errors
from znoded.api.allowance import ITEM_BYTES, Allowance
from znoded.api.backend import LINEARIZABLE, Backend, after_barrier
from znoded.api.errors import api_error_of, api_errors
from znoded.api.items import Fields, acl_of, bytes_of, item_of, session_id_of, text_of
from znoded.api.keys.subtree_delete import delete_subtree
from znoded.api.reads import ZnodeReader
from znoded.api.sessions import Sessions, secret_of, user_of
from znoded.api.waiting import WAIT_TIMEOUT_S
from znoded.common.feature_level import Level
from znoded.config.memory import buffer_bytes
from znoded.jute.ops import CreateFlags
from znoded.net.http.errors import RouteError
from znoded.tree.acl import Identities
from znoded.tree.cost import CommandCosts
from znoded.tree.history.history import PastNode
from znoded.tree.txn_records import Compare, Kind, OpResult, Parents, Relation, Target, TxnOp, TxnRequest
from znoded.tree.znode import owner_of, parsed_stat, stat_of

#: A separate scheduler queue, so that keep-alives do not wait for reads or lock waiters.
KEEP_ALIVE_LANE = "API keep-alives"
PAST = "past"
#: A page ends when its keys and values reach this size. It is scaled down on members with little memory.
PAGE_BYTES = 4 * 1024 * 1024

_EPHEMERAL, _SEQUENTIAL = int(CreateFlags.EPHEMERAL), int(CreateFlags.PERSISTENT_SEQUENTIAL)
_RELATIONS = {"=": Relation.EQUAL, "!=": Relation.NOT_EQUAL, "<": Relation.LESS, ">": Relation.GREATER}
_TARGETS = {target.name.lower(): target for target in Target}
_KINDS = {kind.name.lower(): kind for kind in Kind}


class Operations:
    """The handlers for keys and sessions. Each method is named after its operationId in openapi.json.

    A handler takes the validated request fields and the caller's identities, and returns the response fields.
    """

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._sessions = Sessions(backend)
        self._reads = backend.reads
        self._costs = CommandCosts(backend.tree)
        self._page_bytes = buffer_bytes(backend.state.config, PAGE_BYTES)

    # ---- sessions

    async def session_create(self, fields: Fields, identities: Identities) -> Fields:
        """Create a session, and return its secret, its id and the granted timeout."""
        session = await self._sessions.open(fields["timeout_ms"])
        self._backend.sessions.opened(session.id, user_of(fields, identities))
        granted = {"id": session_id_of(session.id), "timeout_ms": session.timeout_ms}
        return {"session": secret_of(session), **granted, **after_barrier(self._backend)}

    async def session_keepalive(self, fields: Fields, identities: Identities) -> Fields:
        """Renew a session. Respond only once the leader has the renewal, so that success guarantees a full timeout."""
        session = await self._sessions.authenticate(fields["session"], user_of(fields, identities))
        await self._backend.require_session(session.id, KEEP_ALIVE_LANE)
        granted = {"id": session_id_of(session.id), "timeout_ms": session.timeout_ms}
        return {**granted, **self._missing(fields, {session.id}), **after_barrier(self._backend)}

    async def session_keepalives(self, fields: Fields, identities: Identities) -> Fields:
        """Renew several sessions, and report which of them the leader has confirmed as alive."""
        confirmed = await self._sessions.keep_alive(fields["sessions"], user_of(fields, identities), KEEP_ALIVE_LANE)
        alive = [session_id is not None for session_id in confirmed]
        return {"alive": alive, **self._missing(fields, set(filter(None, confirmed))), **after_barrier(self._backend)}

    def _missing(self, fields: Fields, session_ids: set[int]) -> Fields:
        """List as `missing` the request's `keys` that these sessions do not own, without revealing if they exist."""
        if "keys" not in fields:
            return {}
        nodes = {key: self._backend.tree.nodes.get(key.encode()) for key in fields["keys"]}
        return {"missing": [key for key, node in nodes.items() if node is None or owner_of(node) not in session_ids]}

    async def session_close(self, fields: Fields, identities: Identities) -> Fields:
        user = user_of(fields, identities)
        await self._sessions.close(await self._sessions.authenticate(fields["session"], user), user)
        return {"closed": True, **after_barrier(self._backend)}

    # ---- reads

    async def get(self, fields: Fields, identities: Identities, allowance: Allowance) -> Fields:
        """Read one key, at the current or a past revision."""
        read_at = await self._choose_revision(fields, allowance)
        past = await _read_znode(ZnodeReader(self._reads, identities, read_at["revision"]), fields, read_at)
        allowance.spend(len(past.node))
        return {"item": item_of(past.path, past.node), **read_at}

    async def list(self, fields: Fields, identities: Identities, allowance: Allowance) -> Fields:
        """Read one page of a key's children, at the current or a past revision."""
        read_at = await self._choose_revision(fields, allowance)
        reader = ZnodeReader(self._reads, identities, read_at["revision"])
        count = parsed_stat((await _read_znode(reader, fields, read_at)).node).num_children
        page, more = _Page(fields, self._page_bytes, allowance), False
        with api_errors():
            async for batch in reader.children(fields["key"].encode(), fields.get("after", "").encode()):
                if more := not all(map(page.take, batch, await reader.readable(batch))):
                    break
        children = [_child(path, node, fields["keys_only"]) for path, node in page.nodes.items()]
        return {"children": children, "child_count": count, "more": more, **read_at}

    async def range(self, fields: Fields, identities: Identities, allowance: Allowance) -> Fields:
        """Read one page of the keys of a subtree that the caller may find and read, at a single revision."""
        prefix, after = fields["prefix"].encode(), fields.get("after", "").encode()
        read_at = await self._choose_revision(fields, allowance)
        reader = ZnodeReader(self._reads, identities, read_at["revision"])
        page, more = _Page(fields, self._page_bytes, allowance), False
        with api_errors():
            reader.require_role(prefix)
            async for batch in reader.subtree(prefix, after, fields["limit"] + 1):
                if more := not all(page.take(found) for found, is_readable in batch if is_readable):
                    break
        items = [item_of(path, node, not fields["keys_only"]) for path, node in page.nodes.items()]
        return {"items": items, "more": more, **read_at}

    async def _choose_revision(self, fields: Fields, allowance: Allowance) -> Fields:
        """Wait until this member has applied all that a read must see. Return its `revision` and `consistency`."""
        revision = fields.get("revision")
        if revision is None:
            if fields["consistency"] == LINEARIZABLE and allowance.is_first_run:
                await self._backend.read_barrier()
            return {"revision": self._backend.revision, "consistency": fields["consistency"]}
        with api_errors():
            await self._reads.past_revision(revision, WAIT_TIMEOUT_S)
        if revision < self._backend.revision:
            allowance.search_history()
        return {"revision": revision, "consistency": PAST}

    # ---- writes

    async def txn(self, fields: Fields, identities: Identities, allowance: Allowance) -> Fields:
        """Run a transaction: apply its `then` ops if all its comparisons hold, and its `else` ops otherwise."""
        level = self._backend.tree.level
        if level < Level.LINEAGE and any(
            op["op"] == "put" and op["ephemeral"] for op in fields["then"] + fields["else"]
        ):
            needed = f"put with ephemeral needs feature level {Level.LINEAGE:d}, and the cluster is at {level:d}"
            raise errors.bad_request(f"{needed}; finish the upgrade, or use create", "ephemeral")
        owner = 0
        if "session" in fields:
            owner = (await self._sessions.authenticate(fields["session"], user_of(fields, identities))).id
        request = TxnRequest(
            owner,
            tuple(map(_compare, fields["compare"])),
            tuple(map(_op, fields["then"])),
            tuple(map(_op, fields["else"])),
        )
        allowance.spend(self._costs.of_txn(request))
        try:
            reply, revision = await self._backend.write(request, identities)
        except CancelledError:
            # The write may be in the log. `stopping` would mean that nothing was done, and invite a retry.
            raise errors.outcome_unknown() from None
        results = [_result(result) for result in reply.results or ()]
        return {"succeeded": reply.holds, "results": results, "revision": revision, "consistency": LINEARIZABLE}

    async def delete(self, fields: Fields, identities: Identities, allowance: Allowance) -> Fields:
        """Delete a key and, if the request says `recursive`, all keys below it. Respond with the number deleted."""
        if not fields["recursive"]:
            done = await self.txn(
                {"compare": [], "then": [{"op": "delete", **fields}], "else": []}, identities, allowance
            )
            return {"deleted": 1, "more": False, "revision": done["revision"], "consistency": LINEARIZABLE}
        key, timeout_s = fields["key"].encode(), fields["timeout_ms"] / 1000
        deleted, more = await delete_subtree(self._backend, key, timeout_s, identities)
        return {"deleted": deleted, "more": more, **after_barrier(self._backend)}


async def _read_znode(reader: ZnodeReader, fields: Fields, read_at: Fields) -> PastNode:
    try:
        return await reader.znode(fields["key"].encode())
    except RouteError as error:
        if error.code == "no_node":
            raise errors.no_such_key_at(fields["key"], read_at["revision"], read_at["consistency"]) from None
        raise api_error_of(error) from None


class _Page:
    """Collects one page of a listing. `nodes` maps each key to its znode, only its Stat, or b"" if unreadable."""

    def __init__(self, fields: Fields, limit_bytes: int, allowance: Allowance) -> None:
        self.nodes: dict[bytes, bytes] = {}
        self._fields = fields
        self._left_bytes = limit_bytes
        self._allowance = allowance

    def take(self, found: PastNode, may_read: bool = True) -> bool:
        """Add a znode if the page has room, and return whether it had. Raises LargeCall if over the byte budget."""
        if len(self.nodes) == self._fields["limit"] or self._left_bytes <= 0:
            return False
        shown = stat_of(found.node) if self._fields["keys_only"] else found.node
        node = self.nodes[found.path] = shown if may_read else b""
        self._left_bytes -= len(found.path) + len(node)
        self._allowance.spend(ITEM_BYTES + len(found.path) + len(node))
        return True


def _child(path: bytes, node: bytes, keys_only: bool) -> Fields:
    """Return the JSON entry of one child in a listing. `node` is empty if the caller may not read the child.

    As in ZooKeeper, READ on the parent shows the name. Everything else needs READ on the child.
    """
    return {
        "name": text_of(path.rpartition(b"/")[2]),
        "key": text_of(path),
        "child_count": parsed_stat(node).num_children if node else None,
        "item": item_of(path, node, not keys_only) if node else None,
    }


def _compare(fields: Fields) -> Compare:
    target = _TARGETS[fields["target"]]
    value = bytes_of(fields) if target is Target.VALUE else None
    return Compare(fields["key"].encode(), target, _RELATIONS[fields["is"]], value, fields.get("number", 0))


def _op(fields: Fields) -> TxnOp:
    flags = _EPHEMERAL * fields.get("ephemeral", False) | _SEQUENTIAL * fields.get("sequential", False)
    parents = Parents.CONTAINER if fields.get("parent_container") else Parents.PERSISTENT
    return TxnOp(
        _KINDS[fields["op"]],
        fields["key"].encode(),
        bytes_of(fields),
        acl_of(fields.get("acl")),
        flags,
        fields.get("version", -1),
        None,
        parents if fields.get("parents") else Parents.NONE,
    )


def _result(result: OpResult) -> Fields:
    path = result.path or b""
    return {"key": text_of(path), "item": None if result.node is None else item_of(path, result.node)}
