"""Checks that each write takes effect at most once, and that a session's writes do so in the order they were sent."""

from __future__ import annotations

from collections.abc import Mapping

from tests.methods.simulation.calls import Call
from tests.methods.simulation.line import Line
from tests.methods.simulation.reference import SessionState, Step
from tests.zab_raft.core.history import require
from znoded.jute.ops import Op
from znoded.tree.commands import HEAD, HEAD_BYTES, TXN, Command
from znoded.tree.reconfig import original

_OF_OPERATORS = (Op.RECONFIG, Command.DECIDED_RECONFIG, Op.CLOSE_SESSION)


class Sent:
    """The writes sent on one connection, in order. `admitted` counts those up to the last that was applied."""

    def __init__(self) -> None:
        self.calls: list[tuple[int, Call]] = []
        self.admitted = 0


class WriteOrder:
    """Matches each applied client command to the write that was sent, and checks the order within its session.

    Connections are identified by session id and "attach", the number that tells a session's successive connections
    apart.
    """

    def __init__(self) -> None:
        #: By session and attach.
        self._sent: dict[tuple[int, int], Sent] = {}
        self._sent_of_line: dict[Line, Sent] = {}
        self._last_ordinal: dict[int, int] = {}
        self._txns: set[tuple[int, int, int]] = set()

    def history_lost(self, before: Mapping[int, SessionState], after: Mapping[int, SessionState]) -> None:
        """Writes of the sessions that went back may take effect again, and their later attaches be made again."""
        for (session_id, attach), sent in list(self._sent.items()):
            kept = after.get(session_id)
            if kept is not None and kept != before.get(session_id):
                self._last_ordinal.pop(session_id, None)
                sent.admitted = 0
                if attach > kept.attach:
                    del self._sent[session_id, attach]

    def opened(self, session_id: int) -> None:
        self._last_ordinal.pop(session_id, None)

    def attached(self, session_id: int, line: Line) -> None:
        hold = session_id, line.connection.attach
        require(
            hold not in self._sent, "session order", f"two connections have session {hold[0]:x} under attach {hold[1]}"
        )
        self._sent[hold] = self._sent_of_line[line] = Sent()

    def sent(self, line: Line, ordinal: int, call: Call) -> None:
        """`ordinal` counts the writes of the session."""
        self._sent_of_line[line].calls.append((ordinal, call))

    def admitted(self, zxid: int, step: Step) -> None:
        """Match an applied command to a write of its connection. Earlier unmatched writes may never take effect now."""
        session_id, attach, sequence, _, _ = step.result
        if step.op == TXN:  # of the session in which the native API writes
            require(
                (session_id, attach, sequence) not in self._txns, "session order", f"a second copy of a txn at {zxid}"
            )
            self._txns.add((session_id, attach, sequence))
            return
        if step.op in _OF_OPERATORS and all(each != session_id for each, _ in self._sent):
            return  # in a member's own session
        sent = self._sent.get((session_id, attach), Sent())
        for place in range(sent.admitted, len(sent.calls)):
            ordinal, call = sent.calls[place]
            if call.record == request_in(step):
                last = self._last_ordinal.get(session_id, 0)
                require(ordinal > last, "session order", f"{call} at {zxid}: write {ordinal} behind write {last}")
                self._last_ordinal[session_id] = ordinal
                sent.admitted = place + 1
                return
        require(
            False,
            "session order",
            f"nobody sent command {sequence} of attach {attach} of session {session_id:x} at {zxid}",
        )


def request_in(step: Step) -> bytes:
    """The record that a client sent."""
    if step.op == Command.DECIDED_RECONFIG:
        command = original(step.command)
        identities_bytes: int = HEAD.unpack_from(command)[5]
        return command[HEAD_BYTES + identities_bytes :]
    return b"" if step.op == Op.CLOSE_SESSION else step.record  # the record of a close is its server's
