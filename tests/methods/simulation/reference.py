"""The reference history that all servers must agree with: for each zxid, the command, its result, events and new state.

The first server to apply a zxid records it, and every later one is compared with that record. The state after every
zxid is kept, so any read can be checked against the state at the zxid in its reply.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from tests.zab_raft.core.history import require
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import EventType, Op
from znoded.server.connection import ClientConnection
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, HEAD_BYTES
from znoded.tree.moves.state import roots_of
from znoded.tree.tables import ReadTable
from znoded.tree.tree import Applied, Event, Tree

NOT_ADMITTED = (int(ErrorCode.SESSION_EXPIRED), int(ErrorCode.SESSION_MOVED))


class SessionState(NamedTuple):
    """The replicated fields of one session."""

    timeout_ms: int
    password: bytes
    attach: int
    sequence: int
    ephemerals: frozenset[bytes]


class State(NamedTuple):
    """A copy of a tree's replicated state after one command, for comparing servers and checking reads."""

    nodes: dict[bytes, bytes]
    created: dict[bytes, int]
    sessions: dict[int, SessionState]
    term: int
    secret: bytes
    membership: bytes
    config_version: int
    session_numbers: dict[int, int]
    voter_memory: dict[int, int]
    overhead_bytes: int
    level: int

    @classmethod
    def of(cls, tree: Tree) -> State:
        sessions = {
            each.id: SessionState(
                each.timeout_ms, each.password, each.attach, each.sequence, frozenset(each.ephemerals or ())
            )
            for each in tree.sessions.values()
        }
        return cls(
            dict(tree.nodes),
            dict(tree.created),
            sessions,
            tree.term,
            tree.cell_secret,
            tree.membership,
            tree.config_version,
            dict(tree.session_numbers),
            tree.voter_memory,
            tree.overhead_bytes,
            tree.level,
        )


class Step(NamedTuple):
    """One applied command, with its result, the watch events that it caused, and the state after it."""

    command: bytes
    result: Applied
    events: list[Event]
    state: State

    @property
    def op(self) -> int:
        op: int = HEAD.unpack_from(self.command)[4]
        return op

    @property
    def record(self) -> bytes:
        identities_bytes: int = HEAD.unpack_from(self.command)[5]
        return self.command[HEAD_BYTES + identities_bytes :]


class ObservedTree(Tree):
    """A `Tree` that calls `observe` after each command and `loaded` after loading a stored state, if they are set."""

    observe: Callable[[ObservedTree, int, bytes, Applied], None] | None = None
    loaded: Callable[[Tree], None] | None = None

    def apply_batch(self, first_zxid: int, commands: Iterable[bytes]) -> Iterator[Applied]:
        commands = list(commands)
        for command, result in zip(commands, super().apply_batch(first_zxid, commands), strict=True):
            if self.observe is not None:
                self.observe(self, self.zxid, command, result)
            yield result

    def load(self, read_table: ReadTable) -> None:
        super().load(read_table)
        if self.loaded is not None:
            self.loaded(self)


class NumberedConnection(ClientConnection):
    """A `ClientConnection` that hashes by its number, not its memory address, so that set order is deterministic."""

    __slots__ = ("number",)

    def __init__(self, member: Any, number: int) -> None:
        super().__init__(member)
        self.number = number

    def __hash__(self) -> int:
        return self.number

    def __eq__(self, other: object) -> bool:
        return self is other


class Reference:
    """Records each command when a server first applies it, and fails if another server's outcome differs."""

    def __init__(
        self, admitted: Callable[[int, Step], None], ended: Callable[[int, Step], None], now_s: Callable[[], float]
    ) -> None:
        """`admitted` is called for each client write that its session accepted, and `ended` when a session ends."""
        self.steps: dict[int, Step] = {}
        self.last = 0
        #: Path -> the zxid and event type of each event, in order.
        self.changes_of: dict[bytes, list[tuple[int, int]]] = {}
        self.changes: list[tuple[int, int, bytes]] = []
        self.ended: set[int] = set()
        #: The first zxid of each cluster that a restore or a recovery began. The steps that it lost are kept.
        self.losses: list[int] = []
        #: Each is called when a command is first applied, with the tree after it.
        self.observers: list[Callable[[Tree, Step], None]] = []
        self._admitted = admitted
        self._ended = ended
        self._now_s = now_s
        #: Each index, and when it was first applied.
        self.applied_at: list[tuple[int, float]] = []

    def applied(self, tree: Tree, index: int, command: bytes, result: Applied) -> None:
        """A member applied a command."""
        known = self.steps.get(index)
        if known is None and self.has_loss_between(index, self.last):  # by a member that was given up
            self.steps[index] = Step(command, result, list(tree.events), State.of(tree))
            return
        if known is None:
            require(index > self.last, "state machine safety", f"index {index} is applied first behind {self.last}")
            self._put_down(tree, index, command, result)
            return
        require(known.command == command, "state machine safety", f"two commands at index {index}")
        require(known.result == result, "determinism", f"two results at index {index}: {known.result} and {result}")
        require(known.events == tree.events, "determinism", f"other events at index {index}")
        self.same_state(tree, index)

    def bootstrapped(self, tree: Tree, is_after_loss: bool) -> None:
        """A new cluster begins with this state, which no command made."""
        self._put_down(tree, tree.zxid, b"", (0, 0, 0, 0, b""))
        if is_after_loss:
            self.losses.append(tree.zxid)

    @property
    def has_client_write(self) -> bool:
        return any(path != b"/zookeeper/config" for _, _, path in self.changes)

    def losses_before(self, zxid: int) -> int:
        return bisect_right(self.losses, zxid)

    def has_loss_between(self, after: int, until: int) -> bool:
        return self.losses_before(after) < self.losses_before(until)

    def loaded(self, tree: Tree) -> None:
        """A member begins with a stored state."""
        if tree.zxid in self.steps:
            self.same_state(tree, tree.zxid)
        else:
            require(tree.zxid == 0, "state machine safety", f"a state of index {tree.zxid}, which nobody applied")

    def same_state(self, tree: Tree, index: int) -> None:
        known, state = self.steps[index].state, State.of(tree)
        if known != state:
            differing = [name for name in State._fields if getattr(known, name) != getattr(state, name)]
            require(False, "state machine safety", f"other {differing} at index {index}")

    def state(self, zxid: int) -> State:
        """The state that a reply of this zxid was made from."""
        step = self.steps.get(zxid)
        require(step is not None, "zxid order", f"no command has the zxid {zxid}")
        assert step is not None
        return step.state

    def moved_roots(self, tenant: bytes, zxid: int) -> list[tuple[int, bytes]]:
        """The tops of a tenant's subtrees that a move loaded or purged: in the history, but without a live event."""
        step = self.steps[zxid]
        before, after = self.steps[max(each for each in self.steps if each < zxid)].state.nodes, step.state.nodes
        notified = {path for _, path, _ in step.events}
        return [
            (int(EventType.NODE_CREATED if path in after else EventType.NODE_DELETED), path)
            for path in roots_of(tenant)
            if (path in before) != (path in after) and path not in notified
        ]

    def changes_between(self, path: bytes, after: int, until: int) -> Iterable[tuple[int, int]]:
        """The events of a path with zxids above `after`, up to `until`."""
        found = []
        for zxid, event_type in reversed(self.changes_of.get(path, ())):
            if zxid <= after:
                break
            if zxid <= until:
                found.append((zxid, event_type))
        found.reverse()
        return found

    def _put_down(self, tree: Tree, index: int, command: bytes, result: Applied) -> None:
        step = self.steps[index] = Step(command, result, list(tree.events), State.of(tree))
        self.last = index
        self.applied_at.append((index, self._now_s()))
        for event_type, path, _acl in tree.events:
            self.changes_of.setdefault(path, []).append((index, event_type))
            self.changes.append((index, event_type, path))
        session_id, _, sequence, error, _ = result
        if len(command) < HEAD_BYTES:
            return
        for observer in self.observers:
            observer(tree, step)
        op = step.op
        if op in (Op.CREATE_SESSION, ATTACH):
            return
        if op == Op.CLOSE_SESSION and not error:
            self.ended.add(session_id)
            self._ended(index, step)
        if sequence > 0 and error not in NOT_ADMITTED and sequence != EXPIRY_SEQUENCE:
            self._admitted(index, step)
