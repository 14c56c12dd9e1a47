"""Encodes and applies the log commands that move a tenant to another cluster. They need feature level 3.

Each command names the move's id and the expected version (generation) of the tenant's record, so a duplicate or stale
command changes nothing. The module `state` describes the phases of a move.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import Reader, encode_buffer
from znoded.tree import keyspace, memory
from znoded.tree.commands import Command, encode_command
from znoded.tree.moves import znodes
from znoded.tree.moves.copy import Item
from znoded.tree.moves.state import NOTICES, Phase, Placement, decode_sessions, encode_sessions, roots_of, tenant_of
from znoded.tree.paths import check_name, parent_of
from znoded.tree.tenants.state import Tenants
from znoded.tree.znode import STAT_BYTES, last_zxid_of, owner_of, parsed_stat

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


#: The maximum number of sessions in one END_SESSIONS command.
MAX_SESSIONS = 2_000
#: The maximum of a step's numeric fields, low enough that zxids and generations can keep growing.
MAX_NUMBER = 1 << 62

_US_PER_MS = 1000
_NUMBERS = struct.Struct(">5Q")


class Step(NamedTuple):
    """The arguments of a log command that advances the move of tenant `name` from one cluster to another.

    `Command` documents the fields of each MOVE_* op. `zxid` and `lead` keep the tenant's zxids growing across the move:
    they are the peer cluster's zxid, and how far its zxids may be ahead of the wall clock in microseconds. The target
    gets both in MOVE_RECEIVE and MOVE_ACTIVATE, and the source gets `lead` in MOVE_FREEZE.
    """

    name: bytes
    move_id: int
    generation: int
    number: int = 0
    zxid: int = 0
    lead: int = 0
    peer_cell: str = ""
    peer_url: str = ""
    payload: bytes = b""

    def encode(self) -> bytes:
        buffers = self.name, self.peer_cell.encode(), self.peer_url.encode(), self.payload
        return _NUMBERS.pack(*self[1:6]) + b"".join(map(encode_buffer, buffers))

    @classmethod
    def decode(cls, record: bytes) -> Step:
        """Decode a tenant move's command. Raises JuteError, or Refused for a bad tenant name or too large a number."""
        reader = Reader(record)
        move_id, generation, number, zxid, lead = numbers = reader.unpack(_NUMBERS)
        name, cell, url, payload = (reader.buffer() or b"" for _ in range(4))
        if max(numbers) > MAX_NUMBER or name == b"zookeeper" or not check_name(name):
            raise Refused(ErrorCode.BAD_ARGUMENTS)
        return cls(name, move_id, generation, number, zxid, lead, _text(cell), _text(url), payload)


def step_command(time_ms: int, token: int, op: int, step: Step) -> bytes:
    """Encode a step of a tenant move as a log command. `token` lets the proposer recognize it when it is applied."""
    return encode_command(time_ms, 0, token, 0, op, b"", step.encode())


def end_sessions(time_ms: int, session_ids: list[int]) -> list[bytes]:
    """Build the log commands that bar these sessions from reconnecting, so that they expire. Each takes a batch."""
    batches = (session_ids[start : start + MAX_SESSIONS] for start in range(0, len(session_ids), MAX_SESSIONS))
    return [encode_command(time_ms, 0, 0, 0, Command.END_SESSIONS, b"", encode_sessions(batch)) for batch in batches]


def why_no_moves(tree: Tree) -> str:
    """Return why this cluster cannot take part in a tenant move, or "" if it can."""
    if tree.level < Level.TENANT_MOVES:
        return (
            f"it is at feature level {tree.level:d}, and a move needs level {Level.TENANT_MOVES:d}; "
            "remove the hold on the level, and start every member"
        )
    if tree.migration is not None:
        return "it is in a live migration; finish that first"
    if NOTICES in tree.nodes and (not tree.moves.by_name or owner_of(tree.nodes[NOTICES])):
        return f"it has a znode {NOTICES.decode()}, which moves need for themselves; delete it"
    return ""


def occupied_path(tree: Tree, name: bytes) -> bytes | None:
    """Return the path of an existing znode that prevents this cluster from receiving tenant `name`, or None."""
    for root in reversed(roots_of(name)):
        if root in tree.nodes:
            return root
        parent = parent_of(root)
        if parent in tree.nodes and owner_of(tree.nodes[parent]):
            return parent
    return None


def _text(encoded: bytes) -> str:
    return encoded.decode(errors="replace")


def _require(holds: bool) -> None:
    if not holds:
        raise Refused(ErrorCode.BAD_VERSION)


def _current(tree: Tree, step: Step, *phases: Phase) -> Placement:
    """Return the state of the tenant move that `step` names. Raises Refused if outdated or not in one of `phases`."""
    placement = tree.moves.of(step.name)
    _require(placement.phase in phases and (placement.move_id, placement.generation) == (step.move_id, step.generation))
    return placement


def _enter(tree: Tree, step: Step, phase: Phase, **fields: Any) -> None:
    placement = tree.moves.of(step.name)._replace(phase=phase, zxid=tree.zxid, **fields)
    tree.moves.put(step.name, placement)
    tree.tenants = tree.tenants or Tenants(tree, tree.zxid)
    tree.tenants.changed_zxid = tree.zxid
    znodes.post_notice(tree, step.name, placement)


def _begin(tree: Tree, step: Step, phase: Phase, **fields: Any) -> None:
    move = {"move_id": step.move_id, "peer_cell": step.peer_cell, "peer_url": step.peer_url}
    _enter(tree, step, phase, is_aborted=False, checksum="", loaded=0, start_zxid=tree.zxid, **move, **fields)


def _raise_zxid(tree: Tree, step: Step) -> None:
    """Raise this cluster's zxid above that of the cluster that a tenant comes from, so the tenant's zxids only grow.

    Also adopt the source's `Jumps.lead` if it is higher. A restore restarts zxids at the wall clock time plus that
    offset, so they stay above the source's even after a restore. No write is lost, so no `Gap` is recorded.
    """
    tree.move_zxid(max(tree.zxid, step.zxid + 1))
    tree.jumps = tree.jumps._replace(lead=max(tree.jumps.lead, step.lead))


def _freeze(tree: Tree, step: Step) -> None:
    placement = tree.moves.of(step.name)
    _require(placement.phase is Phase.SETTLED and placement.generation == step.generation < step.number)
    _require(tree.tenants is not None and step.name in tree.tenants.by_name)
    _begin(tree, step, Phase.FROZEN, generation=step.number, total=0, was_away=False)
    if tree.level >= Level.SAFETY:
        tree.jumps = tree.jumps._replace(lead=max(tree.jumps.lead, step.lead))


def _thaw(tree: Tree, step: Step) -> None:
    """Abort a tenant's move at the source cluster, and make the tenant writable there again.

    If the tenant was already handed over, this is safe only if the target's copy is known to be gone. The target may
    have issued zxids as fencing tokens by then, so this cluster skips ahead to a higher zxid, derived from the wall
    clock (see `jumps`). It also does so if it was restored during the move, since it may have forgotten a handover.
    """
    placement = _current(tree, step, Phase.FROZEN, Phase.RELEASED)
    may_have_left = placement.phase is Phase.RELEASED or tree.jumps.precedes_loss(placement.start_zxid)
    if may_have_left and tree.level >= Level.SAFETY:
        tree.move_zxid(max(tree.zxid, min(tree.time_ms * _US_PER_MS + tree.jumps.lead, MAX_NUMBER)))
    generation = placement.generation + (2 if placement.phase is Phase.FROZEN else 1)
    _enter(tree, step, Phase.SETTLED, generation=generation, is_aborted=True)


def _release(tree: Tree, step: Step) -> None:
    generation = _current(tree, step, Phase.FROZEN).generation + 1
    zxids = {"left_zxid": tree.zxid, "history_zxid": tree.zxid}
    _enter(tree, step, Phase.RELEASED, generation=generation, checksum=_text(step.payload), **zxids)


def _receive(tree: Tree, step: Step) -> None:
    placement = tree.moves.of(step.name)
    _require(not placement.is_unfinished and step.generation > placement.generation)
    if occupied_path(tree, step.name) is not None:
        raise Refused(ErrorCode.NODE_EXISTS)
    _raise_zxid(tree, step)
    was_away = placement.phase is Phase.AWAY
    _begin(tree, step, Phase.INCOMING, generation=step.generation, total=step.number, was_away=was_away)


def _load(tree: Tree, step: Step) -> None:
    placement = _current(tree, step, Phase.INCOMING)
    _require(step.number == placement.loaded)
    roots, reader = roots_of(step.name), Reader(step.payload)
    items: dict[bytes, Item] = {}
    while reader.remaining:
        tree.pulse()
        item = Item.decode(reader)
        path, parent = item.path, parent_of(item.path)
        is_placed = path in roots or (tenant_of(path) == step.name and (parent in items or parent in tree.nodes))
        if not is_placed or path in items or path in tree.nodes or last_zxid_of(item.node) >= placement.start_zxid:
            raise Refused(ErrorCode.BAD_ARGUMENTS)
        if path in roots and parent in tree.nodes and owner_of(tree.nodes[parent]):
            raise Refused(ErrorCode.NO_CHILDREN_FOR_EPHEMERALS)
        items[path] = item
    if placement.loaded + len(items) > placement.total:
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    overhead_bytes = sum(
        memory.ZNODE_BYTES + len(path) + memory.acl_overhead(tree, path, items[path].acl) for path in items
    )
    keyspace.check(tree, sum(item.keyspace_bytes for item in items.values()), overhead_bytes)
    for path, item in items.items():
        tree.pulse()
        if path == roots[0]:
            stat = parsed_stat(item.node)._replace(mzxid=tree.zxid)
            item = item._replace(node=item.node[:-STAT_BYTES] + stat.encode())
        (znodes.load_root if path in roots else znodes.load)(tree, item)
    tree.moves.put(step.name, placement._replace(loaded=placement.loaded + len(items)))


def _activate(tree: Tree, step: Step) -> None:
    placement = _current(tree, step, Phase.INCOMING)
    _require(placement.loaded == placement.total)
    _raise_zxid(tree, step)
    _enter(tree, step, Phase.SETTLED, history_zxid=tree.zxid)


def _purge(tree: Tree, step: Step) -> None:
    """Delete a batch of znodes of a tenant that has moved away, or whose arrival was aborted.

    If none are left, end the move. That takes a separate command, so that watchers never see the last deletions.
    """
    placement = _current(tree, step, Phase.RELEASED, Phase.PURGING, Phase.INCOMING, Phase.DISCARDING)
    paths = [path for path in Reader(step.payload).strings() or () if tenant_of(path) == step.name]
    if any(root in tree.nodes for root in roots_of(step.name)):
        znodes.purge(tree, step.name, paths)
        if placement.phase is Phase.RELEASED:
            _enter(tree, step, Phase.PURGING)
        elif placement.phase is Phase.INCOMING:
            _enter(tree, step, Phase.DISCARDING, is_aborted=True)
    elif placement.has_left:
        _enter(tree, step, Phase.AWAY)
    else:
        _enter(tree, step, Phase.AWAY if placement.was_away else Phase.SETTLED, is_aborted=True, history_zxid=tree.zxid)


def _forget(tree: Tree, step: Step) -> None:
    _current(tree, step, Phase.AWAY)
    _enter(tree, step, Phase.SETTLED, history_zxid=tree.zxid)


def _apply(act: Callable[[Tree, Step], None], tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    _require(not why_no_moves(tree))
    act(tree, Step.decode(record))


def _end_sessions(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    _require(not why_no_moves(tree))
    tree.moves.ending.update(filter(tree.sessions.__contains__, decode_sessions(record)))


INTERNAL_OPS: dict[int, Callable[[Tree, int, int, bytes], None]] = {
    Command.MOVE_FREEZE: partial(_apply, _freeze),
    Command.MOVE_THAW: partial(_apply, _thaw),
    Command.MOVE_RELEASE: partial(_apply, _release),
    Command.MOVE_RECEIVE: partial(_apply, _receive),
    Command.MOVE_LOAD: partial(_apply, _load),
    Command.MOVE_ACTIVATE: partial(_apply, _activate),
    Command.MOVE_PURGE: partial(_apply, _purge),
    Command.MOVE_FORGET: partial(_apply, _forget),
    Command.END_SESSIONS: _end_sessions,
}
