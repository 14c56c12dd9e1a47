"""POST /tenant-move/..: one cell's part in `znoded tenant move`, for operators only. Any member takes the requests.

The command decides the order of the steps. Each body is a JSON object with the tenant's `name`; `tree.moves.commands`
has the other fields of a step.
"""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Callable
from functools import partial
from http import HTTPStatus
from typing import Any

from twisted.internet.defer import DeferredLock, TimeoutError
from twisted.internet.task import deferLater

from znoded.access.operator import OperatorAccess
from znoded.admin.json_routes import Answer, Handler, JsonRoutes, RouteError, bad_request, catch_up
from znoded.jute.errors import ErrorCode
from znoded.jute.primitives import encode_strings
from znoded.net.wall_clock import wall_ms
from znoded.server.front_end import FrontEnd
from znoded.tree.moves import commands
from znoded.tree.moves.commands import NUMBER_MOST, Step, end_sessions, occupied_path, why_no_moves
from znoded.tree.moves.copy import Manifest, holders, purge_batch
from znoded.tree.moves.state import Phase
from znoded.tree.paths import check_name

STEPS = {
    "freeze": commands.FREEZE,
    "thaw": commands.THAW,
    "release": commands.RELEASE,
    "receive": commands.RECEIVE,
    "load": commands.LOAD,
    "activate": commands.ACTIVATE,
    "purge": commands.PURGE,
    "forget": commands.FORGET,
}
COMMIT_TIMEOUT_S = 10.0
#: What a survey may take before everybody else has their turn.
TURN_S = 0.005
TEXT_CHARACTERS_MOST = 1024


class TenantMoveRoutes(JsonRoutes):
    """`cell_id()` tells this cell from all others, also from one that was restored from its backup."""

    def __init__(self, member: FrontEnd, reactor: Any, access: OperatorAccess, cell_id: Callable[[], str]) -> None:
        handlers: dict[str, Handler] = {name: partial(self._step, op) for name, op in STEPS.items()}
        handlers |= {"status": self._status, "survey": self._survey, "piece": self._piece, "drain": self._drain}
        super().__init__({("POST", name): handler for name, handler in handlers.items()}, access)
        self._member = member
        self._tree = member.tree
        self._reactor = reactor
        self._cell_id = cell_id
        #: Both by the tenant's name and the move, for as long as its data cannot change.
        self._manifests: dict[tuple[bytes, int], Manifest] = {}
        self._holders: dict[tuple[bytes, int], list[int]] = {}
        self._surveying = DeferredLock()

    async def _asked(self, request: Any) -> Step:
        step = _step_in(request.content.read())
        await catch_up(self._member, self._reactor)
        self._manifests = {key: kept for key, kept in self._manifests.items() if self._is_fixed(*key)}
        self._holders = {key: kept for key, kept in self._holders.items() if self._is_fixed(*key)}
        return step

    def _is_fixed(self, name: bytes, move_id: int) -> bool:
        """Whether this cell has the whole copy of a move."""
        placement = self._tree.moves.of(name)
        is_loaded = placement.phase is Phase.INCOMING and placement.loaded == placement.total
        return placement.move_id == move_id and (is_loaded or placement.phase in (Phase.FROZEN, Phase.RELEASED))

    async def _status(self, request: Any) -> Answer:
        tree, name = self._tree, (await self._asked(request)).name
        placement, occupied = tree.moves.of(name), occupied_path(tree, name)
        return {
            "cell": self._cell_id(),
            "obstacle": why_no_moves(tree),
            "placement": placement._asdict(),
            "has_policy": tree.tenants is not None and name in tree.tenants.by_name,
            "occupied": (occupied or b"").decode(),
            "zxid": tree.zxid,
            "lead": tree.jumps.lead,
            "room_bytes": tree.keyspace_limit_bytes - tree.keyspace_bytes,
            "is_restored": tree.jumps.precedes_loss(placement.start_zxid),
        }

    async def _survey(self, request: Any) -> Answer:
        """Without `move_id`, an estimate."""
        step = await self._asked(request)
        manifest = await (self._manifest(step) if step.move_id else self._surveyed(step.name))
        largest_bytes, largest_path = manifest.largest
        return {
            "znodes": len(manifest.paths),
            "bytes": manifest.keyspace_bytes,
            "largest_bytes": largest_bytes,
            "largest_path": largest_path.decode()[:TEXT_CHARACTERS_MOST],
            "checksum": manifest.checksum,
        }

    async def _piece(self, request: Any) -> Answer:
        step = await self._asked(request)
        payload, count = (await self._manifest(step)).piece(step.number)
        return {"payload": base64.b64encode(payload).decode(), "znodes": count}

    async def _manifest(self, step: Step) -> Manifest:
        key = step.name, step.move_id
        async with self._surveying:
            if key not in self._manifests and self._is_fixed(*key):
                surveyed = await self._surveyed(step.name)
                self._manifests[key] = surveyed
            manifest = self._manifests.get(key)
        if manifest is None or not self._is_fixed(*key):
            raise _conflict("this cluster has no whole copy of the tenant for that move")
        return manifest

    async def _surveyed(self, name: bytes) -> Manifest:
        manifest = Manifest(self._tree, name)
        end_s = time.monotonic() + TURN_S
        for _ in manifest.survey():
            if time.monotonic() > end_s:
                await deferLater(self._reactor, 0)
                end_s = time.monotonic() + TURN_S
        return manifest

    async def _drain(self, request: Any) -> Answer:
        """Make the sessions with ephemerals in a released tenant time out, and tell what is still left."""
        step, tree = await self._asked(request), self._tree
        key = step.name, step.move_id
        if not self._is_fixed(*key) or tree.moves.of(step.name).phase is not Phase.RELEASED:
            raise _conflict("the tenant is not released for that move")
        session_ids, delayed = holders(tree, step.name, self._holders.get(key, tree.sessions))
        self._holders[key] = session_ids
        new = [session_id for session_id in session_ids if session_id not in tree.moves.ending]
        if new and not self._member.backend.propose(end_sessions(wall_ms(), new)):
            raise _not_writable()
        timeout_ms = max((tree.sessions[session_id].timeout_ms for session_id in session_ids), default=0)
        return {"sessions": len(session_ids), "timeout_ms": timeout_ms, "delayed_locks": delayed}

    async def _step(self, op: int, request: Any) -> Answer:
        step, tree = await self._asked(request), self._tree
        if why := why_no_moves(tree):  # an older member must never get the command
            raise _conflict(why)
        if op == commands.PURGE:
            step = step._replace(payload=encode_strings(purge_batch(tree, step.name)))
        applied = self._member.delivery.moves.submit(op, step)
        if applied is None:
            raise _not_writable()
        try:
            error = await applied.addTimeout(COMMIT_TIMEOUT_S, self._reactor)
        except TimeoutError:
            message = "the step was not committed in time; it is safe to repeat"
            raise RouteError(HTTPStatus.GATEWAY_TIMEOUT, "outcome_unknown", message) from None
        if error == ErrorCode.QUOTA_EXCEEDED:
            raise _conflict("the copy does not fit within limits.keyspace_bytes")
        if error == ErrorCode.NODE_EXISTS:
            raise _conflict(f"it already has {(occupied_path(tree, step.name) or b'the path').decode()}")
        if error:
            is_stale = error == ErrorCode.BAD_VERSION
            raise _conflict("the step does not fit the tenant's state" if is_stale else "the step has invalid data")
        return {"placement": tree.moves.of(step.name)._asdict()}


def _step_in(body: bytes) -> Step:
    try:
        fields = json.loads(body)
        name, payload = fields["name"].encode(), base64.b64decode(fields.get("payload", ""), validate=True)
        numbers = [fields.get(key, 0) for key in ("move_id", "generation", "number", "zxid", "lead")]
        cell, url = (fields.get(key, "")[:TEXT_CHARACTERS_MOST].encode().decode() for key in ("peer_cell", "peer_url"))
    except (ValueError, RecursionError, KeyError, TypeError, AttributeError):
        raise bad_request("the body must be a JSON object with the tenant's name; use znoded tenant move") from None
    if name == b"zookeeper" or not check_name(name):
        raise bad_request("name must be that of a top-level znode other than zookeeper")
    if any(type(number) is not int or not 0 <= number <= NUMBER_MOST for number in numbers):
        raise bad_request("move_id, generation, number, zxid and lead must be whole numbers from 0 to 2^62")
    move_id, generation, number, zxid, lead = numbers
    return Step(name, move_id, generation, number, zxid, lead, cell, url, payload)


def _conflict(message: str) -> RouteError:
    return RouteError(HTTPStatus.CONFLICT, "conflict", message)


def _not_writable() -> RouteError:
    return RouteError(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", "writes are refused: the disk is full")
