"""Stand-ins for `kazoo.testing.KazooTestHarness` and `KazooTestCase`, whose own module needs Java and pyjks."""

from __future__ import annotations

import logging
import threading
import unittest
import uuid
from collections.abc import Callable
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.protocol.connection import _CONNECTION_DROP, _SESSION_EXPIRED
from kazoo.protocol.states import KazooState

from znoded.library_core.forks import Origin
from znoded.testing.kazoo_cluster import ManagedCluster, ManagedServer, SharedCluster, global_cluster
from znoded.testing.process import START_TIMEOUT_S
from znoded.testing.sessions import session_id_of

log = logging.getLogger(__name__)


class KazooTestHarness(unittest.TestCase):
    """A base class for tests that use Kazoo clients. All tests share one znoded cluster.

    Call `setup_zookeeper()` before each test and `teardown_zookeeper()` after it.
    """

    DEFAULT_CLIENT_TIMEOUT = 15

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.client: Any = None
        self._clients: list[Any] = []
        #: The current test's cluster, stored so that a process forked by the test uses the same cluster.
        self._shared: SharedCluster | None = None
        self._origin = Origin()

    @property
    def cluster(self) -> ManagedCluster[ManagedServer]:
        return (self._shared or global_cluster())[0]

    @property
    def servers(self) -> str:
        """The connection string without a chroot."""
        return ",".join(server.address for server in self.cluster)

    @property
    def secure_servers(self) -> str:
        return ",".join(server.secure_address for server in self.cluster)

    def log(self, level: int, msg: str, *args: Any, **kwargs: Any) -> None:
        log.log(level, msg, *args, **kwargs)

    def setup_zookeeper(self, **client_options: Any) -> None:
        """Start any stopped members, and connect `self.client` to a new chroot. `self.hosts` includes that chroot."""
        self._leave_inherited_clients()
        self._shared = global_cluster()
        self.cluster.start()
        chroot = f"/kazootests{uuid.uuid4().hex}"
        creator = self._get_nonchroot_client()
        creator.start(START_TIMEOUT_S)
        creator.retry(creator.ensure_path, chroot)
        creator.stop()
        self.hosts = (self.secure_servers if client_options.get("use_ssl") else self.servers) + chroot
        self.client = self._get_client(**client_options)
        self.client.start(START_TIMEOUT_S)
        self.client.ensure_path("/")

    def teardown_zookeeper(self) -> None:
        """Stop and close every client that the harness made."""
        self._leave_inherited_clients()
        while self._clients:
            client = self._clients.pop()
            try:
                client.stop()
            except KazooException:
                log.exception("cannot stop the client %s", client)
            finally:
                client.close()
        self.client = self._shared = None

    def _leave_inherited_clients(self) -> None:
        """Forget the clients inherited through a fork. Their threads run in the parent, which must stop them."""
        if self._origin.is_inherited:
            self._clients, self._origin = [], Origin()

    def _get_client(self, **client_options: Any) -> Any:
        self._clients.append(KazooClient(self.hosts, **{"timeout": self.DEFAULT_CLIENT_TIMEOUT, **client_options}))
        return self._clients[-1]

    def _get_nonchroot_client(self) -> Any:
        self._clients.append(KazooClient(self.servers))
        return self._clients[-1]

    def lose_connection(self, event_factory: Callable[[], Any] = threading.Event) -> None:
        """Drop the connection of `self.client`, and wait for SUSPENDED and then CONNECTED in the same session."""
        self._interrupt(_CONNECTION_DROP, KazooState.SUSPENDED, event_factory)

    def expire_session(self, event_factory: Callable[[], Any] = threading.Event) -> None:
        """Expire the session of `self.client`, and wait until it has a new session and its old ephemerals are gone.

        The expiry is first simulated in the client, and then done on the server. So listeners see LOST without
        SUSPENDED, as with Kazoo's harness.
        """
        session_id = session_id_of(self.client)
        self._interrupt(_SESSION_EXPIRED, KazooState.LOST, event_factory)
        (self._shared or global_cluster())[1].expire_session(session_id)

    def _interrupt(self, signal: object, state: str, event_factory: Callable[[], Any]) -> None:
        self._origin.check("the test's client")
        interrupted, reconnected = event_factory(), event_factory()

        def listen(new_state: str) -> bool:
            if new_state == state:
                interrupted.set()
            elif new_state == KazooState.CONNECTED and interrupted.is_set():
                reconnected.set()
            return bool(reconnected.is_set())  # True removes the listener

        self.client.add_listener(listen)
        self.client._call(signal, None)
        reconnected.wait(START_TIMEOUT_S)
        if not reconnected.is_set():
            raise RuntimeError(f"the client did not go through {state} and reconnect; it is {self.client.state}")


class KazooTestCase(KazooTestHarness):
    """A test case that gives each test a connected `client` in its own chroot, and each class an empty cluster."""

    def setUp(self) -> None:
        self.setup_zookeeper()

    def tearDown(self) -> None:
        self.teardown_zookeeper()

    @classmethod
    def tearDownClass(cls) -> None:
        global_cluster()[0].terminate()
