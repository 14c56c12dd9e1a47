"""The order of queued TLS handshakes, and when a queue counts as a backlog."""

import random
from functools import partial

import pytest
from twisted.internet.task import Clock

from znoded.net.backlog import Backlog
from znoded.net.tls.handshake_queue import HandshakeQueue


class Port:
    """A queue whose handshakes run when the test says so."""

    def __init__(self):
        self.time, self.calls, self.served = Clock(), [], []
        self.clock = self.time.seconds
        self.backlog = Backlog(self.time)
        self.queue = HandshakeQueue(self, self.backlog)

    def defer(self, call, _lane):
        self.calls.append(call)

    run = defer

    def add(self, *clients, apart_s=0.0, has_begun=False):
        for client in clients:
            self.queue.add(client, partial(self.served.append, client), has_begun=has_begun)
            self.time.advance(apart_s)

    def serve(self, count=1_000):
        self.served.clear()
        while self.calls and len(self.served) < count:
            self.calls.pop()()
        return list(self.served)


def test_patient_clients_are_served_in_order():
    port = Port()
    port.add(*"abcde", apart_s=3)
    assert port.serve() == list("abcde")
    assert port.backlog.handshake_count == 0


def test_after_a_client_gave_up_the_fresh_go_first_and_then_the_newest():
    port = Port()
    port.add(*"abcdef", apart_s=1)
    port.queue.abandon("a")
    assert (port.backlog.handshake_count, port.backlog.abandoned_count) == (5, 1)
    assert port.serve() == list("defcb")


def test_the_order_of_arrival_returns_when_nobody_gives_up():
    port = Port()
    port.add(*"abcd", apart_s=0.1)
    port.queue.abandon("d")
    port.time.advance(1)
    assert port.serve() == list("abc")


def test_a_handshake_that_has_begun_goes_first_and_tells_nothing_of_patience():
    port = Port()
    port.add(*"abc", apart_s=1)
    port.add(*"xy", has_begun=True)
    port.queue.abandon("x")
    assert port.serve(2) == list("ya")
    port.queue.abandon("b")
    port.add("z", has_begun=True)
    assert port.serve() == list("zc")


def test_a_queue_is_a_backlog_while_it_has_not_been_empty_for_a_while():
    port, seen = Port(), []
    port.add(*range(5))
    for _ in range(5):
        port.serve(1)
        seen.append(port.backlog.exists())
        port.time.advance(0.1)
    assert seen == [False, False, False, True, False]


def test_a_backlog_counts_from_the_first_arrival_also_if_no_handshake_has_had_a_turn():
    port, seen = Port(), []
    for client in range(4):
        port.add(client, apart_s=0.1)
        seen.append(port.backlog.exists())
    assert seen == [False, False, False, True]
    port.serve()
    assert not port.backlog.exists()


def test_clients_that_are_served_at_once_are_no_backlog():
    port = Port()
    for client in range(5):
        port.add(client)
        assert not port.backlog.exists()
        port.serve()
        port.time.advance(0.1)


def test_a_port_whose_last_batch_was_just_full_is_no_backlog_for_ever():
    time = Clock()
    backlog = Backlog(time)
    for _ in range(2):
        backlog.note("port", True)
        time.advance(0.5)
    assert backlog.exists()
    time.advance(0.5)
    assert not backlog.exists()
    backlog.note("port", True)
    assert not backlog.exists()


@pytest.mark.tier("ci")
@pytest.mark.parametrize("patiences_s", [[3.3], [0.8], [10.0], [0.8, 3.3, 10.0]])
def test_clients_that_give_up_and_retry_are_served_at_nearly_the_full_rate(patiences_s):
    """A client is back 0.15 s after its handshake began, unless it has given up by then."""
    port, chance, back, cost_s, count = Port(), random.Random(1), set(), 1 / 20, 300

    def connect(number):
        attempt = number, port.clock() + patiences_s[number % len(patiences_s)]
        port.add(attempt)
        port.time.callLater(attempt[1] - port.clock(), give_up, attempt)

    def give_up(attempt):
        if attempt[0] not in back:
            port.queue.abandon(attempt)
            port.time.callLater(chance.random(), connect, attempt[0])

    for number in range(count):
        port.time.callLater(chance.random(), connect, number)
    while len(back) < count:
        assert port.clock() < count * cost_s / 0.8
        back.update(number for number, until_s in port.serve(1) if port.clock() + 0.15 < until_s)
        port.time.advance(cost_s)
