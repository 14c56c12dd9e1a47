"""What Raft asks of the server besides the state machine: how to throttle commands, and what to do after elections."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from functools import partial

from znoded.common.feature_level import Level
from znoded.jute.ops import Op
from znoded.member.membership import show_membership_command
from znoded.net.reactor.interface import wall_ms
from znoded.net.reactor.periodic import SHORTEST_PAUSE
from znoded.server.sessions.leases import Leases
from znoded.server.state import ServerState, tree_options
from znoded.tree.commands import (
    ATTACH,
    EXPIRY_SEQUENCE,
    FLOW_KEY,
    HEAD,
    SESSION_SLICE,
    TIME_BYTES,
    Command,
    with_time,
)
from znoded.tree.cost import CommandCosts, assumed_cost
from znoded.tree.migration.commands import begin
from znoded.tree.migration.phases import is_pristine
from znoded.tree.migration.state import Phase
from znoded.tree.proposals import commit_probe, new_term
from znoded.tree.tree import Tree
from znoded.zab_raft.replica.machine import Costs, Flow
from znoded.zab_raft.replica.replica import Replica

_OWN_FLOW = Flow(bytes(HEAD.size)[FLOW_KEY], is_write=True)
_SET_MEMBERSHIP, _LEGACY_TXN = int(Command.SET_MEMBERSHIP), int(Command.LEGACY_TXN)  # plain ints for the hot path
_SESSION_OPS = frozenset({Op.CREATE_SESSION, ATTACH, Op.CLOSE_SESSION, Op.RECONFIG})
SECRET_BYTES = 32


def flow_of(command: bytes) -> Flow | None:
    """Return a command's throttling queue: one per client connection, and one for the servers' own commands.

    Session expiries and deletions of expired znodes, such as empty containers, return None and are never throttled. The
    number of sessions and znodes bounds them, except that a deletion is proposed repeatedly until it is applied.
    """
    _, _, _, sequence, op, _ = HEAD.unpack_from(command)
    if op == _SET_MEMBERSHIP:
        return Flow(b"roster", is_write=False)
    if op == _LEGACY_TXN:
        return _OWN_FLOW  # a single queue preserves ZooKeeper's order across sessions
    if op == Op.DELETE_CONTAINER or (op == Op.CLOSE_SESSION and sequence == EXPIRY_SEQUENCE):
        return None
    return Flow(command[FLOW_KEY], is_write=op not in _SESSION_OPS)


def costs_of(tree: Tree) -> Costs:
    """Return the functions that estimate a command's cost in `tree`, for scheduling writes."""
    costs = CommandCosts(tree)
    return Costs(costs.of, assumed_cost, costs.are_light, partial(_is_superseded, tree))


def _is_superseded(tree: Tree, key: bytes) -> bool:
    """Return whether a flow is that of a connection whose session has moved on.

    A client that times out leaves such a flow at each reconnect. With a share each, they would starve its next try.
    """
    session = tree.sessions.get(int.from_bytes(key[:8], signed=True)) if len(key) == 16 else None
    return session is not None and session.attach > int.from_bytes(key[8:], signed=True)


class Leadership:
    """Builds the commands that a new Raft leader proposes first, and tells the server when the leader changes."""

    #: The size of the timestamp at the start of each command.
    stamp_bytes = TIME_BYTES

    def __init__(
        self,
        state: ServerState,
        replica: Replica,
        leases: Leases,
        on_lead: Callable[[], None],
        on_new_leader: Callable[[int], None],
        on_reached: Callable[[], None],
    ) -> None:
        """Set the callbacks for Raft leader changes. `on_lead()` is called when this member becomes the leader.

        After any election, `on_new_leader(now_ms)` runs and then `on_reached()`, which also runs on each reconnect to
        the leader.
        """
        self._state = state
        self._tree = state.tree
        self._replica = replica
        self._leases = leases
        self._on_lead = on_lead
        self._on_new_leader = on_new_leader
        self.leader_reached = on_reached

    def lead(self, term: int) -> list[bytes]:
        self._on_lead()
        sessions, cell, now_ms = self._state.sessions, self._state.config.cluster, self._state.monotonic_ms()
        sessions.restart_clock(now_ms)
        if now_ms - self._leases.confirmed_ms > SHORTEST_PAUSE * (cell.election_ms - cell.heartbeat_ms):
            # The old leader went silent but may still run. It may have renewed its lease after its last heartbeat.
            sessions.expect_reports(sessions, self._leases.confirmed_ms + cell.heartbeat_ms)
        initial = []
        if self._state.config.migrate is not None and is_pristine(self._tree):  # follow before accepting any write
            self._replica.require_level(Level.ONE_ENGINE)
            initial.append(begin(wall_ms(), Phase.FOLLOWING, term))
        if self._replica.standalone:
            return [*initial, self.new_term()]  # /zookeeper/config stays empty
        return [*initial, self.new_term(), show_membership_command(self._tree, wall_ms())]

    def probe(self) -> bytes:
        return commit_probe(wall_ms())

    def new_term(self) -> bytes:
        secret, options = secrets.token_bytes(SECRET_BYTES), tree_options(self._state.config)
        return new_term(wall_ms(), self._replica.term, secret, options, self._replica.required_level)

    def leader_changed(self, leader: int, term: int) -> None:
        if self._replica.has_leader and not self._replica.standalone:  # the leader's number may be 0
            self._on_new_leader(self._state.monotonic_ms())
            self.leader_reached()

    def stamped(self, commands: Sequence[bytes]) -> Sequence[bytes]:
        """Set the timestamps of forwarded commands to this leader's time."""
        return with_time(commands, wall_ms())

    def count_clients(self, commands: list[bytes]) -> int:
        """Return the number of distinct sessions that sent `commands`."""
        return len({command[SESSION_SLICE] for command in commands})
