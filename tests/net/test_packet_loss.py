"""The loss that a meter reports, and the options of connections between servers. `make partitions` has real loss."""

from __future__ import annotations

import socket
import sys
from types import SimpleNamespace

import pytest

from znoded.net import packet_loss
from znoded.net.packet_loss import WINDOW_SAMPLES, LossMeter
from znoded.net.socket_options import TCP_THIN_LINEAR_TIMEOUTS, retransmit_quickly

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Linux's socket options")


@pytest.fixture
def connection():
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as made:
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield made


def test_the_kernel_counts_packets_and_no_loss_on_loopback(connection):
    transport = SimpleNamespace(getHandle=lambda: connection)
    connection.sendall(b"x")
    assert packet_loss._counts(transport)[1] >= 1
    meter = LossMeter()
    meter.sample([transport, object()])
    connection.close()
    meter.sample([transport, object()])
    assert meter.percent == 0


@pytest.mark.parametrize(
    ("lost", "sent", "percent", "no_delay"), [(3, 6, 0, 1), (40, 1000, 0, 1), (10, 100, 10, 1), (20, 100, 20, 0)]
)
def test_only_lasting_loss_counts_and_it_is_forgotten(connection, monkeypatch, lost, sent, percent, no_delay):
    transport = SimpleNamespace(getHandle=lambda: connection, counts=(0, 0))
    monkeypatch.setattr(packet_loss, "_counts", lambda transport: transport.counts)
    meter = LossMeter()
    meter.sample([transport])
    transport.counts = lost, sent
    meter.sample([transport])
    assert (meter.percent, connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)) == (percent, no_delay)
    for _ in range(WINDOW_SAMPLES):
        meter.sample([transport])
    assert (meter.percent, connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)) == (0, 1)


@pytest.mark.parametrize(("lost", "sent", "is_severe"), [(5, 10, False), (250, 1000, False), (45, 100, True)])
def test_loss_is_severe_only_on_enough_evidence(monkeypatch, lost, sent, is_severe):
    monkeypatch.setattr(packet_loss, "_counts", lambda transport: transport)
    meter = LossMeter()
    meter.sample([(0, 0)])
    meter.sample([(lost, sent)])
    assert meter.is_severe == is_severe


def test_a_connection_retransmits_without_backoff_and_without_bbr(connection):
    retransmit_quickly(connection)
    assert connection.getsockopt(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS)
    assert not connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).startswith(b"bbr")


def test_options_that_python_does_not_name_are_left_out(connection, monkeypatch):
    monkeypatch.delattr(socket, "TCP_CONGESTION")
    monkeypatch.delattr(socket, "TCP_INFO")
    retransmit_quickly(connection)
    assert connection.getsockopt(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS)
    assert packet_loss._counts(SimpleNamespace(getHandle=lambda: connection)) == (0, 0)
