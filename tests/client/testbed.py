"""Real clients and the real API server in memory, with a fake clock and a network that a test can break.

All members are addresses of one server, so each fails by itself but none lags.
"""

from __future__ import annotations

import heapq
import json
import math
from contextlib import ExitStack
from functools import partial
from itertools import count
from typing import Any, NamedTuple
from unittest.mock import patch
from urllib.parse import parse_qsl

import pytest
from twisted.logger import globalLogPublisher

from tests.api.harness import ApiHarness
from tests.client.loops import Process, Task, Timer
from znoded.client import ApiError, Client
from znoded.common import multiplex

PORT = 2380
#: Of the network in each direction, and of a commit.
LATENCY_S = 0.001
#: Enough for a few requests in a row, and less than the first pause before a retry.
AT_ONCE_S = 0.024
#: As a member's answer: the request is dropped.
SILENCE = object()
MAX_STEPS_AT_ONE_TIME = 50_000
#: An ACL for the logins of whoever sets it.
PRIVATE = [{"perms": ["read", "write", "create", "delete", "admin"], "scheme": "auth", "id": ""}]


def worlds(*kinds):
    """Run a test with these kinds of the fixture `world`: `asyncio`, `twisted`, or `plain` for no multiplexing."""
    return pytest.mark.parametrize("world", kinds, indirect=True)


def in_turn(*answers):
    """An answer that is each of these once, and then the server's own."""
    left = iter(answers)
    return lambda _request: next(left, None)


def late(time_s=math.inf):
    """An answer that is the server's own, and arrives after this time or never."""
    return lambda request: request.wire.down.delay(time_s)


def in_thirds(data):
    """For `ApiTestbed.pieces`: each response arrives in three reads."""
    return [data[len(data) * number // 3 : len(data) * (number + 1) // 3] for number in range(3)]


def refusal(code, status=503, **details):
    """An error as a member's answer."""
    return status, {"error": {"code": code, "message": "refused", "action": "Retry.", **details}}


class Request(NamedTuple):
    """A request as a member received it."""

    at_s: float
    path: str
    fields: dict[str, Any]
    wire: Wire
    head: bytes


class Member:
    """An address of the server.

    `answers` replaces the server's answer for a path, or for any ("*") but the upgrade. An answer is `SILENCE`, a
    status with its fields or bytes, None for the server's own, or a function that makes one of these from the request.
    """

    def __init__(self, name, multiplexes):
        self.name = name
        self.answers = {} if multiplexes else {"multiplex": refusal("no_such_page", 404)}
        self.refuses_connections = False
        self.connect_s = LATENCY_S
        #: How many connections were attempted.
        self.connections = 0

    def answer_to(self, request):
        if request.path == "multiplex" and not request.wire.process.multiplexes:
            return refusal("no_such_page", 404)
        answer = self.answers.get(request.path, None if request.path == "multiplex" else self.answers.get("*"))
        while callable(answer):
            answer = answer(request)
        return answer


class Direction:
    """One direction of a connection. As with TCP, nothing overtakes what is delayed or lost."""

    def __init__(self, world):
        self._world = world
        self._free_at_s = 0.0

    def delay(self, time_s=math.inf):
        """Hold back what is sent from now on until this time has passed."""
        self._free_at_s = max(self._free_at_s, self._world.now_s + time_s)

    def send(self, arrive):
        self.delay(self._world.latency_s())
        self._world.at(self._free_at_s, Timer(arrive))


class Wire:
    """A connection, which is the client's `Stream`."""

    def __init__(self, world, process, member, tls):
        self.world, self.process, self.member, self.tls = world, process, member, tls
        self.up, self.down = Direction(world), Direction(world)
        self.is_multiplexed = False
        self._received, self._has_ended, self._error, self._readable = b"", False, None, None
        self._server = world.server.dial()
        transport = self._server.transport
        transport.write, transport.writeSequence = self.reply, lambda pieces: self.reply(b"".join(pieces))
        transport.loseConnection = partial(world.after, 0, self.close_at_server)

    # ---- the client's end

    async def read(self):
        while not self._received and not self._has_ended:
            self._readable = self.process.signal()
            await self._readable.wait()
        if self._error and not self._received:
            raise self._error()
        data, self._received = self._received, b""
        return data

    async def write(self, data):
        if not self._has_ended:
            self.up.send(partial(self._arrive, data))

    def is_closed(self):
        return self._has_ended

    def close(self):
        if self in self.world.wires:
            self.world.wires.remove(self)
            self.end()
            self.up.send(self.close_at_server)

    def end(self, error=None):
        """Show the client the end of the connection, or an error of this class. The server notices nothing yet."""
        self._has_ended, self._error = True, error
        self._deliver(b"")

    def _deliver(self, data):
        self._received += b"" if self._has_ended else data
        readable, self._readable = self._readable, None
        if readable:
            self.process.callLater(0, readable.set)

    # ---- the member's end

    def reply(self, data):
        if self._server:
            self.is_multiplexed |= data.startswith(b"HTTP/1.1 101 ")
            for number, piece in enumerate(self.world.pieces(data)):
                self.down.delay(LATENCY_S * (1 + number / 10))
                self.down.send(partial(self._deliver, piece))

    def close_at_server(self):
        server, self._server = self._server, None
        if server:
            server.drop()
            self.down.send(self.end)

    def _arrive(self, data):
        if data.startswith(b"\x16") and not self.is_multiplexed:  # the start of a TLS handshake, which is no HTTP
            self.close_at_server()
            return
        if not self.is_multiplexed:
            head, _, body = data.partition(b"\r\n\r\n")
            self._serve(data, head, body, _http_response)
            return
        for number, kind, _, payload in multiplex.Decoder().feed(data):
            frame = multiplex.encode(number, kind, payload)
            if kind == multiplex.REQUEST:
                self._serve(frame, *payload.split(b"\n", 1), partial(multiplex.encode, number))
            elif self._server:
                self._server.channel.dataReceived(frame)

    def _serve(self, data, head, body, encode):
        if not self._server:
            return
        path, _, query = head.split()[1].decode().removeprefix("/v1/").partition("?")
        request = Request(self.world.now_s, path, json.loads(body) if body else dict(parse_qsl(query)), self, head)
        self.world.log.append(request)
        answer = self.member.answer_to(request)
        if answer is None:
            self._server.channel.dataReceived(data)
        elif answer is not SILENCE:
            status, content = answer
            self.reply(encode(status, content if isinstance(content, bytes) else json.dumps(content).encode()))


def _http_response(status, body):
    return b"HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


class ApiTestbed:
    """A server, its members `a`, `b` and `c`, and a process with a client that asks them in that order.

    It is a context manager. An exception that ends a background task, or that the server logs, fails the test.
    """

    def __init__(self, loop="asyncio", multiplexes=True):
        self.now_s = 0.0
        self._timers, self._order = [], count()
        with self._fake_monotonic_clock():
            self.server = ApiHarness()
        self.tree = self.server.member.tree
        self.commits = Direction(self)
        self._is_committing = False
        self.multiplexes = multiplexes
        self.members = {name: Member(name, multiplexes) for name in "abc"}
        #: The connections that their clients have not closed.
        self.wires = []
        self.log, self.errors = [], []
        self.process = Process(self, loop)
        self.processes = [self.process]
        self.client = self.new_client()

    def __enter__(self):
        def note_failure(event):
            if event.get("log_failure") and event.get("log_namespace", "").startswith("znoded"):
                self.errors.append(event["log_failure"].value)

        self.exits = ExitStack()
        self.exits.enter_context(self._fake_monotonic_clock())
        globalLogPublisher.addObserver(note_failure)
        self.exits.callback(globalLogPublisher.removeObserver, note_failure)
        return self

    def __exit__(self, *_):
        """End every task. Otherwise the garbage collector would run their `finally` blocks during a later test."""
        with self.exits:
            self.check = self.errors.clear
            for _ in range(20):
                self.run(0)
                for process in self.processes:
                    process.paused_until_s = 0
                    for cancel in list(process.tasks.values()):
                        process.enter(cancel)

    def new_client(self, members="abc", process=None, **options):
        with patch("random.shuffle", lambda _members: None):
            return Client((process or self.process).io, [(name, PORT) for name in members], **options)

    # ---- the network

    async def connect(self, process, host, port, tls):
        assert port == PORT
        member = self.members[host]
        member.connections += 1
        await process.io.sleep(member.connect_s)
        if member.refuses_connections:
            raise ConnectionRefusedError(host)
        self.wires.append(Wire(self, process, member, tls))
        return self.wires[-1]

    def latency_s(self):
        return LATENCY_S

    def pieces(self, data):
        """What the client receives when the server writes `data`."""
        return [data]

    def answer(self, path, answer, members="abc"):
        """Set an entry of these members' `answers`."""
        for name in members:
            self.members[name].answers[path] = answer

    def requests(self, path):
        return [request for request in self.log if request.path == path]

    def route(self, path):
        """The names of the members that got a request for this path, in order."""
        return "".join(request.wire.member.name for request in self.requests(path))

    def break_connections(self):
        for wire in self.wires:
            wire.close_at_server()

    # ---- time

    def _fake_monotonic_clock(self):
        """Make the server read the world's time. Its pipeline calls `time.monotonic`, and not the server's clock."""
        return patch.multiple(
            "time", monotonic=lambda: 1000 + self.now_s, monotonic_ns=lambda: round((1000 + self.now_s) * 1e9)
        )

    def at(self, time_s, timer):
        heapq.heappush(self._timers, (time_s, next(self._order), timer))
        return timer

    def after(self, delay_s, call, process=None):
        assert delay_s >= 0, "a reactor refuses a negative delay"
        return self.at(self.now_s + delay_s, Timer(call, process))

    def run(self, time_s=AT_ONCE_S, until=lambda: False):
        """Let this time pass, or less if `until()` becomes true. Returns whether it did."""
        end_s, clock = self.now_s + time_s, self.server.clock
        while True:
            self._run_due()
            self.check()
            if (is_reached := until()) or self.now_s >= end_s:
                return bool(is_reached)
            while self._timers and not self._timers[0][2].active():
                heapq.heappop(self._timers)
            next_s = min(clock.calls[0].getTime(), self._timers[0][0] if self._timers else end_s, end_s)
            clock.rightNow = self.now_s = max(next_s, self.now_s)

    def check(self):
        """Called whenever nothing more happens at the current time."""
        if self.errors:
            raise self.errors.pop(0)

    def _run_due(self):
        for _ in range(MAX_STEPS_AT_ONE_TIME):
            if not self._timers or self._timers[0][0] > self.now_s:
                self.server.clock.advance(0)
                if self.server.replica.collected and not self._is_committing:
                    self._is_committing = True
                    self.commits.send(self._commit)
                if not self._timers or self._timers[0][0] > self.now_s:
                    return
            self._fire(heapq.heappop(self._timers)[2])
        raise AssertionError("a task spins without waiting")

    def _fire(self, timer):
        call, process = timer.call, timer.process
        if call and process and process.paused_until_s > self.now_s:
            self.at(process.paused_until_s, timer)
        elif call:
            timer.cancel()
            process.enter(call) if process else call()

    def _commit(self):
        self._is_committing = False
        if self.server.replica.collected:
            self.server.replica.commit()

    # ---- for scripts

    def start(self, work):
        task = Task(self.process, work)
        self.run(0)
        return task

    def result(self, work, within_s=AT_ONCE_S):
        """The result of a coroutine or a task, which must end within this time. Raises its exception."""
        task = work if isinstance(work, Task) else self.start(work)
        self.run(within_s, lambda: task.is_done)
        return task.result()

    def refused(self, work, within_s=AT_ONCE_S):
        """The code of the ApiError that it must raise."""
        with pytest.raises(ApiError) as caught:
            self.result(work, within_s)
        return caught.value.code

    def results(self, works, within_s=AT_ONCE_S):
        """The results of coroutines that run at the same time."""
        return [self.result(task, within_s) for task in [self.start(work) for work in works]]

    def session(self, *arguments, **options):
        return self.result(self.client.session(*arguments, **options))

    def hold(self, session, lock="/lock", **options):
        """Take a lock that is free."""
        return self.result(self.client.lock(session, lock, **options), 2 * AT_ONCE_S)

    def wait_for(self, session, lock="/lock", **options):
        """Start a task that waits for a lock, and let its request arrive."""
        task = self.start(self.client.lock(session, lock, **options))
        self.run()
        return task

    def outage(self, time_s):
        """Let this time pass while no member answers and nothing commits, so that no session expires."""
        self.commits.delay(time_s)
        self.answer("*", SILENCE)
        self.run(time_s)
        self.answer("*", None)
        self.break_connections()

    def queue(self, lock="/lock"):
        """The keys below a lock, by their sequence numbers."""
        return sorted((key.decode() for key in self.tree.children.get(lock.encode(), ())), key=lambda key: key[-10:])

    def is_open(self, session):
        """Whether the server has this session."""
        return int(session.id, 16) in self.tree.sessions

    def delete(self, key):
        """Delete a key as an operator does."""
        self.server.done("txn", {"then": [{"op": "delete", "key": key}]})
