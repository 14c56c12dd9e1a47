"""What tenants cost, and what one tenant's flood does to its neighbour: python -m bench.tenants [FIRST_PORT]"""

from __future__ import annotations

import json
import socket
import struct
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from multiprocessing.connection import wait
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

from bench.cell import MEMBERS, Cluster, ZnodedMember
from bench.driver import Result, driver_cell, load
from bench.server import LOOPBACK
from znoded.jute.frames import FrameSplitter, frame
from znoded.jute.ops import PING_XID, Op
from znoded.jute.records import ConnectRequest, SetDataRequest
from znoded.tree.acl import digest_id

FIRST_PORT = 27_400
SUPERUSER = "super:bench"
POLICIES = "/zookeeper/tenants"
RATE, FLOOD_FACTOR, FLOOD_CONNECTIONS = 50, 100, 30
SESSION_TIMEOUT_MS = 4000
FLOOD_WARM_UP_S, FLOOD_S = 2.0, 7.0
TENANTS = 1000
#: Everything is checked and counted for each request, and nothing is reached.
WIDE_POLICY = {
    **dict.fromkeys(("max_znodes", "max_bytes", "max_value_bytes", "reads_per_second", "writes_per_second"), 10**9),
    "roles": {"writer": ["ip:127.0.0.0/8"]},
}
#: Mode of the load driver, and requests in flight on each connection.
WORKLOADS = (("get", 1), ("get", 16), ("set", 1), ("set", 16))


class Member(ZnodedMember):
    def configuration(self) -> str:
        return f'{super().configuration()}[auth]\nsuper_digest = "{digest_id(SUPERUSER.encode()).decode()}"\n'


@contextmanager
def running_cell(first_port: int) -> Iterator[tuple[list[int], Any]]:
    """The client ports of three members, and a superuser's client."""
    ports = count(first_port)
    clients, peers, admins = ([next(ports) for _ in range(MEMBERS)] for _ in range(3))
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        cell = Cluster([Member(Path(directory, str(n)), n, clients, peers, admin) for n, admin in enumerate(admins, 1)])
        stack.callback(cell.stop)
        cell.start()
        root = KazooClient(f"{LOOPBACK}:{clients[0]}", auth_data=[("digest", SUPERUSER)])
        root.start()
        stack.callback(root.stop)
        yield clients, root


def set_policies(root: Any, policies: dict[str, dict[str, Any]]) -> None:
    root.ensure_path(POLICIES)
    transaction = root.transaction()
    for name, policy in policies.items():
        transaction.create(f"{POLICIES}/{name}", json.dumps(policy).encode())
    if any(isinstance(result, Exception) for result in transaction.commit()):
        sys.exit("the policies were refused")


class Flooder:
    """A session that sends writes whether they are answered or not, and pings as a client does."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((LOOPBACK, port))
        self.socket.sendall(frame(ConnectRequest(0, 0, SESSION_TIMEOUT_MS, 0, bytes(16), False).encode()))
        self._splitter = FrameSplitter(1 << 20)
        while not self._splitter.feed(self.socket.recv(4096)):
            pass
        self.socket.setblocking(False)
        self.unsent = bytearray()
        self.writes = 0
        self.heard_s = time.monotonic()
        self.longest_silence_s = 0.0
        self.is_lost = False

    def send(self) -> None:
        try:
            del self.unsent[: self.socket.send(self.unsent)]
        except BlockingIOError:
            pass
        except OSError:
            self.is_lost = True

    def receive(self) -> None:
        try:
            data = self.socket.recv(1 << 16)
        except OSError:
            data = b""
        self.is_lost |= not data
        self.writes += sum(struct.unpack_from(">iqi", reply)[::2] == (1, 0) for reply in self._splitter.feed(data))
        now_s = time.monotonic()
        self.longest_silence_s, self.heard_s = max(self.longest_silence_s, now_s - self.heard_s), now_s


def flood(flooders: list[Flooder], time_s: float) -> float:
    """Offer FLOOD_FACTOR times the rate for this long. Returns the writes that succeeded, a second."""
    write = frame(struct.pack(">ii", 1, Op.SET_DATA) + SetDataRequest(b"/noisy", bytes(100), -1).encode())
    began_s, before = time.monotonic(), sum(each.writes for each in flooders)
    offered = pings = 0
    while (elapsed_s := time.monotonic() - began_s) < time_s:
        due = int(elapsed_s * RATE * FLOOD_FACTOR / len(flooders))
        pings_due = int(elapsed_s * 3000 / SESSION_TIMEOUT_MS)
        data = write * (due - offered) + frame(struct.pack(">ii", PING_XID, Op.PING)) * (pings_due - pings)
        offered, pings = due, pings_due
        alive = {each.socket: each for each in flooders if not each.is_lost}
        for each in alive.values():
            each.unsent += data
            each.send()
        for readable in wait(alive, 0):
            alive[readable].receive()
        time.sleep(0.05)
    return (sum(each.writes for each in flooders) - before) / elapsed_s


def measure_flood(ports: list[int], root: Any) -> None:
    root.create("/noisy")
    set_policies(root, {"noisy": {"writes_per_second": RATE}})
    neighbour: dict[str, Any] = {"prefix": "/bench", "connections": 3, "warm_up": 0.3}
    quiet = load(ports, "set", seconds=4, **neighbour)
    flooders = [Flooder(ports[number % MEMBERS]) for number in range(FLOOD_CONNECTIONS)]
    flood(flooders, FLOOD_WARM_UP_S)
    with ThreadPoolExecutor() as pool:
        beside = pool.submit(load, ports, "set", seconds=FLOOD_S - 1, **neighbour)
        rate = flood(flooders, FLOOD_S)
    silence_s = max(each.longest_silence_s for each in flooders)
    print(
        f"flood of {RATE * FLOOD_FACTOR} writes/s, {FLOOD_CONNECTIONS} connections, limit {RATE}: {rate:.1f}/s served"
    )
    print(f"  sessions lost: {sum(each.is_lost for each in flooders)}; longest time without a reply: {silence_s:.2f} s")
    print(f"  neighbour's write p99: {quiet['p99_ms']:.2f} ms quiet, {beside.result()['p99_ms']:.2f} ms in the flood")
    for each in flooders:
        each.socket.close()


def throughputs(ports: list[int]) -> list[Result]:
    options: dict[str, Any] = {"prefix": "/bench", "connections": 99, "seconds": 2, "warm_up": 0.3}
    return [load(ports, mode, depth=depth, **options) for mode, depth in WORKLOADS]


def main(first_port: int) -> None:
    with running_cell(first_port) as (ports, root):
        load(ports, "fill", prefix="/bench", connections=3)
        without = throughputs(ports)
        set_policies(root, dict.fromkeys(["bench", *(f"tenant-{n}" for n in range(1, TENANTS))], WIDE_POLICY))
        for (mode, depth), before, after in zip(WORKLOADS, without, throughputs(ports), strict=True):
            print(
                f"{mode}, {depth:>2} in flight: {before['requests_per_s']:>8,.0f}/s without tenants, "
                f"{after['requests_per_s']:>8,.0f}/s with {TENANTS}; driver's CPU {driver_cell([before, after])}"
            )
        measure_flood(ports, root)


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else FIRST_PORT)
