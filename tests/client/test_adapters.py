"""The adapters for asyncio and Twisted on their real event loops, against a socket on loopback."""

import asyncio
import gc
import select
import socket
import ssl
import weakref
from contextlib import ExitStack, closing
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.ssl import optionsForClientTLS, trustRootFromCertificates
from twisted.internet.testing import StringTransport

from tests.client.loops import CANCELLED
from tests.client.testbed import PRIVATE, worlds
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.client import Client
from znoded.client.asyncio_io import AsyncioIo, asyncio_client
from znoded.client.sockets import Descriptor
from znoded.client.twisted_io import TwistedIo, TwistedStream, twisted_client

TIMEOUT_S = 30


@pytest.fixture(params=["asyncio", "twisted"])
def io(request):
    return AsyncioIo() if request.param == "asyncio" else TwistedIo(reactor)


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(TIMEOUT_S)
        yield listening


def run(io, work):
    """Run a coroutine on the loop of `io`. Under Twisted, the test must return the result."""
    work = io.within(TIMEOUT_S, work)
    return asyncio.run(work) if isinstance(io, AsyncioIo) else Deferred.fromCoroutine(work)


async def readable(io, peer):
    while not select.select([peer], [], [], 0)[0]:
        await io.sleep(0.001)
    return peer


async def received(io, peer):
    """The next bytes at the server's end; none if the client has closed the connection."""
    try:
        return (await readable(io, peer)).recv(100)
    except ConnectionResetError:
        return b""


async def connect(io, listener):
    return await io.connect(*listener.getsockname(), None), listener.accept()[0]


def as_parent():
    """What is made in this context seems inherited afterwards."""
    return patch("znoded.library_core.forks.os", SimpleNamespace(getpid=lambda: -1))


def test_bytes_pass_in_both_directions_until_the_peer_closes(io, listener):
    async def work():
        stream, peer = await connect(io, listener)
        with peer:
            for data in (b"one", b"two"):
                with pytest.raises(TimeoutError):
                    await io.within(0, stream.read())
                assert not stream.is_closed()
                peer.sendall(data.upper())
                await stream.write(data)
                assert await received(io, peer) == data
                assert await stream.read() == data.upper()
            peer.sendall(b"awaited")
            assert await stream.read() == b"awaited"
        assert [await stream.read(), await stream.read(), stream.is_closed()] == [b"", b"", True]
        stream.close()

    return run(io, work())


def test_a_close_by_the_peer_is_seen_without_a_turn_of_the_loop(io, listener):
    async def work():
        stream, peer = await connect(io, listener)
        peer.close()
        wait_until(stream.is_closed)
        stream.close()

    return run(io, work())


def test_close_ends_a_read_and_may_be_repeated(io, listener):
    async def work():
        async def close():
            await io.sleep(0)
            stream.close()

        stream, peer = await connect(io, listener)
        with peer:
            io.spawn(close())
            assert await stream.read() == b""
            stream.close()
            await stream.write(b"late")
            assert (stream.is_closed(), await received(io, peer)) == (True, b"")

    return run(io, work())


def test_a_refused_connection_is_an_os_error_that_names_the_address(io):
    async def work():
        port = free_port()
        with pytest.raises(OSError, match=rf"127\.0\.0\.1.*{port}"):
            await io.connect("127.0.0.1", port, None)

    return run(io, work())


def test_with_tls_a_connection_begins_with_a_handshake(io, listener):
    async def work():
        is_asyncio = isinstance(io, AsyncioIo)
        tls = (
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            if is_asyncio
            else optionsForClientTLS("localhost", trustRootFromCertificates([]))
        )
        cancel = io.spawn(Client(io, [listener.getsockname()], tls=tls).get("/"))
        with (await readable(io, listener)).accept()[0] as peer:
            assert (await received(io, peer)).startswith(b"\x16\x03")
            cancel()

    return run(io, work())


def test_a_forked_child_neither_writes_to_nor_closes_the_parents_connection(io, listener):
    async def work():
        with as_parent():
            stream, peer = await connect(io, listener)
        await stream.write(b"child")
        stream.close()
        with peer, as_parent():
            await stream.write(b"parent")
            assert await received(io, peer) == b"parent"
            stream.close()
            assert await received(io, peer) == b""

    return run(io, work())


def test_a_forked_child_drops_the_parents_sockets_and_keeps_its_own(listener):
    with ExitStack() as stack:
        makers = [partial(socket.create_connection, listener.getsockname()), lambda: listener.accept()[0]] * 2
        inherited, inherited_peer, own, own_peer = (stack.enter_context(make()) for make in makers)
        with as_parent():
            descriptors, client = [Descriptor(inherited.fileno)], asyncio_client([listener.getsockname()])
        descriptors.append(Descriptor(own.fileno))
        client.close()
        own.sendall(b"own")
        inherited_peer.settimeout(TIMEOUT_S)
        assert (inherited_peer.recv(9), own_peer.recv(9)) == (b"", b"own")


@pytest.mark.parametrize("has_poll", [True, False])
def test_a_socket_gets_tcp_keep_alives_and_shows_unread_bytes(listener, has_poll, monkeypatch):
    if not has_poll:
        monkeypatch.setattr("znoded.client.sockets.select", SimpleNamespace(select=select.select))
    elif hasattr(select, "poll"):  # `select` fails for descriptors from 1024 on
        monkeypatch.setattr("znoded.client.sockets.select", SimpleNamespace(poll=select.poll, POLLIN=select.POLLIN))
    with socket.create_connection(listener.getsockname()) as connection, listener.accept()[0] as peer:
        descriptor = Descriptor(connection.fileno)
        idle = getattr(socket, "TCP_KEEPIDLE", None) or socket.TCP_KEEPALIVE
        options = (idle, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT)
        assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert [connection.getsockopt(socket.IPPROTO_TCP, option) for option in options] == [10, 5, 3]
        assert not descriptor.is_readable()
        peer.sendall(b"x")
        select.select([connection], [], [], TIMEOUT_S)
        assert descriptor.is_readable()


def test_twisted_leaves_in_the_network_what_nobody_reads(listener):
    stream, transport = TwistedStream(), StringTransport()
    transport.getHandle = lambda: listener
    stream.makeConnection(transport)
    stream.dataReceived(b"one")
    stream.dataReceived(b"two")
    assert (Deferred.fromCoroutine(stream.read()).result, transport.producerState) == (b"onetwo", "paused")


def test_a_connection_of_another_asyncio_loop_is_not_used(listener):
    async def is_closed():
        return stream.is_closed()

    with closing(asyncio.new_event_loop()) as first:
        stream, peer = first.run_until_complete(connect(AsyncioIo(), listener))
        assert asyncio.run(is_closed())
    with peer:
        stream.close()  # the closed loop would refuse a callback


def test_an_asyncio_task_is_referenced_until_it_ends_and_does_not_cancel_itself():
    async def main():
        async def background():
            tasks.append(weakref.ref(asyncio.current_task()))
            cancel()
            await asyncio.Event().wait()

        io, tasks = AsyncioIo(), []
        gc.collect(0)
        cancel = io.spawn(background())
        for is_alive in (True, False):
            for _ in range(3):
                await io.sleep(0)
            cancel = None
            gc.collect(1)
            assert (tasks[0]() is not None) == is_alive
            if is_alive:
                assert tasks[0]().cancel()

    asyncio.run(main())


@worlds("asyncio", "twisted")
def test_a_signal_wakes_all_its_waiters_and_stays_set(world):
    async def cancel_the_next():
        await signal.wait()
        tasks[1].cancel()

    signal = world.client.io.signal()
    tasks = [world.start(work) for work in (cancel_the_next(), signal.wait(), signal.wait())]
    world.run(1.1)
    assert not any(task.is_done for task in tasks)
    signal.set()
    world.result(tasks[2], 0.05)
    world.result(signal.wait(), 0)
    assert isinstance(tasks[1].outcome, CANCELLED)


@worlds("asyncio", "twisted")
def test_each_option_reaches_the_client(world):
    make = asyncio_client if isinstance(world.client.io, AsyncioIo) else partial(twisted_client, world.process)
    client = make("b:2380", user=("alice", "secret"), tls="a context", patience_s=7)
    client.io.connect, client.io.now_s = world.client.io.connect, world.client.io.now_s
    world.result(client.put("/a", b"", acl=PRIVATE))
    assert [(wire.member.name, wire.tls) for wire in world.wires] == [("b", "a context")]
    assert (client.patience_s, make("b:2380").patience_s) == (7, 30)
    with pytest.raises(ValueError, match="-3"):
        make("b:2380", max_plain_waits=-3)
