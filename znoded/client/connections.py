"""Manages a client's connections: assigns each call to one, and limits the calls in flight."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import NamedTuple

from znoded.client.calls import CONNECT_TIMEOUT_S, Call
from znoded.client.errors import HandshakeRefused
from znoded.client.gate import Gate
from znoded.client.http import Exchange, ProtocolError
from znoded.client.io import Io, Stream
from znoded.client.members import Access, Member
from znoded.client.multiplexed import Link
from znoded.client.pool import Pool
from znoded.common import multiplex
from znoded.common.addresses import Address
from znoded.common.tls_causes import NEEDS_TLS, PROBE_TIMEOUT_S, TLS_RECORDS, Handshakes, client_hello, lasting_cause
from znoded.library_core.forks import Origin

#: HTTP statuses of a temporarily failed upgrade. They do not show whether the member supports multiplexing.
UNAVAILABLE = frozenset((429, 502, 503, 504))
#: The default for `max_plain_waits`. It keeps a client's total below 250 connections and 256 file descriptors.
PLAIN_WAITS = 180
#: The number of lock-wait slots that streams may never take.
RESERVED_LOCK_SLOTS = 32


class Lane(NamedTuple):
    """A category of calls, such as keep-alives, with its own concurrency limit so that other calls cannot delay it.

    Only categories with the same `channel` name share a connection. The maximum number of calls in flight is
    `multiplexed` if calls can share a connection to the member, and `plain` if each call needs its own.
    """

    name: str
    channel: str
    multiplexed: int
    plain: int


KEEP_ALIVE = Lane("keep-alives", "urgent", 256, 8)
RELEASE = Lane("releases", "urgent", 128, 8)
REQUEST = Lane("requests", "requests", 64, 16)
#: Non-blocking lock attempts.
TRY = Lane("tries", "waits", 128, 8)
#: Blocking lock requests. The client's `max_plain_waits` replaces the plain limit.
WAIT = Lane("waits", "waits", 1 << 62, PLAIN_WAITS)


class Connections:
    """The connections of one client in one process. The client keeps the member that it uses first in `access`."""

    def __init__(self, io: Io, access: Access, plain_waits: int) -> None:
        self.origin = Origin()
        self._io = io
        self._access = access
        self._handshakes = Handshakes()
        #: Whether each member that was probed has answered in TLS.
        self._uses_tls: dict[Member, bool] = {}
        self._links: dict[Member, list[Link]] = {}
        #: The connection pools for members that do not multiplex.
        self._pools: dict[Member, Pool] = {}
        lanes = (KEEP_ALIVE, RELEASE, REQUEST, TRY, WAIT)
        self._gates = {lane: Gate(io, lane.multiplexed) for lane in lanes}
        self._plain_gates = {lane: Gate(io, plain_waits if lane is WAIT else lane.plain) for lane in lanes}

    @property
    def is_saturated(self) -> bool:
        """Whether all connections allowed for waiting lock requests are in use, so that another would have to queue."""
        return self._current() in self._pools and self._plain_gates[WAIT].is_full

    async def open(
        self, member: Member, lane: Lane, timeout_s: float, queue_s: float | None = None
    ) -> tuple[Call, float] | None:
        """Get a connection for one request once the limit of its category `lane` allows. Return (call, seconds queued).

        Returns None if `queue_s` runs out, or if the client switched members meanwhile. Raises OSError, ProtocolError
        or TimeoutError if it cannot connect within `timeout_s`.
        """
        current = self._current()
        route = await self._route(member, lane, timeout_s)
        gate = self._gate(route, lane)
        began_s, is_queued = self._io.now_s(), gate.is_full
        try:
            await (gate.enter() if queue_s is None or not is_queued else self._io.within(queue_s, gate.enter()))
        except TimeoutError:
            return None
        queued_s = self._io.now_s() - began_s
        call: Call | None = None
        try:
            if is_queued:
                if self.origin.is_inherited or self._current() != current:
                    return None
                route = await self._route(member, lane, timeout_s)
                if self._gate(route, lane) is not gate:
                    return None
            call = await _open(route, timeout_s, gate.leave)
            return call, queued_s
        finally:
            if call is None:
                gate.leave()

    async def open_stream(self, timeout_s: float) -> Call:
        """Get a connection for a streaming request, such as a watch. Raises the same errors as `open`.

        Streams share a concurrency limit with waiting lock requests. If that limit has no room to spare, the stream
        opens anyway and is not counted, since there might never be room.
        """
        route = await self._route(self._current(), WAIT, timeout_s)
        leave = self._gate(route, WAIT).take_spare(RESERVED_LOCK_SLOTS)
        try:
            return await _open(route, timeout_s, leave)
        except BaseException:
            leave()
            raise

    def close(self) -> None:
        """Close the idle connections, and the others when their calls are closed."""
        for link in [link for links in self._links.values() for link in links]:
            link.retire()
        while self._pools:
            self._pools.popitem()[1].retire()

    def check_handshakes(self) -> None:
        """Raise HandshakeRefused if the failed connections so far show that the cluster refuses this client."""
        if self._handshakes.are_refused(self._access.members):
            members = ",".join(str(Address(*each)) for each in sorted(self._access.members))
            raise HandshakeRefused(f"cannot connect to {members}: {self._handshakes.cause}")

    def _current(self) -> Member:
        return self._access.members[0]

    def _gate(self, route: Link | Pool, lane: Lane) -> Gate:
        return (self._gates if isinstance(route, Link) else self._plain_gates)[lane]

    async def _route(self, member: Member, lane: Lane, timeout_s: float) -> Link | Pool:
        """Return a multiplexed connection to `member`, or a pool of plain ones if multiplexing is unsupported."""
        if member not in self._pools:
            link = self._link(member, lane.channel)
            if await link.connected(timeout_s):
                return link
        return self._pool(member)

    def _link(self, member: Member, channel: str) -> Link:
        """Choose a multiplexed connection to `member`: the one busy with this kind of calls, else an idle or new one.

        A client that makes one call at a time therefore has only one connection.
        """
        links = self._links[member] = [link for link in self._links.get(member, ()) if link.is_usable()]
        candidates = [link for link in links if link.channel == channel and not link.is_idle]
        candidates += [link for link in links if link.is_idle]
        if not candidates:
            candidates.append(Link(self._io, partial(self._upgrade, member)))
            links += candidates
        link = candidates[0]
        link.channel = channel
        link.keep()
        return link

    def _pool(self, member: Member) -> Pool:
        if member not in self._pools:
            self._pools[member] = Pool(self._io, partial(self._connect, member))
        return self._pools[member]

    async def _connect(self, member: Member, timeout_s: float) -> tuple[Stream, Exchange]:
        host, port = member
        stream = await self._io.within(timeout_s, self._io.connect(host, port, self._access.tls()))
        return stream, Exchange(str(Address(host, port)), self._access.authorization)

    async def _upgrade(self, member: Member) -> Stream | None:
        """Connect and upgrade to the multiplex protocol. Returns None if the member does not support it."""
        stream = None
        try:
            stream, exchange = await self._connect(member, CONNECT_TIMEOUT_S)
            try:
                await self._io.within(multiplex.SILENCE_S, _request_upgrade(stream, exchange))
            except BaseException:
                stream.close()
                raise
        except (OSError, ProtocolError) as error:
            was_dropped = stream is not None and not isinstance(error, TimeoutError)
            cause = lasting_cause(error) or NEEDS_TLS * (was_dropped and await self._needs_tls(member))
            self._handshakes.failed(member, cause)
            raise
        self._handshakes.succeeded()
        if exchange.status == 101:
            return stream
        stream.close()
        if exchange.status in UNAVAILABLE:
            raise ProtocolError(f"HTTP status {exchange.status}: the member has too many connections, or a proxy none")
        return None

    async def _needs_tls(self, member: Member) -> bool:
        """Return whether a member that has dropped a plain connection uses TLS. Asks only at a client's start."""

        async def probe() -> bool:
            with closing(await self._io.connect(*member, None)) as stream:
                await stream.write(client_hello())
                return (await stream.read())[:1] in TLS_RECORDS

        if self._handshakes.has_connected or self._access.tls() is not None:
            return False
        if member not in self._uses_tls:
            self._uses_tls[member] = False
            with suppress(OSError):
                self._uses_tls[member] = await self._io.within(PROBE_TIMEOUT_S, probe())
        return self._uses_tls[member]


async def _open(route: Link | Pool, timeout_s: float, on_close: Callable[[], None]) -> Call:
    if isinstance(route, Link):
        return route.open(on_close)
    return await route.open(min(timeout_s, CONNECT_TIMEOUT_S), on_close)


async def _request_upgrade(stream: Stream, exchange: Exchange) -> None:
    await stream.write(exchange.request("GET", multiplex.PATH, b"", upgrade=multiplex.PROTOCOL))
    while not exchange.is_done:
        list(exchange.receive(await stream.read()))
