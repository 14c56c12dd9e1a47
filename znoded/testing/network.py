"""TCP relays in front of the peer ports, with which a test can cut or delay traffic between members and proxies."""

from __future__ import annotations

import asyncio
import struct
from enum import Enum

from znoded.testing.ports import HOST

#: The start of a peer connection: frame length, magic, format, kind, cluster id, and the dialler's number.
HELLO = struct.Struct(">4x12s3x16xI")
MAGIC = b"znoded peer\n"
#: The source number of a connection that does not begin with `HELLO`, as with TLS. Such a connection is never cut.
UNKNOWN = -1


class Cut(Enum):
    """The kind of a partition: REFUSED resets and refuses connections; SILENT stalls traffic without any error."""

    REFUSED = "refused"
    SILENT = "silent"


class Network:
    """A set of TCP relays, one per member, that can cut or delay the traffic between pairs of members.

    The first bytes of a connection identify the connecting member. A znoded proxy does not identify itself, so it needs
    separate relays, each told its id by `serve(source=...)`.
    """

    def __init__(self) -> None:
        self._servers: list[asyncio.Server] = []
        self.cuts: dict[tuple[int, int], Cut] = {}
        self.links: set[_Link] = set()
        self.delays_s: dict[tuple[int, int], float] = {}

    async def serve(self, member: int, port: int, target_port: int, source: int | None = None) -> None:
        """Relay connections from `port` to `member` at `target_port`. If set, `source` is the connecting peer."""
        loop = asyncio.get_running_loop()
        server = await loop.create_server(lambda: _Link(self, source, member, target_port).near, HOST, port)
        self._servers.append(server)

    def slow_down(self, pairs: list[tuple[int, int]], delay_s: float) -> None:
        """Delay each chunk of data between these (source, target) pairs by `delay_s`. This limits throughput too."""
        self.delays_s.update(dict.fromkeys(pairs, delay_s))

    def cut(self, pairs: list[tuple[int, int]], how: Cut) -> None:
        """Refuse or stall (`how`) the connections of these (source, target) pairs, and lift all other cuts."""
        self.cuts = dict.fromkeys(pairs, how)
        for link in list(self.links):
            link.enforce()

    def heal(self) -> None:
        """Remove all cuts and delays. Stalled data is then delivered, as after a TCP retransmission."""
        self.delays_s.clear()
        self.cut([], Cut.SILENT)

    def close(self) -> None:
        for server in self._servers:
            server.close()
        for link in list(self.links):
            link.abort()


class _Link:
    """One relayed connection: `near` is the socket to the connecting peer, and `far` the socket to the target."""

    def __init__(self, network: Network, source: int | None, target: int, port: int) -> None:
        self.near = _End(self)
        self.far = _End(self)
        self.is_silent = False
        self._network = network
        self._source = source
        self._target = target
        self._port = port
        self._hello = b""
        self._handshake: asyncio.Task[None] | None = None
        network.links.add(self)

    def delay_s(self, end: _End) -> float:
        """Return the delay for data that was read from `end`."""
        if self._source is None:
            return 0.0
        pair = (self._source, self._target) if end is self.near else (self._target, self._source)
        return self._network.delays_s.get(pair, 0.0)

    def received(self, end: _End, data: bytes) -> None:
        if end is self.far:
            self.near.write(data)
        elif self.far.transport is not None:
            self.far.write(data)
        else:
            self._hello += data
            self._parse_hello()

    def _parse_hello(self) -> None:
        """Learn from its first bytes which member is connecting, then relay it unless the test has cut that link."""
        if len(self._hello) < HELLO.size:
            return
        if self._source is None:
            magic, number = HELLO.unpack_from(self._hello)
            self._source = number if magic == MAGIC else UNKNOWN
        self.enforce()

    def enforce(self) -> None:
        """Apply the network's current cuts to this connection: abort it, stall it, or let it proceed."""
        if self._source is None:
            return
        cut = self._network.cuts.get((self._source, self._target))
        if cut is Cut.REFUSED:
            self.abort()
            return
        self.is_silent = cut is Cut.SILENT
        self.near.update_reading()
        self.far.update_reading()
        if not self.is_silent and self._handshake is None:
            self._handshake = asyncio.create_task(self._dial())

    async def _dial(self) -> None:
        try:
            await asyncio.get_running_loop().create_connection(lambda: self.far, HOST, self._port)
        except OSError:
            self.abort()
            return
        self.far.write(self._hello)
        if self.near.is_lost:
            self.far.close()

    def lost(self) -> None:
        """Close both sockets after either has disconnected, unless a simulated partition is stalling this link."""
        if self.is_silent:
            return
        self.near.close()
        self.far.close()
        if self.near.is_lost and (self.far.is_lost or self.far.transport is None):
            self._network.links.discard(self)

    def abort(self) -> None:
        self._network.links.discard(self)
        for end in (self.near, self.far):
            if end.transport is not None:
                end.transport.abort()


class _End(asyncio.Protocol):
    """One socket of a relayed connection. Reading pauses during a cut or delay, or while the other socket is full."""

    def __init__(self, link: _Link) -> None:
        self.transport: asyncio.Transport | None = None
        self.is_lost = False
        self._is_full = self._is_delaying = False
        self._link = link

    def write(self, data: bytes) -> None:
        if self.transport is not None and not self.transport.is_closing():
            self.transport.write(data)

    def close(self) -> None:
        if self.transport is not None:
            self.transport.close()

    def update_reading(self) -> None:
        if self.transport is None or self.transport.is_closing():
            return
        other = self._link.far if self is self._link.near else self._link.near
        if self._link.is_silent or other._is_full or self._is_delaying:
            self.transport.pause_reading()
        else:
            self.transport.resume_reading()
        if self.is_lost or other.is_lost:
            self._link.lost()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        self.update_reading()

    def data_received(self, data: bytes) -> None:
        if delay_s := self._link.delay_s(self):
            self._is_delaying = True
            self.update_reading()
            asyncio.get_running_loop().call_later(delay_s, self._pass_on, data)
        else:
            self._link.received(self, data)

    def _pass_on(self, data: bytes) -> None:
        self._is_delaying = False
        self._link.received(self, data)
        self.update_reading()

    def pause_writing(self) -> None:
        self._set_full(True)

    def resume_writing(self) -> None:
        self._set_full(False)

    def _set_full(self, is_full: bool) -> None:
        self._is_full = is_full
        other = self._link.far if self is self._link.near else self._link.near
        other.update_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_lost = True
        self._link.lost()
