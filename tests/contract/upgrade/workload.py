"""The data and the clients that must survive an upgrade."""

from __future__ import annotations

import base64
import json
import threading
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss, NodeExistsError
from kazoo.retry import KazooRetry
from kazoo.security import make_digest_acl

from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.zab_raft.storage.directory import read_meta

TIMEOUT_S = 60


@contextmanager
def connected(hosts: str) -> Iterator[KazooClient]:
    retry = KazooRetry(max_tries=-1, delay=0.05, max_delay=0.2)
    client = KazooClient(hosts, timeout=40, connection_retry=retry, auth_data=[("digest", "ann:secret")])
    client.start(TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def post(port: int, path: str, body: object = None) -> Any:
    data = b"" if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        return json.load(response)


def dump(client: KazooClient, path: str = "/app") -> dict[str, Any]:
    """The data, Stat and ACL of every znode from `path` down."""
    found = {path: (*client.get(path), client.get_acls(path)[0])}
    for name in client.get_children(path):
        found |= dump(client, f"{path}/{name}")
    return found


class Stored:
    """Stores znodes of all kinds, with a history, and later checks that all of it is there."""

    def __init__(self, client: KazooClient) -> None:
        self.session_id = client.client_id[0]
        client.create("/app/config", b"first", makepath=True)
        self.versions = {client.set("/app/config", b"early").mzxid: b"early"}
        client.create("/app/private", b"mine", [make_digest_acl("ann", "secret", all=True)])
        client.create("/app/lock", ephemeral=True)
        for number in range(25):
            client.create(f"/app/large-{number}", bytes([number]) * 100_000)
        for _ in range(3):
            last = client.create("/app/queue/item-", sequence=True, makepath=True)
        client.delete(last)
        for value in (b"late", b"last"):
            self.versions[client.set("/app/config", value).mzxid] = value
        self.tree = dump(client)

    def check(self, hosts: str, api_port: int) -> None:
        with connected(hosts) as client:
            assert dump(client) == self.tree
            assert client.exists("/app/lock").ephemeralOwner == self.session_id
            assert client.create("/after", include_data=True)[1].czxid > max(self.versions)
            assert client.create("/app/queue/item-", sequence=True) == "/app/queue/item-0000000003"
        for revision, value in self.versions.items():
            item = post(api_port, "/v1/get", {"key": "/app/config", "revision": revision})["item"]
            assert base64.b64decode(item["value"]) == value


def check_session_goes_on(client: KazooClient, stored: Stored) -> None:
    client.retry(client.set, "/app/lock", b"still held")
    assert client.client_id[0] == stored.session_id


class Writer(threading.Thread):
    """Owns the ephemeral PATH-owner, creates PATH/0, PATH/1, .. and repeats a create whose answer was lost."""

    def __init__(self, client: KazooClient, path: str) -> None:
        super().__init__(daemon=True)
        client.create(path)
        client.create(f"{path}-owner", ephemeral=True)
        self._states: list[str] = []
        client.add_listener(self._states.append)
        self._path, self._session_id = path, client.client_id[0]
        self.acknowledged = 0
        self.error: BaseException | None = None
        self._client = client
        self._is_done = False

    def run(self) -> None:
        is_repeated = False
        while not self._is_done and self.error is None:
            try:
                self._client.create(f"{self._path}/{self.acknowledged}")
            except ConnectionLoss:
                is_repeated = True
                continue
            except Exception as error:
                if not (is_repeated and isinstance(error, NodeExistsError)):
                    self.error = error
            is_repeated = False
            self.acknowledged += 1
            time.sleep(0.005)

    def wait_for_more(self) -> None:
        goal = self.acknowledged + 20
        wait_until(lambda: self.acknowledged >= goal or self.error)
        assert self.error is None

    def finish(self) -> None:
        self._is_done = True
        self.join(TIMEOUT_S)

    def check(self, reader: KazooClient) -> None:
        """The session has lasted, and `reader` sees its ephemeral and each write that was acknowledged."""
        assert self.error is None
        assert KazooState.LOST not in self._states
        assert reader.exists(f"{self._path}-owner").ephemeralOwner == self._session_id
        names = {int(name) for name in reader.get_children(self._path)}
        assert set(range(self.acknowledged)) <= names <= set(range(self.acknowledged + 1))


class Load(ExitStack):
    """One `Writer` whose client moves between the members, and one that stays with each proxy."""

    def __init__(self, cluster: CellProcesses, proxies: list[ServerProcess]) -> None:
        super().__init__()
        self._hosts = [cluster.addresses, *(proxy.address for proxy in proxies)]
        self._servers = [*cluster, *proxies]
        self._writers: list[Writer] = []

    def __enter__(self) -> Load:
        for number, hosts in enumerate(self._hosts):
            self._writers.append(writer := Writer(self.enter_context(connected(hosts)), f"/log-{number}"))
            writer.start()
            self.callback(writer.finish)
        return self

    def wait_for_more(self) -> None:
        for writer in self._writers:
            writer.wait_for_more()

    def check(self) -> None:
        """Stop the writes, and check them at each member and proxy."""
        for writer in self._writers:
            writer.finish()
        for server in self._servers:
            with connected(server.address) as reader:
                for writer in self._writers:
                    writer.check(reader)
            assert "Traceback" not in server.log()


def levels(cluster: CellProcesses) -> set[int]:
    return {read_meta(str(member.data_dir)).level for member in cluster}
