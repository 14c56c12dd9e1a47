"""How much a connection between servers takes in one reactor iteration."""

from __future__ import annotations

import socket

from twisted.internet.tcp import Server
from twisted.internet.testing import MemoryReactorClock

from znoded.jute.frames import frame
from znoded.net.socket_options import BULK_BYTES, USUAL_BYTES
from znoded.zab_raft.peers.connection import PeerConnection


def test_a_backlog_is_read_in_large_pieces_and_a_trickle_in_small_ones():
    reactor, payloads = MemoryReactorClock(), []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        sender = socket.create_connection(listener.getsockname())
        accepted, address = listener.accept()
    with sender, accepted:
        connection = PeerConnection(reactor)
        transport = Server(accepted, connection, address, type("Port", (), {"_realPortNumber": 0}), 0, reactor)
        connection.makeConnection(transport)
        connection.open(BULK_BYTES, BULK_BYTES, payloads.append)
        connection.dataReceived(frame(bytes(USUAL_BYTES)))
        assert (transport.bufferSize, transport.SEND_LIMIT) == (BULK_BYTES, BULK_BYTES)
        sender.sendall(frame(b"small"))
        while len(payloads) < 2:
            transport.doRead()
        assert transport.bufferSize == USUAL_BYTES
