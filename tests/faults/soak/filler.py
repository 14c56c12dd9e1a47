"""A client that fills the tree to its limit with large values and empties it, again and again."""

import threading
import time
from contextlib import contextmanager, suppress
from itertools import cycle

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, QuotaExceededError, SessionExpiredError
from kazoo.handlers.threading import KazooTimeoutError

PARENT = "/full"
BY_MULTIS, BY_CLOSE = WAYS = ("multis", "closing a session")
#: With the default memory, one multi deletes all of the larger values, and the smaller ones fill a multi.
VALUE_BYTES = (900_000, 200_000)
#: As zkCli's `deleteall` sends them.
MULTI_DELETES = 1000
PIPELINED_BYTES = 16_000_000
SESSION_TIMEOUT_S = 40
#: How long the tree stays full under the other load.
FULL_S = 3
RETRY_S = 0.2
#: A deletion that takes longer has outlasted several of its client's timeouts: the other load starves it.
STARVED_S = 3 * SESSION_TIMEOUT_S


class Filler(threading.Thread):
    """Takes the ports in turn. `emptied` counts, by way, the rounds that led from a refused create to no znode."""

    def __init__(self, ports, load_paused):
        super().__init__(daemon=True)
        self._ports = ports
        self._load_paused = load_paused
        self.emptied = dict.fromkeys(WAYS, 0)
        self._emptying_since_s = None

    @property
    def is_starved(self):
        since_s = self._emptying_since_s
        return since_s is not None and time.monotonic() - since_s > STARVED_S

    def run(self):
        rounds = [(way, size_bytes) for size_bytes in VALUE_BYTES for way in WAYS]
        for (name, port), (way, size_bytes) in zip(cycle(self._ports.items()), cycle(rounds)):
            began_s = time.monotonic()
            with _session(port) as client:
                with self._load_paused():  # one client's share of an overloaded cluster would fill it too slowly
                    names = _retried(_fill, client, bytes(size_bytes), way == BY_CLOSE)
                filling_s = time.monotonic() - began_s
                assert names, "the tree has no room for one large value"
                print(f"      filled at the {name} in {filling_s:.0f} s: {len(names)} x {size_bytes} bytes")
                time.sleep(FULL_S)
                self._emptying_since_s = full_s = time.monotonic()
                if way == BY_MULTIS:
                    for start in range(0, len(names), MULTI_DELETES):
                        _retried(_delete, client, names[start : start + MULTI_DELETES])
            with _session(port) as client:
                while _retried(_children, client):
                    time.sleep(RETRY_S)
            print(f"      emptied by {way} in {time.monotonic() - full_s:.0f} s")
            self.emptied[way] += 1
            self._emptying_since_s = None


@contextmanager
def _session(port):
    client = KazooClient(f"127.0.0.1:{port}", SESSION_TIMEOUT_S)
    _retried(client.start, SESSION_TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def _retried(call, *arguments):
    """Repeat a call until it gets through, or the run ends: an overloaded server may close connections."""
    while True:
        with suppress(ConnectionLoss, SessionExpiredError, KazooTimeoutError):
            return call(*arguments)
        time.sleep(RETRY_S)


def _fill(client, value, ephemeral):
    """Create znodes until one is refused. Returns the names of all."""
    client.ensure_path(PARENT)
    with suppress(QuotaExceededError):
        while True:
            batch = range(PIPELINED_BYTES // len(value))
            for request in [
                client.create_async(f"{PARENT}/", value, ephemeral=ephemeral, sequence=True) for _ in batch
            ]:
                request.get()
    return _children(client)


def _delete(client, names):
    """Send one multi. It fails without an exception if an earlier try was applied."""
    with client.transaction() as transaction:
        for name in names:
            transaction.delete(f"{PARENT}/{name}")


def _children(client):
    client.sync(PARENT)
    return client.get_children(PARENT)
