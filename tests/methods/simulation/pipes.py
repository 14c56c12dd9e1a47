"""Simulated TCP connections between proxies and their upstreams: byte streams that can be slow, cut, stalled or broken.

Each direction of a proxy's network has its own delay and bandwidth. During a cut, nothing arrives and neither end gets
an error. Afterwards the held bytes arrive, or the connection breaks. A write that is too large for the path is held in
the same way. A stalled connection never recovers.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from tests.methods.simulation.line import Peer
from tests.methods.simulation.world import Process, World

#: An impaired direction takes this much before the sender has to queue.
SOCKET_BYTES = 2_000
SPLIT_ODDS = 0.03


@dataclass
class Direction:
    """The faults in one direction of a proxy's network, to its upstreams or from them.

    `cuts` has the numbers of the upstreams that are unreachable, and `stalled` the connections that are stalled for
    good.
    """

    delay_s: float = 0.0
    #: 0 for no limit.
    bytes_per_s: float = 0.0
    cuts: set[int] = field(default_factory=set)
    #: The largest write that passes; 0 for any.
    max_bytes: int = 0
    stalled: set[Pipe] = field(default_factory=set, repr=False, compare=False)

    def impairs(self, upstream: int) -> bool:
        is_stalled = any(pipe.upstream == upstream and pipe.near.is_open for pipe in self.stalled)
        return bool(self.delay_s or self.bytes_per_s or self.max_bytes or upstream in self.cuts or is_stalled)

    def holds_up(self, pipe: Pipe, size_bytes: int) -> bool:
        return pipe.upstream in self.cuts or pipe in self.stalled or 0 < self.max_bytes < size_bytes

    def heal(self) -> None:
        self.delay_s = self.bytes_per_s = self.max_bytes = 0
        self.cuts.clear()


class PipeEnd:
    """The Twisted transport at one end of a `Pipe`. What it writes is subject to the faults of `direction`."""

    other: PipeEnd

    def __init__(self, pipe: Pipe, process: Process, protocol: Any, direction: Direction) -> None:
        self.process = process
        self.protocol = protocol
        self.is_open = True
        #: Called with the time at which bytes were written, when they arrive.
        self.on_arrival: Callable[[float], None] = lambda _written_s: None
        self._pipe = pipe
        self._world = pipe.world
        self._direction = direction
        #: When each piece was written, and its bytes; None closes the connection.
        self._held: deque[tuple[float, bytes | None]] = deque()
        self._sent_until_s = self._last_arrival_s = 0.0
        self._in_flight_bytes = 0
        self._producer: Any = None
        self._is_blocked = False

    # ---- the transport

    def getPeer(self) -> Peer:
        return Peer()

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        self._producer = producer

    def unregisterProducer(self) -> None:
        self._producer = None

    def write(self, data: bytes) -> None:
        if not self.is_open:
            return
        chance = self._pipe.chance
        if len(data) > 1 and chance.random() < SPLIT_ODDS:
            cut = chance.randrange(1, len(data))
            self._send(data[:cut])
            self._send(data[cut:])
        else:
            self._send(data)
        is_full = self._in_flight_bytes > SOCKET_BYTES and self._direction.impairs(self._pipe.upstream)
        if is_full and self._producer is not None and not self._is_blocked:
            self._is_blocked = True
            self._producer.pauseProducing()

    def loseConnection(self) -> None:
        if self.is_open:
            self._send(None)
            self.lose_soon()

    def abortConnection(self) -> None:
        """What is on its way may be lost."""
        if self.is_open and self._pipe.chance.random() < 0.5:
            self.other.on_data = lambda _data: None
        self.loseConnection()

    # ---- the network

    def on_data(self, data: bytes) -> None:
        if self.is_open:
            self.protocol.dataReceived(data)

    def lose_soon(self) -> None:
        """The protocol gets no more data, and learns of the end in another turn."""
        if self.is_open:
            self.is_open = False
            self.process.at(0, self.protocol.connectionLost, self._pipe.name)

    def release(self) -> None:
        """A cut is over."""
        held, self._held = self._held, deque()
        for written_s, data in held:
            self._arrive(written_s, data)

    def _send(self, data: bytes | None) -> None:
        now_s, direction = self._world.now_s, self._direction
        size_bytes = len(data or b"")
        self._in_flight_bytes += size_bytes
        takes_s = size_bytes / direction.bytes_per_s if direction.bytes_per_s else 0.0
        self._sent_until_s = max(self._sent_until_s, now_s) + takes_s
        arrival_s = self._sent_until_s + direction.delay_s + self._pipe.chance.uniform(0.0002, 0.002)
        self._last_arrival_s = max(self._last_arrival_s, arrival_s)
        if direction.impairs(self._pipe.upstream):
            self._pipe.late_until_s = max(self._pipe.late_until_s, self._last_arrival_s)
        self._world.at_time(self._last_arrival_s, self._pipe.name, partial(self._arrive, now_s, data))

    def _arrive(self, written_s: float, data: bytes | None) -> None:
        if self._held or self._direction.holds_up(self._pipe, len(data or b"")):
            self._held.append((written_s, data))
            return
        other = self.other
        if data is None:
            other.process.run(other.lose_soon)
            return
        self._in_flight_bytes -= len(data)
        if self._is_blocked and self._in_flight_bytes <= SOCKET_BYTES:
            self._is_blocked = False
            self.process.run(self._resume_producer)
        if other.is_open:
            self._world.digest.update(data)
            self.on_arrival(written_s)
            other.process.run(lambda: other.on_data(data))

    def _resume_producer(self) -> None:
        if self._producer is not None and not self._is_blocked:
            self._producer.resumeProducing()


class Pipe:
    """One connection from a proxy to the server numbered `upstream`. `near` is the proxy's end, `far` the server's."""

    near: PipeEnd
    far: PipeEnd

    def __init__(self, world: World, chance: random.Random, proxy: int, upstream: int) -> None:
        self.world = world
        self.chance = chance
        self.upstream = upstream
        self.name = f"pipe {proxy}-{upstream}"
        #: When the last bytes arrive that were slowed.
        self.late_until_s = 0.0

    def join(self, near: PipeEnd, far: PipeEnd) -> None:
        """Connect the protocols. Called by the proxy's process."""
        self.near, self.far = near, far
        near.other, far.other = far, near
        far.process.run(partial(far.protocol.makeConnection, far))
        near.protocol.makeConnection(near)

    @property
    def ends(self) -> tuple[PipeEnd, PipeEnd]:
        return self.near, self.far

    def break_off(self) -> None:
        """Both sides see the end at once, and what was on its way is lost."""
        for end in self.ends:
            end.lose_soon()

    def process_ended(self, process: Process, is_heard: bool) -> None:
        for end in self.ends:
            if end.process is process:
                if is_heard:
                    end.abortConnection()
                end.is_open = False
