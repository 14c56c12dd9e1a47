"""Simulates clients that follow all changes through the native API's watch streams while members fail.

The watchers must get every event once and in order, except for those that history compaction has dropped. In a run with
proxies they also connect to proxies, and other clients take a lock through the API.

To see one run:   python -m tests.methods.simulation.streams SEED
To try many:      python -m tests.methods.simulation.streams SEED COUNT
"""

from __future__ import annotations

import json
import random
import sys
import tempfile
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from itertools import groupby
from math import inf
from operator import attrgetter
from pathlib import Path
from typing import Any
from unittest.mock import Mock

from twisted.internet.defer import CancelledError, Deferred
from twisted.python.failure import Failure

from tests.methods.simulation.machine import Machine, quick_directory
from tests.methods.simulation.proxies import Server
from tests.methods.simulation.simulation import Simulation
from tests.methods.simulation.world import Process
from tests.zab_raft.core.history import require
from znoded.api.allowance import Allowance
from znoded.api.backend import Backend
from znoded.api.calls import Form
from znoded.api.errors import ApiError
from znoded.api.items import item_of
from znoded.api.keys.operations import Operations
from znoded.api.transport.dispatch import Api
from znoded.api.watches.changes import WatchStream
from znoded.api.watches.feed import Feed
from znoded.api.watches.lines import EVENTS
from znoded.config import Config
from znoded.config.schema import HistoryConfig
from znoded.net.http.backpressure import Unread
from znoded.tree.acl import SUPER
from znoded.tree.history.history import Change

WATCHERS = 4
#: What a stream may end with: its client goes on elsewhere.
PASSING = {"not_leader", "stopping", "busy", "slow_reader"}
LOOK_S = 0.1
#: So small that a run fills many blocks, and that the history of every other seed is compacted again and again.
BLOCK_CHANGES = 4
SHORT_HISTORY_BYTES = 2_000
FUTURE = 1 << 40
LATENCY_S = 0.002

EventLine = tuple[int, tuple[tuple[str, str], ...]]


class StreamMachine(Machine):
    """A simulated machine whose member also serves watch streams."""

    simulation: StreamSimulation

    def _run(self, process: Process) -> None:
        super()._run(process)
        self.simulation.serve_api(self)


class Connection:
    """The connection that a server writes one watch stream to. Data in flight is lost when it breaks."""

    def __init__(self, watcher: Watcher, process: Process) -> None:
        self.watcher = watcher
        self.process = process
        self.stream: WatchStream | None = None
        self.blocked = False
        self.is_broken = False

    def send(self, data: bytes) -> None:
        self.watcher.world.at(LATENCY_S, "a stream's lines", partial(self._deliver, data))

    def _deliver(self, data: bytes) -> None:
        if self.watcher.connection is self and not self.is_broken:
            for text in data.splitlines():
                if text.startswith(b"{"):
                    self.watcher.on_line(json.loads(text))

    def finish(self) -> None: ...

    def abort(self) -> None: ...

    def break_off(self) -> None:
        """The connection is gone; the member learns it at once, if it is there."""
        self.is_broken = True
        if self.stream is not None:
            self.process.run(self.stream.end)


class Watcher:
    """A client that watches the whole tree from the first revision, and resumes where it was after a disconnect.

    It breaks or blocks its own connection at random. It also reads past revisions, and tries to watch from a future
    one.
    """

    def __init__(self, simulation: StreamSimulation, number: int) -> None:
        self.simulation = simulation
        self.world = simulation.world
        self.name = f"watcher {number}"
        self.chance = random.Random(f"{simulation.seed} {number}")
        self.after = 0
        self.received: list[EventLine] = []
        #: Behind the first revision and up to the second, the history was gone.
        self.gaps: list[tuple[int, int]] = []
        self.connection: Connection | None = None
        self.world.at(self.chance.random(), self.name, self._look)

    def _look(self) -> None:
        """Connect if there is no connection, and make trouble for the one there is."""
        connection = self.connection
        if connection is None:
            self._connect()
        elif not connection.process.is_alive:
            self.connection = None
        elif self.simulation.is_calm:
            self._unblock(connection)
        else:
            kind = self.chance.random()
            if kind < 0.01:
                self.simulation.reached["stream broken"] += 1
                connection.break_off()
                self.connection = None
            elif kind < 0.05:
                connection.blocked = True
            elif kind < 0.2:
                self._unblock(connection)
            elif kind < 0.4:
                self._ask(self._read_the_past if kind < 0.35 else self._watch_the_future)
        self.world.at(LOOK_S, self.name, self._look)

    def _ask(self, question: Callable[[Backend, Feed], Coroutine[Any, Any, None]]) -> None:
        """Ask something of any member, beside the stream."""
        machine = self.chance.choice(self.simulation.servers)
        if machine.serves and machine.has_joined and machine.process:
            backend, feed = self.simulation.apis[machine.number]
            machine.process.run(lambda: Deferred.fromCoroutine(question(backend, feed)).addErrback(self._failed, None))

    async def _read_the_past(self, backend: Backend, feed: Feed) -> None:
        """Read the tree at a revision seen earlier. It must match, or be refused, but never as a future revision."""
        if not self.received:
            return
        revision, _ = self.chance.choice(self.received)
        request = {"prefix": "/", "revision": revision, "limit": 10_000, "keys_only": False}
        try:
            answer = await Operations(backend).range(request, (SUPER,), Allowance(lambda: inf))
        except ApiError as error:
            require(
                error.code != "future_revision",
                "revisions stay",
                f"{self.name} saw {revision}, and it is in the future",
            )
            self.simulation.reached[f"past {error.code}"] += 1
            return
        nodes = self.simulation.reference.steps[revision].state.nodes
        wanted = [item_of(path, node) for path, node in sorted(nodes.items())]
        require(
            answer["items"] == wanted, "past reads agree", f"{self.name} reads another tree than that of {revision}"
        )
        self.simulation.reached["past read"] += 1

    async def _watch_the_future(self, backend: Backend, feed: Feed) -> None:
        api = Api(
            backend=backend,
            feed=feed,
            locks=Mock(),
            large_calls=Mock(),
            reservations=Mock(),
            requests=Mock(),
            in_flight={},
        )
        try:
            await api._watch(Mock(getHeader=lambda _name: None), {"prefix": "/", "after": FUTURE}, (SUPER,))
            code = "a stream"
        except ApiError as error:
            code = error.code
        require(
            code in {"future_revision", *PASSING}, "no future start", f"{self.name} watches the future, and gets {code}"
        )
        self.simulation.reached[code] += 1

    def _unblock(self, connection: Connection) -> None:
        if connection.blocked:
            connection.blocked = False
            if connection.stream is not None:
                connection.process.run(connection.stream.resumed)

    def _connect(self) -> None:
        machine = self.simulation.some_server(self.chance, lambda each: each.serves and each.has_joined)
        if machine is None:
            return
        assert machine.process is not None
        self.connection = Connection(self, machine.process)
        machine.process.run(partial(self._begin, *self.simulation.apis[machine.number], self.connection))

    def _begin(self, backend: Backend, feed: Feed, connection: Connection) -> None:
        opening: Deferred[Any] = Deferred.fromCoroutine(self._open(backend, feed, connection))
        opening.addErrback(self._failed, connection)

    async def _open(self, backend: Backend, feed: Feed, connection: Connection) -> None:
        after = self.after
        await backend.read_barrier()
        if self.connection is not connection or connection.is_broken:
            return
        require(
            after <= backend.revision,
            "revisions stay",
            f"{self.name} saw {after}, and {backend.revision} is newest",
        )
        oldest = backend.history.oldest
        if after < oldest:
            # A short history, or a wall clock that was set on.
            self.simulation.reached["compacted"] += 1
            self.gaps.append((after, oldest))
            self.after = after = oldest
        connection.stream = WatchStream(feed, Form(), b"/", True, after, (SUPER,))
        connection.stream.open(connection)
        self.simulation.reached["stream"] += 1

    def _failed(self, failure: Failure, connection: Connection | None) -> None:
        if failure.check(ApiError, CancelledError):
            if self.connection is connection:
                self.connection = None
        else:
            self.world.fault = self.world.fault or failure.getTraceback()

    def lacks(self, revision: int) -> bool:
        """Whether the revision had been compacted away before this watcher could receive it."""
        return any(after < revision <= oldest for after, oldest in self.gaps)

    def on_line(self, line: dict[str, Any]) -> None:
        """Record a line of the stream, and check that revisions do not go back."""
        if line["type"] == "error":
            code, oldest = line["error"]["code"], line["error"].get("oldest", 0)
            is_gone = code == "compacted" and oldest > self.after
            require(
                is_gone or code in PASSING, "stream stays open", f"{self.name} behind {self.after}: {line['error']}"
            )
            self.connection = None
            return
        revision = line["revision"]
        if line["type"] == "progress":
            require(
                revision >= self.after,
                "progress order",
                f"{self.name} is told of progress to {revision} behind {self.after}",
            )
        else:
            require(revision > self.after, "event order", f"{self.name} is told of {revision} behind {self.after}")
            events = tuple((event["event"], event["key"]) for event in line["events"])
            self.received.append((revision, events))
        self.after = revision


class StreamSimulation(Simulation):
    """A simulation with watchers. At the end it compares the events that they received with the committed changes."""

    module = "tests.methods.simulation.streams"
    may_have_operations = False
    #: A move leaves gaps in the history, which the watchers here take for faults.
    may_have_tenant = False

    def __init__(self, seed: int, directory: Path, show: bool = False) -> None:
        super().__init__(seed, directory, show)
        self.watchers = [Watcher(self, number) for number in range(WATCHERS)]
        #: By the number of the member or proxy, of its last process.
        self.apis: dict[int, tuple[Backend, Feed]] = {}
        self.features.api.are_wanted |= bool(self.proxies.hosts)

    def serve_api(self, server: Server) -> None:
        """Called by the process of a member or proxy that has just begun."""
        member = server.member
        server.tree.history.log.block_changes = BLOCK_CHANGES
        backend = self.features.api.routes_of(server).backend
        feed = Feed(
            state=backend.state,
            availability=backend.availability,
            limiter=backend.limiter,
            reactor=backend.reactor,
            reads=backend.reads,
            waiting=backend.waiting,
            explain=backend.tenants.explain,
            unread=Unread(member.reactor, member.state.limits.api_unread_bytes, lambda _count: None),
        )
        feed.start()
        self.apis[server.number] = backend, feed

    proxy_began = serve_api

    def config_of(self, number: int) -> Config:
        config = super().config_of(number)
        return replace(config, history=HistoryConfig(bytes=SHORT_HISTORY_BYTES)) if self.seed % 2 else config

    def _machine(self, number: int) -> Machine:
        machine = StreamMachine(self, number)
        machine.rate = self.chance.uniform(1 / self.trouble.skew, 1.0)
        machine.disk.write_s = self.trouble.write_s
        return machine

    def _check_end(self) -> None:
        super()._check_end()
        leader = self.leader()
        assert leader is not None
        newest = leader.member.state.zxid
        self._await("watchers that are told all", lambda: all(watcher.after >= newest for watcher in self.watchers))
        everything: dict[int, EventLine] = {each[0]: each for each in event_lines(all_changes(leader))}
        # What the leader's history no longer has is known from what was applied.
        for revision, step in self.reference.steps.items():
            if events := tuple((EVENTS[kind], path.decode()) for kind, path, _ in step.events if kind in EVENTS):
                everything.setdefault(revision, (revision, events))
        for watcher in self.watchers:
            for each in watcher.received:
                same = everything.setdefault(each[0], each)
                require(each == same, "no lost event", f"{watcher.name} was told {each}, and it was {same}")
        for watcher in self.watchers:
            wanted = [each for each in sorted(everything.values()) if each[0] <= newest and not watcher.lacks(each[0])]
            received = [each for each in watcher.received if each[0] <= newest]
            missed = [each for each in wanted if each not in received][:3]
            require(
                received == wanted,
                "no lost event",
                f"{watcher.name} was told {len(received)} of {len(wanted)}; missed {missed}",
            )
        self.reached["event told"] += sum(len(watcher.received) for watcher in self.watchers)


def all_changes(machine: Machine) -> list[Change]:
    """Everything that the history of a member has."""
    tree = machine.tree
    changes: list[Change] = []
    after = tree.history.oldest
    while portion := tree.history.changes(after, tree.zxid, 1_000):
        changes += portion
        after = portion[-1].revision
    return changes


def event_lines(changes: list[Change]) -> list[EventLine]:
    """What a watch of everything is told of these changes."""
    lines = []
    for revision, of_revision in groupby(changes, attrgetter("revision")):
        events = tuple((EVENTS[each.kind], each.path.decode()) for each in of_revision if each.kind in EVENTS)
        if events:
            lines.append((revision, events))
    return lines


def run(seed: int, show: bool = False) -> StreamSimulation:
    """One run, in a directory of its own."""
    with tempfile.TemporaryDirectory(dir=quick_directory()) as directory:
        simulation = StreamSimulation(seed, Path(directory), show)
        simulation.run()
    return simulation


if __name__ == "__main__":
    first, count = int(sys.argv[1]), int(sys.argv[2]) if len(sys.argv) > 2 else 1
    for each in range(first, first + count):
        print(each, dict(run(each, show=count == 1).reached))
