"""Fills servers of a release, and saves their data directories, backups and dumps with what those servers report."""

from __future__ import annotations

import base64
import json
import re
import shutil
import socket
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import tomlkit
from kazoo.security import make_acl, make_digest_acl, make_digest_acl_credential

from tests.contract.stored.release import TIMEOUT_S, Release, save
from tests.contract.stored.servers import SESSION_TIMEOUT_MS, SETTINGS, SUPERUSER, connected, znodes
from tests.jute.factory import i8
from tests.support.codec import CLOSE, EPHEMERAL, EPHEMERAL_SEQUENTIAL, create_body
from tests.support.server_process import ServerProcess, free_port
from tests.support.socket_client import RawClient
from tests.support.waiting import wait_until
from znoded.testing.local_cluster import LocalCluster

CREATE_CONTAINER, CREATE_TTL = 19, 21
CONTAINER, WITH_TTL = 4, 5
#: The longest TTL, almost 35 years.
TTL_MS = (1 << 40) - 1
#: A member that has moved looks for a copy of itself at its old address. No test listens on these loopback addresses.
PEERS = {number: f"127.0.124.{number}:21888" for number in (1, 2, 3)}
ANN = "ann:secret"


def freeze_standalone(release: Release, work: Path, out: Path) -> None:
    _freeze(release, [server_of(release, work, {})], out)


def freeze_cluster(release: Release, work: Path, out: Path) -> None:
    members = {str(number): {"peer": peer} for number, peer in PEERS.items()}
    table = {"cluster" if release.since("0.4") else "cell": {"members": members}}
    _freeze(release, [server_of(release, work / str(each), {"member": each, **table}) for each in PEERS], out)


def server_of(release: Release, directory: Path, settings: dict) -> ServerProcess:
    """The sizes are small, so that a few writes fill several segments of the log and of the history."""
    directory.mkdir(exist_ok=True)
    settings = settings | SETTINGS
    settings |= {
        "tick_ms": 100,
        "api": {"listen": f"tcp:{free_port()}:interface=127.0.0.1"},
        "words": {"allow": ["*"]},
        "tree": {"sweep_interval_ms": 50},
        "log": {"segment_bytes": 1 << 16, "checkpoint_bytes": 1 << 18, "checkpoint_interval_ms": 600_000},
        "history": {"bytes": 1 << 20},
    }
    server = ServerProcess(directory, tomlkit.dumps(settings))
    server.python = release.python
    return server


def _freeze(release: Release, servers: list[ServerProcess], out: Path) -> None:
    """/early is in the checkpoint, the backups end with /middle, and /late is only in the log."""
    cluster, writer = LocalCluster(servers), Writer(release)
    with cluster, writer:
        writer.fill(servers[0], "/early")
        with connected(servers[0].address) as client:
            client.create("/large")
            for number in range(16):
                client.set("/large", bytes([number]) * 20_000)
        cluster.stop()
        cluster.start()
        leader = next(server for server in servers if server.mode() != "follower")
        writer.fill(leader, "/middle")
        save(out / "backup.json", writer.report(leader))
        _back_up(release, leader, out)
        writer.fill(leader, "/late")
        writer.leave_delayed_lock(leader)
        report = writer.report(leader)
        for server in servers:
            with connected(server.address) as client:
                assert znodes(client) == report["znodes"]
        wait_until(lambda: _session_ids(leader) == report["session_ids"])
        for server in servers:
            server.kill()
    save(out / "killed.json", report)
    for number, server in enumerate(servers, 1):
        shutil.copytree(server.data_dir, out / f"killed-{number}")


def _back_up(release: Release, server: ServerProcess, out: Path) -> None:
    with _ask(f"{server.admin_url}/backup", {}) as response:
        shutil.move(json.load(response)["path"], out / "backup")
    if release.since("0.2"):
        release.znoded("backup", out / "archive.backup", "--admin", server.admin_url, "--data-dir", server.data_dir)
        options = "--hosts", server.address, "--auth", f"digest:{SUPERUSER}"
        release.znoded("dump", "/middle", "--output", out / "dump.json", *options)


class Writer(ExitStack):
    """Writes znodes of every kind, and remembers the sessions and lifetimes that the server has confirmed."""

    def __init__(self, release: Release) -> None:
        super().__init__()
        self._release = release
        self._sessions: list[RawClient] = []
        self._lifetimes: dict[str, int] = {}
        self._revisions: list[int] = []

    def fill(self, server: ServerProcess, root: str) -> None:
        with connected(server.address, ANN) as client:
            self._write_values(client, root)
            self._write_acls(client, root)
            self._write_ephemerals(server, client, root)
            self._write_lifetimes(client, root)
            if self._release.since("0.11"):
                self._write_inherited(server, client, root)
        with connected(server.address) as superuser:
            superuser.create(f"{root}/limited/one", b"12345", makepath=True)
            superuser.create(f"/zookeeper/quota{root}/limited/zookeeper_limits", b"countHardLimit=2", makepath=True)
            superuser.create(f"/zookeeper/quota{root}/limited/zookeeper_stats", b"count=0,bytes=0")
            if self._release.since("0.2"):
                grant = "--grant", "writer", f"digest:{make_digest_acl_credential(*ANN.split(':'))}"
                options = "--hosts", server.address, "--auth", f"digest:{SUPERUSER}"
                self._release.znoded("tenant", "set", f"{root[1:]}-tenant", "--max-znodes", "2", *grant, *options)
                superuser.create(f"{root}-tenant/config", b"retries=3")

    def _write_values(self, client, root: str) -> None:
        values = {"text": b"first", "binary": bytes(range(256)), "empty": b"", "null": None, "größe 大": "ü".encode()}
        for name, value in values.items():
            client.create(f"{root}/values/{name}", value, makepath=True)
        client.create(f"{root}/{'long' * 150}", b"a path beyond LMDB's longest key")
        self._revisions.append(client.set(f"{root}/values/text", b"second").mzxid)
        for number in range(3):
            last = client.create(f"{root}/queue/item-", b"%d" % number, sequence=True, makepath=True)
        client.delete(last)
        client.create(f"{root}/gone/child", b"deleted", makepath=True)
        client.delete(f"{root}/gone", recursive=True)
        client.create(f"{root}/gone", b"created again")
        for version, succeeds in (1, True), (7, False):
            multi = client.transaction()
            multi.create(f"{root}/multi-{version}", b"atomic")
            multi.set_data(f"{root}/values/text", b"third")
            multi.delete(f"{root}/queue/item-000000000{int(not succeeds)}")
            multi.check(f"{root}/values/text", version + 1)
            assert any(isinstance(result, Exception) for result in multi.commit()) != succeeds

    def _write_acls(self, client, root: str) -> None:
        own = make_digest_acl(*ANN.split(":"), all=True)
        client.create(f"{root}/private", b"mine", [own])
        client.create(f"{root}/shared", b"ours")
        others = make_acl("ip", "127.0.0.0/8", read=True, write=True), make_acl("world", "anyone", read=True)
        client.set_acls(f"{root}/shared", [own, *others])

    def _write_ephemerals(self, server: ServerProcess, client, root: str) -> None:
        """One session stays, one is closed, and one expires while it holds a lock with a short delay."""
        holder, closed = self._session(server, SESSION_TIMEOUT_MS), self._session(server, SESSION_TIMEOUT_MS)
        self._sessions.append(holder)
        client.create(f"{root}/lock")
        holder.create(f"{root}/ephemeral".encode(), EPHEMERAL)
        holder.create(f"{root}/lock/holder-".encode(), EPHEMERAL_SEQUENTIAL)
        closed.create(f"{root}/closed".encode(), EPHEMERAL)
        closed.call(CLOSE, b"")
        self._expire_holder(server, client, f"{root}/released", 100)
        wait_until(lambda: not client.get_children(f"{root}/released"))

    def _write_lifetimes(self, client, root: str) -> None:
        """A container and a TTL znode stay, and the server deletes one of each."""
        for name, lifetime_ms in ("container", 0), ("ttl", TTL_MS), ("emptied", 0), ("timed-out", 1):
            path = f"{root}/{name}".encode()
            if lifetime_ms:
                reply = self._sessions[-1].call(CREATE_TTL, create_body(path, b"ttl", WITH_TTL) + i8(lifetime_ms))
            else:
                reply = self._sessions[-1].call(CREATE_CONTAINER, create_body(path, b"container", CONTAINER))
            assert reply.error == 0, reply
        self._lifetimes |= {f"{root}/container": 0, f"{root}/ttl": TTL_MS}
        client.create(f"{root}/container/child")
        client.delete(client.create(f"{root}/emptied/child"))
        wait_until(lambda: not client.exists(f"{root}/emptied") and not client.exists(f"{root}/timed-out"))

    def _write_inherited(self, server: ServerProcess, client, root: str) -> None:
        """The log leaves it to the tree to choose these ACLs, and the kind of the missing parent."""
        client.create(f"{root}/private/heir", b"inherits", [make_acl("inherit", "parent", write=True)])
        create = {"op": "create", "key": f"{root}/service/one", "value": "", "parents": True, "parent_container": True}
        _ask(f"{server.api_url}/v1/txn", {"then": [create]}).close()
        self._lifetimes[f"{root}/service"] = 0

    def leave_delayed_lock(self, server: ServerProcess) -> None:
        with connected(server.address) as client:
            self._expire_holder(server, client, "/delayed", 60_000)
            wait_until(lambda: client.get_children("/delayed")[0].startswith("kept-"))

    def _expire_holder(self, server: ServerProcess, client, lock: str, delay_ms: int) -> None:
        client.create(lock)
        with connected(server.address) as superuser:
            superuser.create(f"/zookeeper/lock_delay{lock}", b"%d" % delay_ms, makepath=True)
        self._session(server, 1_000).create(f"{lock}/{'0' * 32}__lock__".encode(), EPHEMERAL_SEQUENTIAL)

    def _session(self, server: ServerProcess, timeout_ms: int) -> RawClient:
        session = RawClient(server.port, timeout_ms)
        self.callback(session.close)
        return session

    def report(self, server: ServerProcess) -> dict:
        """All that the server says about its content. The README describes the keys."""
        with connected(server.address) as client:
            found = znodes(client)
        last = max(max(node["stat"][1], node["stat"][-1]) for node in found.values())
        return {
            "znodes": found,
            "lifetimes": self._lifetimes,
            "session_ids": _session_ids(server),
            "sessions": [[each.id, each.password.hex(), each.timeout_ms] for each in self._sessions],
            "events": _events(server, last),
            "past": {revision: _range(server, revision) for revision in self._revisions},
            "authors": self._authors(server),
        }

    def _authors(self, server: ServerProcess) -> dict[int, dict | None]:
        if not self._release.since("0.5"):
            return {}
        options = "--admin", server.admin_url, "--data-dir", server.data_dir
        changes = json.loads(self._release.znoded("history", "/", "--recursive", "--no-fold", "--json", *options))
        for change in changes:
            (change["author"] or {}).pop("reason_text", None)  # the words are not stored
        return {change["revision"]: change["author"] for change in changes}


def _session_ids(server: ServerProcess) -> list[int]:
    with socket.create_connection(("127.0.0.1", server.port), TIMEOUT_S) as connection:
        connection.sendall(b"dump")
        sessions = connection.makefile().read().partition("ephemeral nodes")[0]
    return sorted(int(each, 16) for each in re.findall(r"^\t(0x\w+)$", sessions, re.MULTILINE))


def _ask(url: str, body: dict | None = None):
    """GET, or POST `body`, as the superuser."""
    login = base64.b64encode(SUPERUSER.encode()).decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers)
    return urllib.request.urlopen(request, timeout=TIMEOUT_S)


def _events(server: ServerProcess, last: int) -> list[dict]:
    events: list[dict] = []
    with _ask(f"{server.api_url}/v1/watch?prefix=/&after=0") as stream:
        for line in map(json.loads, stream):
            events += ({"revision": line["revision"], **event} for event in line.get("events", ()))
            if line["revision"] >= last:
                return events
    raise AssertionError("the stream ended early")


def _range(server: ServerProcess, revision: int) -> list[dict]:
    with _ask(f"{server.api_url}/v1/range", {"prefix": "/", "revision": revision, "limit": 1000}) as response:
        page = json.load(response)
    assert not page["more"]
    return page["items"]
