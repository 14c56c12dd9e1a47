"""The calls of `znoded.client` that create znodes, on connections to the in-memory server."""

from twisted.internet.defer import Deferred

from tests.contract.access.call import Calls
from tests.contract.access.trial import Refused
from znoded.client import ApiError, Client
from znoded.client.twisted_io import TwistedIo

CALLS = Calls()
STEP_S = 0.05
MAX_STEPS = 1000


class MemoryStream:
    """A connection to the in-memory API. Each side's bytes arrive in a later turn."""

    def __init__(self, api):
        self._clock, self._peer = api.clock, api.dial()
        self._received, self._reader, self._is_closed = bytearray(), None, False
        self._peer.transport.write = self._receive
        self._peer.transport.writeSequence = lambda parts: self._receive(b"".join(parts))

    def _receive(self, data):
        self._received += data
        self._clock.callLater(0, self._wake)

    def _wake(self):
        if self._reader and not self._reader.called:
            self._reader.callback(None)

    async def read(self):
        while not (self._received or self._is_closed):
            self._reader = Deferred()
            await self._reader
        data, self._received = bytes(self._received), bytearray()
        return data

    async def write(self, data):
        self._clock.callLater(0, self._peer.channel.dataReceived, data)

    def is_closed(self):
        return self._is_closed

    def close(self):
        if not self._is_closed:
            self._is_closed = True
            self._clock.callLater(0, self._peer.drop)
            self._receive(b"")


class MemoryIo(TwistedIo):
    def __init__(self, api):
        super().__init__(api.clock)
        self._api = api

    async def connect(self, _host, _port, _tls):
        return MemoryStream(self._api)

    def now_s(self):
        return self._api.clock.seconds()


def finish(api, coroutine):
    """Run a coroutine on the server's clock. Raises Refused for an error of the API."""
    results = []
    Deferred.fromCoroutine(coroutine).addBoth(results.append)
    api.settle()
    for _ in range(MAX_STEPS):
        if results:
            break
        api.pass_time(STEP_S)
    if results[0] is not None:
        if results[0].check(ApiError):
            raise Refused(results[0].value)
        results[0].raiseException()


def client_of(trial):
    """Return the caller's client, which is closed after the last survey."""
    api, user = trial.server.api, tuple(trial.login.split(":")) if trial.login else None
    client = Client(MemoryIo(api), "localhost:2380", user=user)
    trial.stack.callback(lambda: finish(api, client.__aexit__()))
    return client


def with_client(name, *covers):
    """Return a decorator that adds a coroutine of the caller's client and the world as a row."""

    def decorate(use):
        add = CALLS.add(f"client {name}", *(f"znoded.client.{each}" for each in covers))
        return add(lambda trial: finish(trial.server.api, use(client_of(trial), trial.world)))

    return decorate


@with_client("put", "Client.put")
async def put(client, world):
    await client.put(world.new, b"v")


@with_client("put with parents", "Client.put")
async def put_with_parents(client, world):
    await client.put(world.deep, b"v", parents=True)


@with_client("txn", "Client.txn", "Txn.create", "Txn.put", "Txn.commit")
async def transaction(client, world):
    txn = client.txn(await client.session()).create(world.deep, parents=True, sequential=True)
    await txn.put(world.deep, b"v", ephemeral=True).commit()


@with_client("lock", "Client.lock")
async def lock(client, world):
    await client.lock(await client.session(), world.deep)


@with_client("campaign", "Client.campaign")
async def campaign(client, world):
    await client.campaign(await client.session(), world.source)


@with_client("lead", "Client.lead", "FencedLeader.start")
async def lead(client, world):
    await client.lead(world.deep, lambda _held: Deferred()).start()


@with_client("shards", "Client.shards", "Shards.start")
async def shards(client, world):
    has_begun = Deferred()
    await client.shards(world.deep, 1, lambda _shard, _held: has_begun.callback(None) or Deferred()).start()
    await has_begun


@with_client("register", "Client.register", "Registration.start")
async def register(client, world):
    assert (await client.register(world.source, "192.0.2.1", 80).start()).error is None


@with_client("register with a missing service", "Client.register")
async def register_with_parents(client, world):
    assert (await client.register(world.deep, "192.0.2.1", 80).start()).error is None


@CALLS.add("client guarded txn", "znoded.client.Held.guard")
def guarded(trial):
    path = trial.open_path()

    async def use(client):
        held = await client.lock(await client.session(), path)
        try:
            await held.guard(client.txn().create(trial.world.deep, parents=True)).commit()
        finally:
            await held.release()

    finish(trial.server.api, use(client_of(trial)))
