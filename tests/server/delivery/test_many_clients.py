"""A crowd on real sockets, which is notified and answered in one go."""

from __future__ import annotations

import select
import socket
import struct
from collections.abc import Iterator
from typing import Any

import pytest

from tests.jute.factory import i4, request, string
from tests.net.sockets import connected
from tests.server.harness import Client, ServerHarness, create, exists, get_children, get_data, set_data
from znoded.jute.frames import FrameSplitter
from znoded.jute.ops import Op, Perm
from znoded.net.sender import DirectSender
from znoded.server.connection import SMALL_OUTPUT_BYTES
from znoded.server.delivery import delivery
from znoded.server.delivery.delivery import MANY_WATCHERS

CREATED, CHANGED, CHILDREN_CHANGED = (-1, 1), (-1, 3), (-1, 4)
#: Sent behind all else, so that a test knows without waiting that nothing more comes.
END = b"that is all"
TIMEOUT_S = 30


class Watcher(Client):
    """A client with a session, whose answers come through a socket."""

    server: Any

    def __init__(self, server: ServerHarness) -> None:
        self.server = server
        self.socket, self.server_end = connected(server)
        self.socket.settimeout(TIMEOUT_S)
        self.server_end.setTcpNoDelay(True)
        self.connection = self.server_end.protocol
        self.shake()
        server.replica.commit()
        self.established()

    def frames(self) -> list[bytes]:
        data = b""
        while self.connection.is_blocked:
            self.server_end.doWrite()
            if self.connection.is_blocked:
                data += self.socket.recv(1 << 20)
        self.server_end.write(END)
        while not data.endswith(END):
            self.server_end.doWrite()
            received = self.socket.recv(1 << 20)
            assert received, "the server closed the connection"
            data += received
        return FrameSplitter(1 << 30).feed(data.removesuffix(END))


@pytest.fixture
def server() -> ServerHarness:
    return ServerHarness()


@pytest.fixture
def crowd(server: ServerHarness) -> Iterator[list[Watcher]]:
    """They watch the data of /a; half of them are a crowd still."""
    write(server, create(1, b"/a"))
    watchers = [Watcher(server) for _ in range(2 * MANY_WATCHERS)]
    ask(watchers, get_data(1, b"/a", watch=True))
    yield watchers
    for watcher in watchers:
        watcher.socket.close()
        if not watcher.server_end.disconnected:
            watcher.server_end.socket.close()


def write(server: ServerHarness, *requests: bytes) -> None:
    writer = server.client()
    writer.send(*requests)
    server.replica.commit()
    assert [error for _, error in writer.replies()] == [0] * len(requests)


def ask(watchers: list[Watcher], payload: bytes) -> None:
    for watcher in watchers:
        watcher.send(payload)
        assert len(watcher.replies()) == 1


def assert_received(watchers: list[Watcher], *replies: tuple[int, int]) -> None:
    assert [watcher.replies() for watcher in watchers] == [list(replies)] * len(watchers)


def test_each_is_told_and_counted_once_whatever_its_transport(server: ServerHarness, crowd: list[Watcher]) -> None:
    queued, writer = server.client(), server.client()
    queued.send(get_data(1, b"/a", watch=True))
    counted = [server.member.stats, *(client.connection.stats for client in (queued, writer, *crowd))]
    before = [stats.packets_sent for stats in counted]
    writer.send(set_data(1, b"/a"))
    server.replica.commit()
    in_all, *of_each = (stats.packets_sent - count for stats, count in zip(counted, before, strict=True))
    assert of_each == [1] * in_all
    assert queued.replies() == [(1, 0), CHANGED]
    assert_received(crowd, CHANGED)


def test_it_comes_behind_earlier_replies_and_before_that_of_its_cause(
    server: ServerHarness, crowd: list[Watcher]
) -> None:
    earlier, cause, *others = crowd
    earlier.send(create(2, b"/b"), get_data(3, b"/a"))
    cause.send(set_data(2, b"/a"), get_data(3, b"/a"))
    server.replica.commit()
    assert earlier.replies() == [(2, 0), (3, 0), CHANGED]
    assert cause.replies() == [CHANGED, (2, 0), (3, 0)]
    assert_received(others, CHANGED)


def test_the_events_of_a_batch_keep_their_order(server: ServerHarness, crowd: list[Watcher]) -> None:
    ask(crowd, get_children(2, b"/", watch=True))
    ask(crowd[:2], exists(3, b"/b", watch=True))
    write(server, set_data(1, b"/a"), create(2, b"/b"))
    assert_received(crowd[:2], CHANGED, CREATED, CHILDREN_CHANGED)
    assert_received(crowd[2:], CHANGED, CHILDREN_CHANGED)


def test_a_large_one_is_told_in_the_order_in_which_it_connected(
    server: ServerHarness, crowd: list[Watcher], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(delivery, "SORTED_WATCHERS", len(crowd))
    order: list[Watcher] = []
    for place, watcher in enumerate(crowd):
        watcher.connection.accepted_ms = -place
        send = watcher.connection._sender._socket_send
        watcher.connection._sender._socket_send = lambda data, who=watcher, send=send: order.append(who) or send(data)
    write(server, set_data(1, b"/a"))
    assert order == crowd[::-1]
    assert_received(crowd, CHANGED)


def test_only_those_that_may_read_are_told(server: ServerHarness, crowd: list[Watcher]) -> None:
    for watcher in crowd[::2]:
        watcher.connection.add_identities(((b"digest", b"reader:x"),))
    readers = i4(Perm.READ) + string(b"digest") + string(b"reader:x")
    writers = i4(Perm.WRITE) + string(b"world") + string(b"anyone")
    write(server, request(1, Op.SET_ACL, string(b"/a"), i4(2), readers, writers, i4(-1)), set_data(2, b"/a"))
    assert_received(crowd[::2], CHANGED)
    assert_received(crowd[1::2])


def test_one_that_is_blocked_is_told_behind_what_it_has_not_taken(server: ServerHarness, crowd: list[Watcher]) -> None:
    write(server, create(1, b"/big", bytes(1_000_000)))
    slow, *others = crowd
    slow.server_end.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65_536)
    slow.send(get_data(2, b"/big"))
    assert slow.connection.is_blocked
    assert not slow.connection.out
    write(server, set_data(1, b"/a"))
    assert slow.connection.out, "where it counts for the limit"
    assert slow.replies() == [(2, 0), CHANGED]
    assert_received(others, CHANGED)


def test_one_that_was_reset_ends_and_the_others_are_told(server: ServerHarness, crowd: list[Watcher]) -> None:
    first, gone, *others = crowd
    gone.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    gone.socket.close()
    poll = select.poll()
    poll.register(gone.server_end.socket, 0)
    assert poll.poll(TIMEOUT_S * 1000)
    write(server, set_data(1, b"/a"))
    assert gone.server_end.disconnected
    assert_received([first, *others], CHANGED)


def test_each_writer_of_a_batch_gets_its_own_answers_once(server: ServerHarness, crowd: list[Watcher]) -> None:
    for xid, writer in enumerate(crowd):
        writer.send(create(xid, b"/%d" % xid), get_data(100 + xid, b"/a"))
    server.replica.commit()
    assert [writer.replies() for writer in crowd] == [[(xid, 0), (100 + xid, 0)] for xid in range(len(crowd))]
    assert not any(writer.connection.out or writer.connection.out_bytes for writer in crowd)


def test_large_answers_are_not_joined_for_all_at_once(
    server: ServerHarness, crowd: list[Watcher], monkeypatch: pytest.MonkeyPatch
) -> None:
    write(server, create(1, b"/big", bytes(SMALL_OUTPUT_BYTES)))
    small, large, *_ = crowd
    send_each = DirectSender.send_each
    together: list[bytes] = []

    def noting(senders: list[DirectSender], outputs: list[bytes]) -> None:
        together.extend(outputs)
        send_each(senders, outputs)

    monkeypatch.setattr(DirectSender, "send_each", noting)
    small.send(create(2, b"/b"), get_data(3, b"/a"))
    large.send(create(2, b"/c"), get_data(3, b"/big"))
    server.replica.commit()
    [output] = together
    assert len(output) <= SMALL_OUTPUT_BYTES
    assert_received([small, large], (2, 0), (3, 0))
