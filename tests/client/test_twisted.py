"""The same client under Twisted."""

from __future__ import annotations

from typing import Any

import pytest
from pytest_twisted import ensureDeferred
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import TCP4ServerEndpoint
from twisted.internet.error import ConnectingCancelledError
from twisted.internet.interfaces import IStreamClientEndpoint
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock, deferLater
from zope.interface import implementer

from tests.support.server_process import free_port
from znoded.client import ApiError, Events, Unavailable, twisted_io
from znoded.client.twisted_io import twisted_client

ROOT = "/twisted"


@ensureDeferred
async def test_a_twisted_program_uses_everything(address: tuple[str, int]) -> None:
    """Keys, a session, a lock, a watch; a member that is not there is passed over."""
    client = twisted_client(reactor, [("127.0.0.1", free_port()), address])
    start = await client.put(ROOT, b"1")
    async with await client.session() as session, await client.lock(session, f"{ROOT}-lock") as held:
        done = await held.guard(client.txn(session).set(ROOT, b"2")).commit()
        assert done.succeeded
        with pytest.raises(ApiError):
            await client.lock(session, f"{ROOT}-lock", timeout_s=0)
    async for line in client.watch(key=ROOT, after=start):
        assert isinstance(line, Events)
        assert [event.value for event in line.events] == [b"2"]
        break
    client.close()


@pytest.mark.tier("servers")
@ensureDeferred
async def test_it_gives_up_in_time_without_any_member() -> None:
    client = twisted_client(reactor, [("127.0.0.1", free_port())], patience_s=0.3)
    with pytest.raises(Unavailable):
        await client.get("/")


class ClosingMember(Protocol):
    """Answers one transaction, and closes the connection though it did not say so."""

    def dataReceived(self, data: bytes) -> None:
        transport: Any = self.transport
        body = b'{"succeeded": true, "results": [{"key": "/a", "item": null}], "revision": 7}'
        transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        transport.loseConnection()


@ensureDeferred
async def test_a_connection_that_the_member_closed_is_not_used_again() -> None:
    listening = await TCP4ServerEndpoint(reactor, 0, interface="127.0.0.1").listen(Factory.forProtocol(ClosingMember))
    client = twisted_client(reactor, [("127.0.0.1", listening.getHost().port)])
    for _ in range(3):
        assert await client.put("/a", b"") == 7
        await deferLater(reactor, 0.05)
    client.close()
    await listening.stopListening()


@implementer(IStreamClientEndpoint)
class SilentEndpoint:
    """As Twisted's own: nobody answers, and who gives up is told so in words of its own."""

    def __init__(self, *_: object) -> None: ...

    def connect(self, _factory: object) -> Deferred[None]:
        return Deferred(lambda deferred: deferred.errback(ConnectingCancelledError(None)))


def test_who_gives_up_while_it_connects_is_done(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(twisted_io, "HostnameEndpoint", SilentEndpoint)
    connecting = Deferred.fromCoroutine(twisted_io.TwistedIo(None).connect("host", 1, None))
    connecting.cancel()
    failures: list[object] = []
    connecting.addErrback(lambda failure: failures.append(failure.type))
    assert failures == [CancelledError]


def test_time_does_not_go_back_with_the_time_of_day() -> None:
    """A lock would seem to be held for as much longer."""
    clock = Clock()
    io = twisted_io.TwistedIo(clock)
    before_s = io.now_s()
    clock.rightNow -= 3600
    assert io.now_s() >= before_s
