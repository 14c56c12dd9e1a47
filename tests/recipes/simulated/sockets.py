"""Simulated sockets: a TCP connection to the server in memory, and Kazoo's wake-up pair."""

import errno
import os
import random
import re
import struct
from collections import deque
from functools import partial

from tests.jute.factory import i4, request, string
from tests.methods.simulation.line import FRAME_BYTES_LIMIT, Peer
from tests.recipes.simulated.threads import Signal
from tests.support.codec import NOTIFICATION_XID
from znoded.jute.frames import FrameSplitter
from znoded.jute.ops import Op
from znoded.server.connection import ClientConnection

EOF = b""
#: In a connect request's frame.
TIMEOUT_FIELD = slice(16, 20)
#: A real wake-up socket is full at about so many unread bytes.
MAX_WAKE_UPS = 270


class Pipe:
    """One direction of a connection. It keeps the order, and delivers nothing while it is held."""

    def __init__(self, program, chance, receive):
        self.is_held = self.is_broken = False
        self._program, self._chance, self._receive = program, chance, receive
        self._arrived = deque()
        self._last_s = 0.0

    def put(self, data, gap_s=0.0):
        world = self._program.world
        self._last_s = max(world.now_s + self._program.latency_s * self._chance.uniform(0.9, 1), self._last_s + gap_s)
        world.at_time(self._last_s, "packet", partial(self._arrive, data))

    def release(self):
        self.is_held = False
        self._deliver()

    def _arrive(self, data):
        self._arrived.append(data)
        self._deliver()

    def _deliver(self):
        while self._arrived and not self.is_held and not self.is_broken:
            self._receive(self._arrived.popleft())


class Socket(Signal):
    """A socket to the client, and a transport to the server."""

    def __init__(self, program, host, address, timeout_s, server_hostname):
        super().__init__(program.scheduler)
        self.host, self.server_hostname = host, server_hostname
        self.is_closed = False
        self.descriptor = -1
        #: Its own, since the server writes to its connections in no fixed order.
        self.chance = random.Random(program.world.chance.random())
        self._program, self._address, self._timeout_s = program, address, timeout_s
        self._inbox = b""
        self._has_eof = self._is_lost = False
        self.greeting = None
        self._splitter = FrameSplitter(FRAME_BYTES_LIMIT)
        #: By xid: the op, and the error with which it is refused.
        self._pending = {}
        server = program.server
        self.up = Pipe(program, self.chance, lambda data: server.run(partial(self._reach_server, data)))
        self.down = Pipe(program, self.chance, self._reach_client)
        self._connection = ClientConnection(server.front_end.connections)
        server.at(0, partial(self._connection.makeConnection, self), "accept")

    def reset(self, is_seen_by_server=True):
        """Break the connection. What is under way is lost, or the requests may still arrive."""
        self.down.is_broken = True
        self._reach_client(EOF)
        if is_seen_by_server:
            self.up.is_broken = True
            self._program.server.at(0, partial(self._reach_server, EOF), "reset")

    # ---- the client's end

    @property
    def is_readable(self):
        return self._inbox or self._has_eof

    def send(self, data):
        """Take one whole frame or four-letter word."""
        self._check_open()
        self.up.put(self._greet(bytes(data)) if self.greeting is None else self._request(bytes(data)))
        return len(data)

    sendall = send

    def recv(self, size):
        if not self.is_readable:
            self.wait(self._timeout_s)
        if not self.is_readable:
            raise TimeoutError
        size = min(size, self._program.segment_bytes)
        data, self._inbox = self._inbox[:size], self._inbox[size:]
        return data

    def getpeername(self):
        self._check_open()
        return (*self._address, 0, 0)

    def shutdown(self, _how):
        self.reset(is_seen_by_server=False)

    def close(self):
        self.is_closed = True
        self.up.put(EOF)

    def fileno(self):
        return self.descriptor

    def setblocking(self, _flag): ...

    def _check_open(self):
        if self.is_closed:
            raise OSError(errno.EBADF, "closed")

    def _greet(self, data):
        self.greeting = data
        self._program.greetings.append((self.host, data.decode() if data.isalpha() else "session"))
        if data.isalpha() or not (limit_ms := self._program.max_timeout_ms):
            return data
        return data[: TIMEOUT_FIELD.start] + min(data[TIMEOUT_FIELD], i4(limit_ms)) + data[TIMEOUT_FIELD.stop :]

    def _request(self, frame):
        xid, op = struct.unpack_from(">ii", frame, 4)
        error = self._program.refusals.get(op)
        self._pending[xid] = op, error
        if op != Op.PING:
            self._program.requests.append(op)
            self._program.last_request = frame
            self._program.on_request(self, op)
        return request(xid, Op.SYNC, string(b"/")) if error else frame

    def _reach_client(self, data):
        self._inbox += data
        self._has_eof |= data == EOF
        self.notify_all()

    # ---- the server's end

    def _reach_server(self, data):
        if self._is_lost:
            return
        if data == EOF:
            self._is_lost = True
            self._connection.connectionLost()
        else:
            self._connection.dataReceived(data)

    def write(self, data):
        program = self._program
        if self.greeting.isalpha():
            if program.max_timeout_ms:
                data = re.sub(rb"(?<=maxSessionTimeout=)\d+", b"%d" % program.max_timeout_ms, data)
            self.down.put(data)
            return
        for payload in self._splitter.feed(data):
            (xid,) = struct.unpack_from(">i", payload)
            op, error = self._pending.pop(xid, (None, None))
            program.on_reply(self, op)
            for _ in range(2 if xid == NOTIFICATION_XID and program.repeats_events else 1):
                self.down.put(string(payload[:12] + i4(error.code) if error else payload), program.reply_gap_s)

    def loseConnection(self):
        self.down.put(EOF)
        self._program.server.at(0, partial(self._reach_server, EOF), "close")

    abortConnection = loseConnection

    def getPeer(self):
        return Peer()

    def _ignore(self, *_): ...

    pauseProducing = resumeProducing = registerProducer = unregisterProducer = _ignore


class WakeUpSocket(Signal):
    """Both ends of the socket pair with which Kazoo wakes its connection thread."""

    def __init__(self, scheduler):
        super().__init__(scheduler)
        self.is_closed = False
        self.descriptor = -1
        self._unread = 0
        self._creator = os.getpid()

    @property
    def is_readable(self):
        return self._unread > 0

    def send(self, _byte):
        self._unread += 1
        if self._unread > MAX_WAKE_UPS:
            self.scheduler.world.fault = "Kazoo's wake-up socket is full"
        self.notify_all()

    def recv(self, _size):
        self._unread -= 1

    def getsockopt(self, *_peer_credentials):
        return struct.pack("iii", self._creator, 0, 0)

    def fileno(self):
        return self.descriptor

    def close(self):
        self.is_closed = True
