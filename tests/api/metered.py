"""A member with 512 MiB whose reactor turns are measured, and clients whose sockets fill up."""

from __future__ import annotations

import json
import tracemalloc
from itertools import count

from tests.api.harness import ApiHarness
from tests.api.streams import MIB
from tests.support.cost import Cost, measure, traced_memory
from znoded.common import multiplex
from znoded.jute.frames import frame
from znoded.jute.ops import Op
from znoded.jute.primitives import INT
from znoded.jute.records import CreateRequest
from znoded.net.reactor.scheduler import scheduler_of
from znoded.tree.acl import OPEN_ACL

#: Twisted pauses a producer above this.
SOCKET_BYTES = 64 * 1024


class MeteredHarness(ApiHarness):
    """Each piece of client work uses up its turn, so a turn shows the work between two yields."""

    def __init__(self, **keys):
        super().__init__(**{"limits.memory_bytes": 512 * MIB, "limits.api_unread_bytes": 64 * MIB, **keys})
        scheduler_of(self.clock).clock = count().__next__
        self.writer = self.client(40_000)
        self.sockets = []

    def write(self, op, *records):
        """Send requests over ZooKeeper's protocol. They are applied in the next turns."""
        self.writer.send(*(frame(INT.pack(1) + INT.pack(op) + record) for record in records))

    def create(self, paths, value=b"", acl=OPEN_ACL, flags=0):
        self.write(Op.CREATE, *(CreateRequest(path.encode(), value, acl, flags).encode() for path in paths))
        self.settle()
        assert paths[-1].encode() in self.member.tree.nodes

    def cost(self, *arrivals):
        """The steps and copies of the worst turn, and the peak of all, until nothing is left to do."""
        costs = []
        with traced_memory():
            began_bytes = tracemalloc.get_traced_memory()[0]
            for step in self._steps(arrivals):
                held_bytes = tracemalloc.get_traced_memory()[0] - began_bytes
                cost = measure(step)
                costs.append(cost._replace(peak_bytes=held_bytes + cost.peak_bytes))
        return Cost(*map(max, zip(*costs, strict=True)))

    def peak_bytes(self, *arrivals):
        """The peak of `cost`, which alone is much quicker to measure."""
        with traced_memory():
            for step in self._steps(arrivals):
                step()
            return tracemalloc.get_traced_memory()[1]

    def _steps(self, arrivals):
        """The log and the readers are as slow as can be: they go on only when the member is idle."""
        yield from arrivals
        while True:
            if self._is_due():
                yield self.turn
            elif self.replica.collected:
                yield self.commit
            elif full := [each for each in self.sockets if each.is_full and each.reads]:
                yield from (each.read for each in full)
            else:
                return


class Socket:
    """Keeps the statuses of a connection's answers. The answers take memory until they are read."""

    def __init__(self, api, client, reads=True):
        self.client, self.reads = client, reads
        self.statuses, self.received_bytes, self._unread = [], 0, []
        self._calls = None
        client.transport.write = self._write
        client.transport.writeSequence = lambda parts: self._write(b"".join(parts))
        client.transport.abortConnection = self._abort
        api.sockets.append(self)

    def multiplexed(self, user=""):
        self.client.send("multiplex", headers={"Connection": "Upgrade", "Upgrade": multiplex.PROTOCOL}, user=user)
        self.client.api.settle()
        assert self.statuses.pop() == 101
        self._calls = count(1)
        return self

    def send(self, path, fields=None, user=""):
        if self._calls is None:
            self.client.send(path, fields, user=user, headers={"Host": "localhost"})
            return
        request = f"GET /v1/{path}\n" if fields is None else f"POST /v1/{path}\n{json.dumps(fields)}"
        self.client.channel.dataReceived(multiplex.encode(next(self._calls), multiplex.REQUEST, request.encode()))

    @property
    def is_full(self):
        return sum(map(len, self._unread)) > SOCKET_BYTES

    def read(self):
        self._unread.clear()
        self.client.transport.unblock()

    def _write(self, data):
        if data.startswith(b"HTTP/1.1 "):
            self.statuses.append(int(data[9:12]))
        elif self._calls is not None and (kind := int.from_bytes(data[8:10])) >= 200:
            self.statuses.append(kind)
        self.received_bytes += len(data)
        self._unread.append(data)
        if self.is_full:
            self.client.transport.block()

    def _abort(self):
        self.client.transport.aborted = True
        self._unread.clear()
