"""The operator-only POST /tenant-move/* routes, which `znoded tenant move` calls on any member of each cluster.

The caller decides the order of the steps. Each body is a JSON object with the tenant's `name` and the other fields of a
`tree.moves.commands.Step`.
"""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Callable

from twisted.internet.defer import TimeoutError

from znoded.admin.listener.route import Call
from znoded.admin.responses.moves import DrainState, MoveState, MoveStatus, TenantPiece, TenantSurvey
from znoded.api.reads import Reads
from znoded.jute.errors import ErrorCode
from znoded.jute.primitives import encode_strings
from znoded.net.http.errors import bad_request, conflict, disk_full, outcome_unknown
from znoded.net.reactor.interface import wall_ms
from znoded.tenants.moves import TenantMoves
from znoded.tree.commands import Command
from znoded.tree.moves.commands import MAX_NUMBER, Step, end_sessions, occupied_path, why_no_moves
from znoded.tree.moves.copy import Manifest, holders, purge_batch
from znoded.tree.moves.state import Phase
from znoded.tree.paths import check_name

STEPS = {
    "freeze": Command.MOVE_FREEZE,
    "thaw": Command.MOVE_THAW,
    "release": Command.MOVE_RELEASE,
    "receive": Command.MOVE_RECEIVE,
    "load": Command.MOVE_LOAD,
    "activate": Command.MOVE_ACTIVATE,
    "purge": Command.MOVE_PURGE,
    "forget": Command.MOVE_FORGET,
}
COMMIT_TIMEOUT_S = 10.0
#: How long a scan of a tenant may run before it yields to the reactor.
TIME_SLICE_S = 0.005
MAX_TEXT_CHARACTERS = 1024


class Moves:
    """Handles the HTTP routes by which the CLI moves a tenant between clusters. `cell_id()` is this cluster's id."""

    def __init__(
        self, reads: Reads, moves: TenantMoves, propose: Callable[[list[bytes]], bool], cell_id: Callable[[], str]
    ) -> None:
        self._reads = reads
        self._tree = reads.tree
        self._moves = moves
        self._propose = propose
        self._cell_id = cell_id
        #: Two caches keyed by (tenant name, move id), valid while the tenant's data cannot change.
        self._manifests: dict[tuple[bytes, int], Manifest] = {}
        self._holders: dict[tuple[bytes, int], list[int]] = {}

    async def _read_step(self, call: Call) -> Step:
        step = _parse_step(call.body)
        await self._reads.barrier()
        self._manifests = {key: kept for key, kept in self._manifests.items() if self._has_copy(*key)}
        self._holders = {key: kept for key, kept in self._holders.items() if self._has_copy(*key)}
        return step

    def _has_copy(self, name: bytes, move_id: int) -> bool:
        """Return whether this cluster holds the tenant's complete, unchanging data for the move `move_id`."""
        placement = self._tree.moves.of(name)
        is_loaded = placement.phase is Phase.INCOMING and placement.loaded == placement.total
        return placement.move_id == move_id and (is_loaded or placement.phase in (Phase.FROZEN, Phase.RELEASED))

    async def status(self, call: Call) -> MoveStatus:
        """Return how far a tenant's move between clusters has got, and this cluster's id, zxid and free space."""
        tree, name = self._tree, (await self._read_step(call)).name
        placement, occupied = tree.moves.of(name), occupied_path(tree, name)
        return {
            "cell": self._cell_id(),
            "obstacle": why_no_moves(tree),
            "placement": placement._asdict(),
            "has_policy": tree.tenants is not None and name in tree.tenants.by_name,
            "occupied": (occupied or b"").decode(),
            "zxid": tree.zxid,
            "lead": tree.jumps.lead,
            "room_bytes": min(tree.keyspace_limit_bytes, tree.memory_limit_bytes - tree.overhead_bytes)
            - tree.keyspace_bytes,
            "is_restored": tree.jumps.precedes_loss(placement.start_zxid),
        }

    async def survey(self, call: Call) -> TenantSurvey:
        """Return a tenant's znode count, size, largest znode and checksum.

        They are exact for the move `move_id`, which has stopped writes to the tenant. Without one they are estimates.
        """
        step = await self._read_step(call)
        manifest = await (self._manifest(step) if step.move_id else self._build_manifest(step.name))
        largest_bytes, largest_path = manifest.largest
        return {
            "znodes": len(manifest.paths),
            "bytes": manifest.keyspace_bytes,
            "largest_bytes": largest_bytes,
            "largest_path": largest_path.decode()[:MAX_TEXT_CHARACTERS],
            "checksum": manifest.checksum,
        }

    async def piece(self, call: Call) -> TenantPiece:
        """Return the next batch of a moving tenant's znodes in base64, parents first, skipping the first `number`."""
        step = await self._read_step(call)
        payload, count = (await self._manifest(step)).piece(step.number)
        return {"payload": base64.b64encode(payload).decode(), "znodes": count}

    async def _manifest(self, step: Step) -> Manifest:
        key = step.name, step.move_id
        async with self._reads.turns.take("manifest"):
            if key not in self._manifests and self._has_copy(*key):
                surveyed = await self._build_manifest(step.name)
                self._manifests[key] = surveyed
            manifest = self._manifests.get(key)
        if manifest is None or not self._has_copy(*key):
            raise conflict("this cluster has no whole copy of the tenant for that move")
        return manifest

    async def _build_manifest(self, name: bytes) -> Manifest:
        manifest = Manifest(self._tree, name)
        end_s = time.monotonic() + TIME_SLICE_S
        for _ in manifest.survey():
            if time.monotonic() > end_s:
                await self._reads.pause()
                end_s = time.monotonic() + TIME_SLICE_S
        return manifest

    async def drain(self, call: Call) -> DrainState:
        """Start expiring the sessions with ephemerals in a tenant that left this cluster; report how many remain."""
        step, tree = await self._read_step(call), self._tree
        key = step.name, step.move_id
        if not self._has_copy(*key) or tree.moves.of(step.name).phase is not Phase.RELEASED:
            raise conflict("the tenant is not released for that move")
        session_ids, delayed = holders(tree, step.name, self._holders.get(key, tree.sessions))
        self._holders[key] = session_ids
        new = [session_id for session_id in session_ids if session_id not in tree.moves.ending]
        if new and not self._propose(end_sessions(wall_ms(), new)):
            raise disk_full()
        timeout_ms = max((tree.sessions[session_id].timeout_ms for session_id in session_ids), default=0)
        return {"sessions": len(session_ids), "timeout_ms": timeout_ms, "delayed_locks": delayed}

    async def step(self, call: Call) -> MoveState:
        """Commit one command of a tenant's move between clusters, such as "freeze", and return the move's state."""
        op = STEPS[call.name]
        step, tree = await self._read_step(call), self._tree
        if why := why_no_moves(tree):  # an older member must never get the command
            raise conflict(why)
        if op == Command.MOVE_PURGE:
            step = step._replace(payload=encode_strings(purge_batch(tree, step.name)))
        applied = self._moves.submit(op, step)
        if applied is None:
            raise disk_full()
        try:
            error = await applied.addTimeout(COMMIT_TIMEOUT_S, self._reads.clock)
        except TimeoutError:
            message = "the step was not committed in time; it is safe to repeat"
            raise outcome_unknown(message) from None
        if error == ErrorCode.QUOTA_EXCEEDED:
            raise conflict("the copy does not fit within limits.keyspace_bytes or the memory")
        if error == ErrorCode.NODE_EXISTS:
            raise conflict(f"it already has {(occupied_path(tree, step.name) or b'the path').decode()}")
        if error:
            is_stale = error == ErrorCode.BAD_VERSION
            raise conflict("the step does not fit the tenant's state" if is_stale else "the step has invalid data")
        return {"placement": tree.moves.of(step.name)._asdict()}


def _parse_step(body: bytes) -> Step:
    try:
        fields = json.loads(body)
        name, payload = fields["name"].encode(), base64.b64decode(fields.get("payload", ""), validate=True)
        numbers = [fields.get(key, 0) for key in ("move_id", "generation", "number", "zxid", "lead")]
        cell, url = (fields.get(key, "")[:MAX_TEXT_CHARACTERS].encode().decode() for key in ("peer_cell", "peer_url"))
    except (ValueError, RecursionError, KeyError, TypeError, AttributeError):
        raise bad_request("the body must be a JSON object with the tenant's name; use znoded tenant move") from None
    if name == b"zookeeper" or not check_name(name):
        raise bad_request("name must be that of a top-level znode other than zookeeper")
    if any(type(number) is not int or not 0 <= number <= MAX_NUMBER for number in numbers):
        raise bad_request("move_id, generation, number, zxid and lead must be whole numbers from 0 to 2^62")
    move_id, generation, number, zxid, lead = numbers
    return Step(name, move_id, generation, number, zxid, lead, cell, url, payload)
