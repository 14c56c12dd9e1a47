"""Multiplexing over TLS, with more data than the sockets hold."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Iterator
from contextlib import aclosing

import pytest
from pytest_twisted import ensureDeferred
from twisted.internet import reactor
from twisted.internet.ssl import Certificate, optionsForClientTLS

from tests.client.conftest import api_table
from tests.client.tasks import Tasks
from tests.support.pki import PASSWORD, Pki
from tests.support.server_process import ServerProcess, free_port
from znoded.client import Client, Events
from znoded.client.asyncio_io import asyncio_client
from znoded.client.twisted_io import twisted_client

pytestmark = pytest.mark.tier("ci")


VALUE, COUNT = bytes(300_000), 20


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Pki]]:
    directory, port = tmp_path_factory.mktemp("tls"), free_port()
    pki = Pki(directory)
    tls = f'[api.tls]\ncertificate = "{pki.issue("member").pkcs12()}"\npassword = "{PASSWORD}"\n'
    with ServerProcess(directory, api_table(port) + tls):
        yield f"127.0.0.1:{port}", pki


async def write_read_and_watch(client: Client, key: str) -> None:
    async def watch() -> list[int]:
        revisions: list[int] = []
        async with aclosing(client.watch(key=key, after=start)) as lines:
            while len(revisions) < COUNT:
                if isinstance(line := await anext(lines), Events):
                    revisions.append(line.revision)
        return revisions

    async with client:
        start = await client.put(key, b"")
        watching = Tasks(client, (watch() for _ in range(2)))
        revisions = await Tasks(client, (client.put(key, VALUE) for _ in range(COUNT))).results()
        items = await Tasks(client, (client.get(key) for _ in range(COUNT))).results()
        assert {item.value for item in items} == {VALUE}
        assert await watching.results() == [sorted(revisions)] * 2


def test_with_asyncio(secured: tuple[str, Pki]) -> None:
    address, pki = secured
    context = ssl.create_default_context(cafile=pki.ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    asyncio.run(write_read_and_watch(asyncio_client(address, tls=context, max_plain_waits=1), "/asyncio"))


@ensureDeferred
async def test_with_twisted(secured: tuple[str, Pki]) -> None:
    address, pki = secured
    tls = optionsForClientTLS("localhost", Certificate.loadPEM(pki.ca.read_bytes()))
    await write_read_and_watch(twisted_client(reactor, address, tls=tls, max_plain_waits=1), "/twisted")
