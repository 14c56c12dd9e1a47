"""A proxy's subscription to its current upstream: the state of that connection, and the frames to be sent on it."""

from __future__ import annotations

from znoded.jute.primitives import LONG
from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.proxy.copy import Copy
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind
from znoded.proxy.link import Link
from znoded.proxy.liveness import Liveness
from znoded.proxy.proposals import Proposals
from znoded.proxy.reads import Reads
from znoded.tree.tree import Tree


class Subscription:
    """Subscribes to one upstream at a time, and sends it the proxy's requests, batched per reactor iteration."""

    def __init__(
        self, *, reactor: Reactor, tree: Tree, copy: Copy, proposals: Proposals, reads: Reads, liveness: Liveness
    ) -> None:
        self._reactor = reactor
        self._call_soon = call_soon_of(reactor)
        self._tree = tree
        self._copy = copy
        self._proposals = proposals
        self._reads = reads
        self._liveness = liveness
        #: The connection to the current upstream; None if there is none.
        self.link: Link | None = None
        #: Whether the proxy's copy of the tree has caught up on this link, so that requests may be sent.
        self.is_started = False
        #: Whether the latest upstream accepts writes, according to its last report.
        self.accepts_writes = False
        #: Whether the proxy is stopping. It then accepts no new proposals, but still sends the pending ones.
        self.is_closing = False
        self._out: list[bytes] = []
        self._flush_is_due = False

    def follow(self, link: Link) -> None:
        """Make the server at `link` the upstream, and ask it for the commands that this proxy lacks."""
        assert link.welcome is not None
        self.link, self.accepts_writes = link, link.welcome.writable
        cluster = b"" if self._copy.has_diverged else bytes.fromhex(self._copy.cluster)
        options = self._tree.options
        record = wire.SUBSCRIBE.pack(cluster, *self._copy.position, options.history_bytes)
        link.send(wire.encode(Kind.SUBSCRIBE, record + LONG.pack(options.history_retention_ms)))

    def leave(self, *, is_moving: bool = False) -> Link | None:
        """Stop following the upstream, and return its link, if any, for the caller to close.

        Reads and proposals wait for the next upstream. `is_moving` means that the one being left still works.
        """
        link, self.link = self.link, None
        self.is_started = False
        self._liveness.become_late(is_moving=is_moving)
        self._out.clear()
        self._reads.withdraw()
        self._copy.abandon_snapshot()
        return link

    def send(self, frame: bytes) -> None:
        """Queue a frame for the upstream. It is dropped if the proxy has not caught up with an upstream."""
        if self.is_started:
            self._out.append(frame)
            self.schedule_flush()

    def schedule_flush(self) -> None:
        if not self._flush_is_due:
            self._flush_is_due = True
            self._call_soon(self.flush)

    def flush(self) -> None:
        """Send the upstream, in one write, the queued frames, a read-index request if reads wait, and new proposals.

        The leader must learn that a session is active before its read is answered, since the client then relies on a
        full session timeout. So reports of sessions go first, and reads are held back while the upstream is silent.
        """
        self._flush_is_due = False
        link = self.link
        if link is None or not self.is_started:
            return
        out, self._out = self._out, []
        if self._reads.collected and not self._liveness.is_late:
            out.append(self._read_frame(with_collected=True))
        if self._proposals.has_more:
            out += self._proposals.take()
        if out and not link.send(b"".join(out)):
            link.refuse("it does not read what this proxy sends")

    def _read_frame(self, *, with_collected: bool) -> bytes:
        number = self._reads.start_round(self._reactor.seconds(), with_collected=with_collected)
        return wire.encode(Kind.READ, LONG.pack(number))

    def probe(self) -> None:
        """Send a read-index request that no client waits for, as a heartbeat."""
        if self.is_started:
            self.send(self._read_frame(with_collected=False))
