"""Checks whether the history of one znode is linearizable, with Wing and Gong's search and Lowe's memoization.

It uses only what the clients saw: when each call began and ended, its request and its reply. It knows nothing of zxids,
logs or members. An unanswered call may have taken effect at any time after it began, or never.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from tests.methods.simulation.calls import Call
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op

NEVER = sys.maxsize
#: The search has a limit, as it may take exponential time.
STEPS_LIMIT = 5_000_000
ANY_VERSION = -1
#: In the place of all data that nobody read.
UNREAD = b"unread"


class Register(NamedTuple):
    """The model of a znode: its data and its version. In place of a `Register`, None means that there is no znode."""

    data: bytes
    version: int

    @classmethod
    def of(cls, node: bytes | None) -> Register | None:
        """From a znode as it is sent: its data and its Stat."""
        return cls(node[4:-68], int.from_bytes(node[-36:-32], signed=True)) if node else None


class Undecided(Exception):
    """The search reached `STEPS_LIMIT` without a verdict. That does not count as a pass."""


class Operation(NamedTuple):
    """One call on the znode: its request, its logical start and end times, and the data and version in its reply.

    `error` is None if the call was never answered, so that its outcome is unknown.
    """

    op: int
    data: bytes
    version: int
    began: int
    ended: int
    error: int | None
    seen_data: bytes | None
    seen_version: int | None

    def after(self, state: Register | None) -> Iterator[Register | None]:
        """Yield the state after this call takes effect in `state`. Yield nothing if its reply rules that out."""
        expected, after = self._effect(state)
        if self.error is None:
            if expected == ErrorCode.OK:
                yield after
            return
        if self.error != expected:
            return
        seen = after if self.op in (Op.SET_DATA, Op.GET_DATA, Op.EXISTS) else None
        if seen is not None and not self.error:
            if self.seen_data is not None and self.seen_data != seen.data:
                return
            if self.seen_version is not None and self.seen_version != seen.version:
                return
        yield after

    def only_observes(self, state: Register | None) -> bool:
        """Whether it is a read or a refused write whose answer fits this state."""
        return bool(self.error or self.op in (Op.GET_DATA, Op.EXISTS)) and state in self.after(state)

    def _effect(self, state: Register | None) -> tuple[int, Register | None]:
        if self.op == Op.CREATE:
            return (ErrorCode.NODE_EXISTS, state) if state else (ErrorCode.OK, Register(self.data, 0))
        if state is None:
            return ErrorCode.NO_NODE, None
        if self.op in (Op.GET_DATA, Op.EXISTS):
            return ErrorCode.OK, state
        if self.version not in (ANY_VERSION, state.version):
            return ErrorCode.BAD_VERSION, state
        if self.op == Op.DELETE:
            return ErrorCode.OK, None
        return ErrorCode.OK, Register(self.data, state.version + 1)


def operations(calls: Iterable[Call], path: bytes) -> list[Operation]:
    """Return the operations on this znode, including those inside a multi."""
    found = []
    for call in calls:
        if call.ended is not None and not call.is_done:
            continue  # the member did nothing
        if call.error == ErrorCode.QUOTA_EXCEEDED:
            continue  # it depends on other znodes, so `rules` checks it
        if call.path == path and call.op in (Op.CREATE, Op.SET_DATA, Op.DELETE, Op.GET_DATA, Op.EXISTS):
            found.append(_operation(call, call))
        for part in call.parts:
            failed = call.ended is not None and (call.error or call.body.startswith(b"\xff\xff\xff\xff"))
            if part.path == path and not failed:
                found.append(_operation(call, part))
    return found


def _operation(call: Call, part: Call) -> Operation:
    if call.ended is None:
        return Operation(part.op, part.data, part.version, call.began, NEVER, None, None, None)
    seen_data = seen_version = None
    if call is part and not call.error and call.op in (Op.SET_DATA, Op.GET_DATA, Op.EXISTS):
        seen_version = int.from_bytes(call.body[-36:-32], signed=True)
        if call.op == Op.GET_DATA:
            seen_data = call.body[4:-68]
    return Operation(part.op, part.data, part.version, call.began, call.ended, call.error, seen_data, seen_version)


def is_linearizable(history: list[Operation], initial: Register | None = None) -> bool:
    """Whether there is an order that explains all answers. Raises Undecided.

    Orders with the fewest unanswered calls are tried first. One that needs more of them for the same state is dropped.
    A call that changes nothing is taken as soon as its answer fits.
    """
    history = _essential(history)
    known = sum(1 << place for place, operation in enumerate(history) if operation.error is not None)
    tried: dict[tuple[int, Register | None], list[int]] = {}
    steps = 0
    stack = deque([((1 << len(history)) - 1, 0, initial)])
    while stack:
        left, first, state = stack.pop()
        if not left & known:
            return True
        while not left >> first & 1:
            first += 1
        places = _candidates(history, left, first)
        for place in [each for each in places if history[each].only_observes(state)][:1] or places:
            steps += 1
            if steps > STEPS_LIMIT:
                raise Undecided(f"no verdict on {len(history)} calls after {STEPS_LIMIT} steps")
            for after in history[place].after(state):
                rest = left & ~(1 << place)
                others = tried.setdefault((rest & known, after), [])
                if all(rest & ~other for other in others):
                    others.append(rest)
                    (stack.append if known >> place & 1 else stack.appendleft)((rest, first, after))
    return False


def _essential(history: list[Operation]) -> list[Operation]:
    """In the order in which they began, without what explains nothing: unanswered reads, and data that nobody read."""
    read = {operation.seen_data for operation in history}
    return [
        operation if operation.data in read else operation._replace(data=UNREAD)
        for operation in sorted(history, key=lambda operation: operation.began)
        if operation.error is not None or operation.op not in (Op.GET_DATA, Op.EXISTS)
    ]


def _candidates(history: list[Operation], left: int, first: int) -> list[int]:
    """The places of the calls that can take effect next, the likeliest last; `left` has a bit for each that has not.

    Of unanswered calls that ask the same, one stands for all: whichever is taken, the others can come at any time.
    """
    first_end = NEVER
    answered = []
    unanswered: dict[tuple[int, bytes, int], int] = {}
    for place in range(first, len(history)):
        operation = history[place]
        if operation.began > first_end:
            break
        if not left >> place & 1:
            continue
        if operation.error is None:
            unanswered.setdefault((operation.op, operation.data, operation.version), place)
        else:
            first_end = min(first_end, operation.ended)
            answered.append(place)
    return [*unanswered.values(), *reversed(answered)]
