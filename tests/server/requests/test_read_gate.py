"""The read gate: what waits for a confirmation is answered once and in order, however its connection goes on."""

from __future__ import annotations

import pytest

from tests.server.harness import Client, GatedHarness, close, get_data, ping
from znoded.server.metrics import batching_metrics
from znoded.server.requests.read_gate import BURST_CONNECTIONS, FULL_ROUND_CONNECTIONS, WAIT_PER_READ_S


@pytest.fixture
def server() -> GatedHarness:
    return GatedHarness()


@pytest.fixture
def client(server: GatedHarness) -> Client:
    return server.client()


def test_a_read_waits_with_what_comes_behind_it(server: GatedHarness, client: Client) -> None:
    client.send(get_data(1, b"/"), ping())
    assert client.replies() == []
    server.confirm()
    assert client.replies() == [(1, 0), (-2, 0)]


def test_what_comes_after_the_question_waits_for_the_next_one(server: GatedHarness, client: Client) -> None:
    client.send(get_data(1, b"/"))
    client.send(get_data(2, b"/"))
    server.confirm()
    assert client.replies() == [(1, 0)]
    server.confirm()
    assert client.replies() == [(2, 0)]
    assert server.rounds == []


def test_a_connection_that_paused_and_goes_on_while_it_waits_is_answered(server: GatedHarness, client: Client) -> None:
    """What waits at the gate stays there: held twice, it was asked for again and again, and never answered."""
    client.send(get_data(1, b"/"))
    client.connection.stop_reading()
    client.connection.resume_reading()
    client.send(get_data(2, b"/"))
    for _ in range(2):
        server.confirm()
    assert client.replies() == [(1, 0), (2, 0)]
    assert server.rounds == []


def test_a_connection_that_waited_once_is_served_when_its_client_reads_again(
    server: GatedHarness, client: Client
) -> None:
    """What it sends while it is slow to read is kept, but not at the gate."""
    client.send(get_data(1, b"/"))
    server.confirm()
    client.transport.block()
    client.send(ping())
    client.send(ping(), ping())
    client.transport.unblock()
    assert client.replies() == [(1, 0), (-2, 0), (-2, 0), (-2, 0)]


def test_a_read_that_is_confirmed_for_a_client_that_is_slow_keeps_what_comes_behind(
    server: GatedHarness, client: Client
) -> None:
    client.transport.block()
    client.send(ping())
    client.transport.unblock()
    client.replies()
    client.send(get_data(1, b"/"))
    client.transport.block()
    server.confirm()
    out_bytes = client.connection.out_bytes
    client.send(ping())
    assert client.connection.out_bytes == out_bytes
    client.transport.unblock()
    assert client.replies() == [(1, 0), (-2, 0)]


def test_nothing_is_kept_for_a_connection_that_has_ended(server: GatedHarness, client: Client) -> None:
    """With TLS it comes until the client answers that it closes, too."""
    client.send(close(1), get_data(2, b"/"))
    server.replica.commit()
    assert client.connection.has_ended
    client.send(b"j" * 1_000_000)
    assert not client.connection.buffered


def just_answered(server: GatedHarness, count: int) -> list[Client]:
    """So many clients, whose reads were confirmed in one round."""
    clients = [server.client() for _ in range(count)]
    server.member.pipeline.serve([(each.connection, get_data(1, b"/")) for each in clients])
    server.confirm()
    assert [each.replies() for each in clients] == [[(1, 0)]] * count
    return clients


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("answered", "expected"),
    [
        (BURST_CONNECTIONS - 1, 1),
        (BURST_CONNECTIONS, BURST_CONNECTIONS * 7 // 8),
        (FULL_ROUND_CONNECTIONS + 8, FULL_ROUND_CONNECTIONS),
    ],
)
def test_a_round_waits_until_most_of_a_crowd_is_back(server: GatedHarness, answered: int, expected: int) -> None:
    back = just_answered(server, answered)[:expected]
    for each in back:
        assert server.rounds == []
        each.send(get_data(2, b"/"))
    server.confirm()
    assert [each.replies() for each in back] == [[(2, 0)]] * expected


def test_a_read_whose_crowd_stays_away_gets_a_round_of_its_own(server: GatedHarness) -> None:
    client = just_answered(server, BURST_CONNECTIONS)[0]
    client.send(get_data(2, b"/"))
    assert server.rounds == []
    server.clock.advance(BURST_CONNECTIONS * WAIT_PER_READ_S)
    assert client.replies() == []
    server.confirm()
    assert client.replies() == [(2, 0)]


@pytest.mark.parametrize("batch_delays", [True, False])
def test_the_delay_of_a_round_is_measured_and_can_be_switched_off(batch_delays: bool) -> None:
    server = GatedHarness(batch_delays=batch_delays)
    just_answered(server, BURST_CONNECTIONS)[0].send(get_data(2, b"/"))
    assert len(server.rounds) == (not batch_delays)
    server.clock.advance(0.002)
    metrics = batching_metrics(server.member.gate, server.member.coalescer, None)
    delays = {each.labels.get("kind"): each.value for each in metrics}
    assert delays["read"] == pytest.approx(0.002 * batch_delays)


def test_a_member_has_not_answered_all_while_a_read_or_a_write_waits(server: GatedHarness, client: Client) -> None:
    """So it does not rest then."""
    for request, let_through in ((get_data(1, b"/"), server.confirm), (close(2), server.replica.commit)):
        client.send(request)
        assert not server.member._has_answered_all()
        let_through()
        assert server.member._has_answered_all()
