"""Best-effort messaging between members outside Raft. A message is a `FrameKind` and a payload of bytes."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from znoded.zab_raft.peers.wire import FrameKind

#: A message callback, called with the sender's raft id and the payload.
Handler = Callable[[int, bytes], None]


class PeerBus:
    """Sends non-Raft messages to members, and dispatches received messages to one handler per kind.

    A kind in `wire.TO_LEADER` goes to the leader, which may be this member; any other kind goes to all other members.
    Members whose feature level is too low for a kind (`wire.FRAME_LEVELS`) are skipped.
    """

    def __init__(
        self,
        own_id: Callable[[], int],
        recipients: Callable[[FrameKind], Iterable[int]],
        send: Callable[[int, FrameKind, bytes], object],
    ) -> None:
        self._own_id = own_id
        self.recipients = recipients
        #: Sends a message to one other member, by raft id.
        self.send_to = send
        self._handlers: dict[FrameKind, Handler] = {}

    def on(self, kind: FrameKind, handler: Handler) -> None:
        """Register the handler for messages of this kind. Raises ValueError if one is already registered."""
        if kind in self._handlers:
            raise ValueError(f"{kind.name} frames have a handler already")
        self._handlers[kind] = handler

    def send(self, kind: FrameKind, payload: bytes) -> None:
        """Send a message to the leader or to all other members, depending on `kind`. Disconnected members miss it."""
        for raft_id in self.recipients(kind):
            if raft_id == self._own_id():
                self.deliver(raft_id, kind, payload)
            else:
                self.send_to(raft_id, kind, payload)

    def deliver(self, raft_id: int, kind: FrameKind, payload: bytes) -> None:
        """Pass a received message to the handler for its kind, or drop it if there is no handler."""
        if handler := self._handlers.get(kind):
            handler(raft_id, payload)
