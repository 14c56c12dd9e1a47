"""Counts the calls and system calls that a request costs, in all threads of all servers together."""

from __future__ import annotations

import os
import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

from tests.jute.factory import i4, multi, request, string
from tests.methods.budgets.counted_server import CALLS, TICK, map_calls
from tests.methods.budgets.lockstep import Lockstep, are_asleep
from tests.support import codec
from tests.support.server_process import TWISTD, ServerProcess, free_port
from tests.support.socket_client import Wire
from tests.support.waiting import wait_until
from znoded.testing.local_cluster import LocalCluster, member_directory

#: How often each function was called, under "calls", and each system call, under "system_calls".
Counts = dict[str, Counter[str]]

CHECK = 13
KEY, VALUE = b"/key", bytes(100)
ROUNDS, BATCH = 11, 50
CALLS_FILE_BYTES = 1 << 28
#: These depend on the allocator and on the machine's clock source.
UNCOUNTED = ("brk", "mmap", "munmap", "mremap", "mprotect", "madvise", "clock_gettime", "gettimeofday")
#: After the election, for the members to exchange their first reports.
SETTLING_TICKS = 20
#: The clients send no pings, and must not become late.
SESSION_TIMEOUT_MS = 40_000
TOML = 'log.checkpoint_interval_ms = "1d"\n'


def _multi(number: int) -> list[tuple[int, bytes]]:
    creates = [(codec.CREATE, codec.create_body(b"%b/%04d-%d" % (KEY, number, each), VALUE)) for each in range(8)]
    return [(codec.MULTI, multi((CHECK, string(KEY) + i4(-1)), *creates, WRITE))]


READ = codec.GET_DATA, codec.path_body(KEY)
WRITE = codec.SET_DATA, codec.set_data_body(KEY, VALUE)
#: The requests that are sent in one segment, given a number that is new each time.
WORKLOADS = {
    "read": lambda _: [READ],
    "write": lambda _: [WRITE],
    "multi": _multi,
    f"{BATCH}_reads": lambda _: [READ] * BATCH,
    f"{BATCH}_writes": lambda _: [WRITE] * BATCH,
}


class CountedServer(ServerProcess):
    """A server under `counted_server`. It runs the Python code `prelude` first."""

    def __init__(self, directory: Path, toml: str, prelude: str) -> None:
        super().__init__(directory, toml)
        self._program = f"{prelude}\nfrom tests.methods.budgets.counted_server import main; main()"
        with (directory / CALLS).open("wb") as file:
            file.truncate(CALLS_FILE_BYTES)
        self._calls = map_calls(directory)

    def _command(self) -> list[str]:
        return [self._program if word == TWISTD else word for word in super()._command()]

    def new_calls(self) -> list[str]:
        """The functions that it has called since this was last asked."""
        return self._calls.read(self._calls.find(b"\0") - self._calls.tell()).decode().splitlines()


class Meter:
    """Sends requests to servers that run in lockstep, the leader first. `clients` are by the mode of their server."""

    def __init__(self, servers: list[CountedServer], lockstep: Lockstep, clients: dict[str, Wire]) -> None:
        self.clients = clients
        self.servers = servers
        self.lockstep = lockstep
        self._xid = 1

    def measure(self, mode: str, workload: str) -> Counts:
        """The counts of the round at the lower quartile, which leaves out first uses and periodic timers."""
        rounds = [self._round(self.clients[mode], WORKLOADS[workload](self._xid)) for _ in range(ROUNDS)]
        return {kind: sorted((each[kind] for each in rounds), key=Counter.total)[ROUNDS // 4] for kind in rounds[0]}

    def _round(self, client: Wire, requests: list[tuple[int, bytes]]) -> Counts:
        system_calls = self.exchange(client, requests)
        calls = Counter(name for server in self.servers for name in server.new_calls())
        return {"calls": calls, "system_calls": system_calls}

    def exchange(self, client: Wire, requests: list[tuple[int, bytes]]) -> Counter[str]:
        """Run the servers until they have answered. Returns their system calls."""
        system_calls: Counter[str] = Counter()
        received = bytearray()

        def is_answered() -> bool:
            system_calls.update(self.lockstep.run())
            with suppress(BlockingIOError):
                received.extend(client.socket.recv(1 << 20))
            return len(codec.split_frames(received)[0]) == len(requests)

        client.send(b"".join(request(xid, *each) for xid, each in enumerate(requests, self._xid + 1)))
        self._xid += len(requests)
        wait_until(is_answered, lambda: "no reply:\n" + "\n".join(server.log() for server in self.servers))
        for reply in map(codec.reply_of, codec.split_frames(received)[0]):
            assert not reply.error, reply
            assert not reply.body.startswith(i4(-1)), f"a multi failed: {reply}"
        for name in UNCOUNTED:
            del system_calls[name]
        if not hasattr(os, "RWF_DSYNC"):  # this build of Python needs two system calls for a durable write
            system_calls -= Counter(fdatasync=system_calls["pwritev"])
        return system_calls


def _wait_until_idle(cluster: LocalCluster[CountedServer]) -> None:
    """Wait until a tick is safe. One during an fsync would look like a slow disk, which the members report for long."""

    def is_idle() -> bool:
        for server in cluster:
            server.check_alive()
        return are_asleep([server.pid for server in cluster])

    wait_until(is_idle, "the servers never become idle", ignoring=OSError)


def _start(cluster: LocalCluster[CountedServer]) -> None:
    """Start the servers, and move their clocks until they serve."""

    def tick() -> None:
        for server in cluster:
            os.kill(server.pid, TICK)
            _wait_until_idle(cluster)

    def serves_after_a_tick() -> bool:
        tick()
        return all(server.serves() for server in cluster)

    for server in cluster:
        server.launch()
    for server in cluster:
        server.wait_until(server.new_calls)  # it handles the signal by then
    cluster[0].wait_until(serves_after_a_tick)
    for _ in range(SETTLING_TICKS):
        tick()


@contextmanager
def metered(directory: Path, size: int, prelude: str = "") -> Iterator[Meter]:
    """Run so many servers inside the block."""
    numbers = range(1, size + 1)
    peers = "".join(f'cluster.members.{number}.peer = "127.0.0.1:{free_port()}"\n' for number in numbers)
    tomls = [f"{TOML}member = {number}\n{peers}" for number in numbers] if size > 1 else [TOML]
    cluster = LocalCluster(
        [CountedServer(member_directory(directory, number), toml, prelude) for number, toml in enumerate(tomls, 1)]
    )
    with ExitStack() as stack:
        for server in cluster:
            stack.callback(server.kill)
        _start(cluster)
        leader = cluster.leader()
        servers = [leader, *(server for server in cluster if server is not leader)]
        modes = ("leader", "follower") if size > 1 else ("standalone",)
        clients = {mode: stack.enter_context(Wire(server.port)) for mode, server in zip(modes, servers, strict=False)}
        for client in clients.values():
            assert client.shake(timeout_ms=SESSION_TIMEOUT_MS)
        assert clients[modes[0]].ask(request(1, codec.CREATE, codec.create_body(KEY, VALUE))) == (1, 0)
        for client in clients.values():
            client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.socket.setblocking(False)
        _wait_until_idle(cluster)  # only a quorum has stored the create yet
        yield Meter(servers, stack.enter_context(closing(Lockstep([server.pid for server in servers]))), clients)


def measure_all(directory: Path, size: int) -> dict[str, dict[str, Counts]]:
    """The counts by the mode of the client's server, and by workload."""
    with metered(directory, size) as meter:
        return {mode: {workload: meter.measure(mode, workload) for workload in WORKLOADS} for mode in meter.clients}
