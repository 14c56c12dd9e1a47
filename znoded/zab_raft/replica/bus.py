"""Messages between members that are no part of Raft: bytes under a `FrameKind`. Any of them may be lost."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from znoded.zab_raft.peers.wire import FrameKind

#: Gets the sender's raft id and the payload.
Handler = Callable[[int, bytes], None]


class PeerBus:
    """A kind in `wire.TO_LEADER` goes to the leader, which may be this member; any other to all other members.

    A member that is too old for a kind (`wire.FRAME_LEVELS`) is not sent it.
    """

    def __init__(
        self,
        own_id: Callable[[], int],
        recipients: Callable[[FrameKind], Iterable[int]],
        send: Callable[[int, FrameKind, bytes], object],
    ) -> None:
        self._own_id = own_id
        self.recipients = recipients
        #: To one other member, by its raft id.
        self.send_to = send
        self._handlers: dict[FrameKind, Handler] = {}

    def on(self, kind: FrameKind, handler: Handler) -> None:
        """Call `handler` with each message of this kind. Raises ValueError if the kind has one already."""
        if kind in self._handlers:
            raise ValueError(f"{kind.name} frames have a handler already")
        self._handlers[kind] = handler

    def send(self, kind: FrameKind, payload: bytes) -> None:
        """Send to those that are connected now; nothing is queued for the others."""
        for raft_id in self.recipients(kind):
            if raft_id == self._own_id():
                self.deliver(raft_id, kind, payload)
            else:
                self.send_to(raft_id, kind, payload)

    def deliver(self, raft_id: int, kind: FrameKind, payload: bytes) -> None:
        """A message came from a member. One without a handler is dropped."""
        if handler := self._handlers.get(kind):
            handler(raft_id, payload)
