"""What a member measures of its clients."""

from __future__ import annotations

import pytest

from tests.member.follower import FollowerHarness
from tests.server.harness import ServerHarness, auth, close, create, get_children, get_data, ping, set_data
from znoded.common.metrics.metric import monitor_values
from znoded.server.delivery import delivery


def monitor(server: ServerHarness) -> dict[str, int | float | str]:
    return monitor_values(server.member.words.server.metrics())


def test_mntr_has_the_keys_that_collectors_read() -> None:
    assert monitor(ServerHarness()).keys() >= {
        "version", "server_state", "avg_latency", "max_latency", "min_latency", "packets_received", "packets_sent",
        "num_alive_connections", "outstanding_requests", "uptime", "znode_count", "watch_count", "ephemerals_count",
        "approximate_data_size", "global_sessions", "local_sessions", "open_file_descriptor_count",
        "max_file_descriptor_count", "connection_drop_probability", "auth_failed_count", "p99_readlatency",
    }  # fmt: skip


def test_reads_and_writes_are_timed_and_pings_are_not() -> None:
    server = ServerHarness()
    client = server.client()
    client.send(get_data(1, b"/"), get_children(2, b"/"), get_data(3, b"/none"), ping(), create(4, b"/a"))
    server.replica.commit()
    assert (monitor(server)["cnt_readlatency"], monitor(server)["cnt_updatelatency"]) == (3, 1)


def test_a_read_s_latency_includes_its_wait_for_the_leader() -> None:
    server = FollowerHarness()
    client = server.client()
    server.replica.confirms = None
    client.send(get_data(1, b"/"))
    server.clock.advance(0.25)
    server.replica.read_requests[0](True)
    assert client.replies() == [(1, 0)]
    assert server.member.stats.reads.min_s >= 0.25


def test_watches_count_until_they_fire_and_their_delay_begins_at_the_write(monkeypatch: pytest.MonkeyPatch) -> None:
    server = ServerHarness()
    first, second = server.client(), server.client()
    for client in (first, second):
        client.send(get_data(1, b"/", watch=True), get_children(2, b"/", watch=True))
    assert monitor(server)["watch_count"] == 4
    first.send(create(3, b"/a"))
    later_ms = delivery.wall_ms() + 3_000
    monkeypatch.setattr(delivery, "wall_ms", lambda: later_ms)
    server.replica.commit()
    delays = server.member.stats.watch_delays
    assert (monitor(server)["watch_count"], delays.count, delays.min_s >= 3) == (2, 2, True)
    second.send(get_children(3, b"/", watch=True))
    second.drop()
    assert monitor(server)["watch_count"] == 1


@pytest.mark.parametrize(
    ("names", "given", "result"), [([], b"any", "skip"), (["a", "b"], b"", "skip"), (["a", "b"], b"b", "success")]
)
def test_the_scheme_ensemble_lets_a_client_of_this_ensemble_in(names: list[str], given: bytes, result: str) -> None:
    server = ServerHarness(**{"auth.ensemble_names": names})
    client = server.client()
    client.send(auth(b"ensemble", given))
    assert (client.replies(), len(client.connection.identities)) == ([(-4, 0)], 1)
    assert monitor(server)[f"ensemble_auth_{result}"] == 1


def test_a_client_of_another_ensemble_is_disconnected_without_an_error_and_writes_nothing() -> None:
    server = ServerHarness(**{"auth.ensemble_names": ["a"]})
    client = server.client()
    client.send(auth(b"ensemble", b"\xff"), set_data(1, b"/"))
    assert (client.replies(), client.is_closed, server.replica.collected) == ([], True, [])
    assert (monitor(server)["ensemble_auth_fail"], monitor(server)["auth_failed_count"]) == (1, 0)


def test_failed_authentications_are_counted() -> None:
    server = ServerHarness()
    server.client().send(auth(b"unknown", b""))
    assert monitor(server)["auth_failed_count"] == 1


def test_bytes_count_once_although_they_wait_for_the_leader_or_for_the_rest_of_their_frame() -> None:
    server = FollowerHarness()
    client = server.client()
    before, frame = server.member.stats.received_bytes, get_data(1, b"/")
    server.replica.confirms = None
    client.send(frame[:5])
    client.send(frame[5:])
    while server.replica.read_requests:
        server.replica.read_requests.pop()(True)
    assert (client.replies(), server.member.stats.received_bytes - before) == ([(1, 0)], len(frame))


def test_a_connection_is_dropped_if_its_client_goes_without_closing_the_session() -> None:
    server = ServerHarness()
    closes, drops = server.client(), server.client()
    closes.send(close(1))
    server.replica.commit()
    closes.drop()
    assert monitor(server)["connection_drop_count"] == 0
    drops.drop()
    assert monitor(server)["connection_drop_count"] == 1
