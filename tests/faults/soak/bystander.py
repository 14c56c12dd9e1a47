"""An ordinary client beside the load. It holds an ephemeral znode, and reads and writes at a slow pace."""

import threading
import time
from contextlib import suppress

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

SESSION_TIMEOUT_S = 10
PACE_S = 0.1
TIMEOUT_S = 60


class Bystander:
    """Connects to `port`, or while that is down to a spare one. `latencies_s` include the requests that failed."""

    def __init__(self, port, *spare_ports):
        self._path = f"/bystander-{port}"
        hosts = [f"127.0.0.1:{each}" for each in (port, *spare_ports)]
        self._client = KazooClient(hosts, SESSION_TIMEOUT_S, randomize_hosts=False)
        self._client.start(TIMEOUT_S)
        self._client.create_async(self._path, ephemeral=True).get(timeout=TIMEOUT_S)
        self._session_id = self._client.client_id[0]
        self._states = []
        self._client.add_listener(self._states.append)
        self.latencies_s = {kind: [] for kind in self._calls()}
        self._is_done = threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    @property
    def disconnects(self):
        return self._states.count(KazooState.SUSPENDED)

    def has_its_session(self):
        deadline_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline_s:
            with suppress(KazooException, KazooTimeoutError):
                stat = self._client.exists_async(self._path).get(timeout=TIMEOUT_S)
                return stat is not None and stat.ephemeralOwner == self._session_id
            time.sleep(PACE_S)
        return False

    def close(self):
        self._is_done.set()
        self._client.stop()
        self._client.close()

    def _calls(self):
        """By kind, a function that sends a request and returns its future result."""
        client, path = self._client, self._path
        return {"read": lambda: client.get_async(path), "write": lambda: client.set_async(path, b"here")}

    def _run(self):
        while not self._is_done.wait(PACE_S):
            for kind, call in self._calls().items():
                began_s = time.monotonic()
                with suppress(KazooException, KazooTimeoutError):
                    call().get(timeout=TIMEOUT_S)
                self.latencies_s[kind].append(time.monotonic() - began_s)
