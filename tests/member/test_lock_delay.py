"""Lock-delay on members: clients of any kind just wait, across a restart and a change of the leader."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.server.harness import ServerHarness, create
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.socket_client import RawClient
from tests.support.waiting import wait_until
from znoded.member.application import costs_of, flow_of
from znoded.server.monitors import housekeeping
from znoded.tree.proposals import expire_session
from znoded.zab_raft.replica.loop.own_proposals import OwnProposals
from znoded.zab_raft.replica.loop.throttle import Throttle

TOML = "tick_ms = 100\n"
TIMEOUT_MS = 500
DELAY_MS = 2_000
WAIT_TIMEOUT_S = 20.0
EPHEMERAL_SEQUENTIAL = 3
RETRY = {"max_tries": -1, "delay": 0.05, "backoff": 1, "max_delay": 0.1}


@pytest.fixture
def connect() -> Iterator[Callable[[str], KazooClient]]:
    with ExitStack() as clients:

        def connected(addresses: str) -> KazooClient:
            client = KazooClient(addresses, timeout=2.0, connection_retry=RETRY, command_retry=RETRY)
            client.start()
            clients.callback(client.close)
            clients.callback(client.stop)
            return client

        yield connected


def fall_silent_with_the_lock(client: KazooClient, port: int) -> float:
    """Somebody takes the lock, which has a delay, and is not heard of again: when that was."""
    client.create("/zookeeper/lock_delay/lock", b"%d" % DELAY_MS, makepath=True)
    client.create("/lock")
    holder = RawClient(port, TIMEOUT_MS)
    holder.create(b"/lock/vanished__lock__", EPHEMERAL_SEQUENTIAL)
    silent_s = time.monotonic()
    holder.close()
    return silent_s


def expect_delay(client: KazooClient, silent_s: float) -> None:
    """A plain Kazoo lock is not to be had before both the session's timeout and the delay are over."""
    assert client.Lock("/lock").acquire(timeout=WAIT_TIMEOUT_S)
    assert time.monotonic() - silent_s > (TIMEOUT_MS + DELAY_MS) / 1000


def test_a_lock_is_free_a_delay_after_its_holder_expired(
    start_server: Callable[..., ServerProcess], connect: Callable[[str], KazooClient]
) -> None:
    server = start_server(TOML)
    client = connect(server.address)
    expect_delay(client, fall_silent_with_the_lock(client, server.port))


@pytest.mark.tier("ci")
def test_a_delay_goes_on_behind_a_restart(
    start_server: Callable[..., ServerProcess], connect: Callable[[str], KazooClient]
) -> None:
    server = start_server(TOML)
    client = connect(server.address)
    silent_s = fall_silent_with_the_lock(client, server.port)
    wait_until_it_is_kept(client)
    server.kill()
    server.start()
    expect_delay(client, silent_s)


@pytest.mark.tier("servers")
def test_a_delay_goes_on_under_another_leader(tmp_path: Path, connect: Callable[[str], KazooClient]) -> None:
    with CellProcesses(tmp_path, lambda _number: TOML) as cell:
        leader = cell.leader()
        client = connect(",".join(member.address for member in cell if member is not leader))
        silent_s = fall_silent_with_the_lock(client, next(member for member in cell if member is not leader).port)
        wait_until_it_is_kept(client)
        leader.kill()
        expect_delay(client, silent_s)


@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize("wall_ms", [1 << 60, 0])
def test_a_delay_ends_by_the_clock_that_nobody_sets(monkeypatch: pytest.MonkeyPatch, leads: bool, wall_ms: int) -> None:
    server = ServerHarness()
    monkeypatch.setattr(server.member.state, "monotonic_ms", lambda: round(server.clock.seconds() * 1000))
    monkeypatch.setattr(type(server.member.availability), "ends_sessions", leads)
    keep_a_lock(server)
    monkeypatch.setattr(housekeeping, "wall_ms", lambda: wall_ms)
    server.clock.advance(housekeeping.DELAYS_CHECK_S)
    server.clock.advance(DELAY_MS / 1000 - 0.001)
    assert server.replica.collected == []
    monkeypatch.setattr(type(server.member.availability), "ends_sessions", True)  # it leads now, and knows since when
    server.clock.advance(housekeeping.DELAYS_CHECK_S)
    server.replica.commit()
    assert not server.member.tree.kept


def keep_a_lock(server: ServerHarness) -> None:
    holder, other = server.client(), server.client()
    other.send(create(1, b"/zookeeper/lock_delay"), create(2, b"/zookeeper/lock_delay/lock", b"%d" % DELAY_MS))
    other.send(create(3, b"/lock"))
    holder.send(create(4, b"/lock/x__lock__", flags=EPHEMERAL_SEQUENTIAL))
    server.replica.commit()
    attach = server.member.tree.sessions[holder.session_id].attach
    server.member.backend.propose([expire_session(0, holder.session_id, attach, server.replica.term)])
    server.replica.commit()
    assert list(server.member.tree.kept) == [b"/lock/kept-x__lock__0000000000"]


def test_a_delay_ends_while_writes_are_stopped_and_its_command_does_not_pile_up(monkeypatch):
    server = ServerHarness()
    monkeypatch.setattr(server.member.state, "monotonic_ms", lambda: round(server.clock.seconds() * 1000))
    keep_a_lock(server)
    own = OwnProposals(bytes)
    throttle = Throttle(
        own,
        flow_of,
        costs_of(server.member.tree),
        limit_bytes=1 << 20,
        waiting_limit_bytes=1 << 20,
        clock_s=server.clock.seconds,
    )
    throttle.tick(0, is_limited=True)
    monkeypatch.setattr(server.replica, "propose", lambda commands: throttle.add(commands) or True)
    for _ in range(round(2 * DELAY_MS / 1000 / housekeeping.DELAYS_CHECK_S)):
        server.clock.advance(housekeeping.DELAYS_CHECK_S)
        server.replica.collected += own.take()
        server.replica.commit()
    assert (throttle.count, server.member.tree.kept) == (0, {})


def wait_until_it_is_kept(client: KazooClient) -> None:
    """The lock's znode gets another name when its session ends."""
    wait_until(lambda: client.get_children("/lock")[0].startswith("kept-"), "the session to expire")
