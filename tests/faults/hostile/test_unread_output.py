"""Replies that wait for slow clients have one limit for all connections."""

import pytest

from tests.server.harness import ServerHarness, create, get_data, narrow, ping, set_data
from znoded.net.sender import Sender
from znoded.server.unread_output import CHECK_S, MAX_CHECKS

VALUE_BYTES = 600_000


@pytest.fixture
def server():
    server = ServerHarness(**{"limits.unread_bytes": 1 << 20})
    server.client().send(create(1, b"/big", bytes(VALUE_BYTES)), create(2, b"/small"))
    server.replica.commit()
    return server


def slow_reader(server):
    """Its socket fills up with the reply."""
    client = server.client(40_000)
    transport, write = client.connection.transport, client.connection.transport.write

    def write_and_block(data):
        write(data)
        if len(data) > VALUE_BYTES:
            transport.block()

    transport.write = write_and_block
    client.send(get_data(1, b"/big"))
    return client


def test_at_the_limit_large_reads_wait_in_order_and_small_ones_do_not(server):
    slow = [slow_reader(server) for _ in range(3)]
    large, small = server.client(), server.client()
    large.send(get_data(1, b"/big"), get_data(2, b"/small"), ping())
    small.send(get_data(1, b"/small"))
    server.clock.advance(CHECK_S / 2)
    assert [each.replies() for each in (*slow, large, small)] == [[(1, 0)], [(1, 0)], [], [(-2, 0)], [(1, 0)]]
    for reader, expected in zip(slow, [[], [(1, 0), (2, 0)], []], strict=True):
        reader.connection.transport.unblock()
        server.clock.advance(0)
        assert large.replies() == expected
    assert slow[2].replies() == [(1, 0)]
    assert not any(each.is_closed for each in slow)


def test_clients_that_do_not_read_are_disconnected_only_at_the_limit(server):
    first = slow_reader(server)
    server.clock.pump([CHECK_S] * 2 * MAX_CHECKS)
    assert not first.is_closed
    second, waiting = slow_reader(server), server.client()
    waiting.send(get_data(1, b"/big"))
    server.clock.pump([0, CHECK_S, CHECK_S, CHECK_S, 0])
    assert (first.is_closed, second.is_closed, waiting.replies()) == (True, True, [(1, 0)])
    assert server.member.limiter.hits["unread_bytes"] == 2
    assert first.session_id in server.member.tree.sessions


def test_a_client_that_reads_slowly_has_longer_but_not_for_ever(server, monkeypatch):
    monkeypatch.setattr(Sender, "position", property(lambda _self: server.clock.seconds()))
    slow = [slow_reader(server) for _ in range(2)]
    server.clock.pump([CHECK_S] * MAX_CHECKS)
    assert not any(each.is_closed for each in slow)
    server.clock.advance(CHECK_S)
    assert all(each.is_closed for each in slow)


@pytest.mark.parametrize(("pairs", "is_closed"), [(1, False), (3, True)])
def test_replies_between_writes_count_from_the_time_that_they_are_built(server, pairs, is_closed):
    client, other = server.client(), server.client()
    narrow(client)
    client.send(*[set_data(1, b"/small"), get_data(2, b"/big")] * (1 + pairs), set_data(3, b"/small"))
    server.replica.commit()
    other.send(get_data(1, b"/big"))
    assert (client.is_closed, other.replies()) == (is_closed, [(1, 0)] if is_closed else [])
