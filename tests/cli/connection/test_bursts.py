"""Bursts of requests on a real Kazoo client, against a scripted server that splits and mixes its frames."""

import random
import socket
import struct
import threading
from contextlib import contextmanager, suppress

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionDropped, ConnectionLoss, NoNodeError, SessionMovedError
from kazoo.handlers.threading import KazooTimeoutError

from tests.cli.in_memory import ALWAYS
from znoded.cli.connection import bursts
from znoded.cli.connection.bursts import Burst
from znoded.cli.connection.kazoo_errors import RequestFailed, errors_for
from znoded.cli.connection.repeats import BURST_BYTES, BURST_READS, MAX_REPEATS, read_replies
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.cli.subtree.walk import Walk
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_ustring

EVENT = struct.pack(">iqiii", -1, -1, 0, 3, 3) + encode_ustring(b"/watched")


def frame(payload):
    return struct.pack(">i", len(payload)) + payload


@contextmanager
def echoing(send):
    """Yield a client whose server answers each request with its record. `send(stream, number, frame)` delivers that."""

    def serve():
        with suppress(OSError, struct.error), listener.accept()[0] as stream, stream.makefile("rb") as requests:
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests.read(*struct.unpack(">i", requests.read(4)))
            stream.sendall(frame(struct.pack(">iiq", 0, 30_000, 1) + encode_ustring(bytes(16)) + b"\0"))
            for number in range(1, ALWAYS):
                request = requests.read(*struct.unpack(">i", requests.read(4)))
                if request[4:8] == struct.pack(">i", Op.CLOSE_SESSION):
                    stream.sendall(frame(request[:4] + bytes(12)))
                    break
                error = NoNodeError.code if request[8:] == b"missing" else 0
                send(stream, number, frame(request[:4] + struct.pack(">qi", number, error) + request[8:] * (not error)))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        client = KazooClient(f"127.0.0.1:{listener.getsockname()[1]}", connection_retry={"max_tries": 0})
        client.start()
        try:
            yield client
        finally:
            client.stop()
            client.close()


@pytest.mark.parametrize("seed", range(12))
def test_replies_are_found_among_events_and_other_replies_however_they_are_split(seed, monkeypatch):
    chance, output = random.Random(seed), bytearray()
    monkeypatch.setattr(bursts, "RECEIVE_BYTES", chance.choice([1, 3, 19, 50, 10_000]))
    records = [[chance.choice([b"", b"missing", chance.randbytes(90)]) for _ in range(size)] for size in (1, 9, 30, 2)]
    last = sum(map(len, records)) + 2

    def send(stream, number, reply):
        output.extend(frame(EVENT) * (number % 3 == 0 or number == last) + reply)
        if number == last:
            stream.sendall(output)

    with echoing(send) as client:
        has_event = threading.Event()
        client._data_watchers["/watched"].add(lambda _: has_event.set())
        sent = [Burst(client, [(Op.GET_DATA, each) for each in some], 30) for some in records[:2]]
        between = client.sync_async("/between")
        sent += [Burst(client, [(Op.GET_DATA, each) for each in some], 30) for some in records[2:]]
        after = client.sync_async("/after")
        assert list(map(list, sent)) == [
            [(NoNodeError.code, b"") if each == b"missing" else (0, each) for each in some] for some in records
        ]
        assert (between.get(timeout=30), after.get(timeout=30), has_event.wait(30)) == ("/between", "/after", True)
        assert client.last_zxid == last


def test_a_lost_connection_is_raised_after_the_replies_that_arrived():
    def send(stream, number, reply):
        if number <= 3:
            stream.sendall(reply if number < 3 else reply[:-1])
        if number == 4:
            stream.shutdown(socket.SHUT_RDWR)

    with echoing(send) as client:
        replies = iter(Burst(client, [(Op.GET_DATA, b"%d" % each) for each in range(4)], 30))
        assert (next(replies), next(replies), client.last_zxid) == ((0, b"0"), (0, b"1"), 2)
        with pytest.raises(ConnectionLoss):
            next(replies)


def test_a_silent_server_times_out():
    with echoing(lambda *_: None) as client:
        with pytest.raises(KazooTimeoutError):
            list(Burst(client, [(Op.GET_DATA, b"")], 0.05))
        client._connection._socket.shutdown(socket.SHUT_RDWR)


def test_xids_begin_again_instead_of_overflowing():
    with echoing(lambda stream, _, reply: stream.sendall(reply)) as client:
        client._connection._xid = bursts.MAX_XID - 3
        assert list(Burst(client, [(Op.GET_DATA, b"x")] * 5, 30)) == [(0, b"x")] * 5
        assert (client.sync("/"), client._connection._xid) == ("/", 6)


def reads(count, path=b"/"):
    return [(Op.EXISTS, encode_ustring(path) + b"\0")] * count


@pytest.mark.parametrize(("path", "most"), [(b"/", BURST_READS), (b"/" + b"x" * (BURST_BYTES // 4), 4)])
def test_reads_run_ahead_by_one_burst_of_limited_size(memory_server, path, most):
    with (connection := Connection(memory_server.address)).open() as client:
        sent = [len(memory_server.sent(Op.EXISTS)) for _ in read_replies(connection, client, reads(3 * most, path))]
    assert sent == [2 * most] * most + [3 * most] * 2 * most


def test_reads_are_repeated_as_long_as_each_try_gets_some_replies(memory_server):
    with (connection := Connection(memory_server.address)).open() as client:
        for number in range(2 * MAX_REPEATS):
            memory_server.before(Op.EXISTS, ConnectionDropped, skip=2 * number + 1)
        assert [error for error, _ in read_replies(connection, client, reads(30))] == [0] * 30
        memory_server.before(Op.EXISTS, SessionMovedError, times=ALWAYS)
        memory_server.requests.clear()
        with pytest.raises(SessionMovedError):
            list(read_replies(connection, client, reads(1)))
        assert len(memory_server.sent(Op.EXISTS)) == 1 + MAX_REPEATS


def test_a_walk_blames_no_znode_for_a_lost_connection(memory_server):
    with (connection := Connection(memory_server.address)).open() as client:
        client.create("/top/leaf", makepath=True)
        memory_server.before(Op.EXISTS, SessionMovedError, skip=1, times=ALWAYS)
        with pytest.raises(RequestFailed, match="^/top: "), errors_for("/top"):
            list(Walk(LiveTree(connection, client), "/top"))


def test_a_lost_server_is_named_once(memory_server):
    def lose_server():
        with Connection(memory_server.address).open() as client:
            client.stop()
            raise ConnectionLoss

    with pytest.raises(RequestFailed) as raised:
        lose_server()
    assert raised.value.message.startswith(f"{memory_server.address}: ")
    assert raised.value.message.count(f"{memory_server.address}: ") == 1
