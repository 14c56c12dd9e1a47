"""Each kind of end of a session at a member, a proxy and their workers, over both protocols, told after a failover."""

import json
import os
import re
from base64 import b64encode
from contextlib import ExitStack, suppress
from http.client import HTTPConnection
from itertools import count, product
from pathlib import Path

import pytest

from tests.cli.running import Znoded
from tests.proxy.workers.processes import metrics, wait_for_workers, worker_pids
from tests.server.harness import auth, close, create
from tests.support.cluster_processes import CellProcesses
from tests.support.codec import connect_response_of
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import free_port
from tests.support.socket_client import Wire
from tests.support.waiting import wait_until
from znoded.tree.history.endings import Reason

pytestmark = pytest.mark.tier("servers")


TIMEOUT_MS = 12_000
NUMBERS = count()


class ZooKeeperClient:
    def __init__(self, server):
        self.user, self._wire = f"user{next(NUMBERS)}", Wire(server.port)
        self.id = hex(connect_response_of(self._wire.shake(TIMEOUT_MS))[1] % 2**64)
        self.address = "{}:{}".format(*self._wire.socket.getsockname())
        self._wire.ask(auth(b"digest", f"{self.user}:secret".encode()))
        assert self._wire.ask(create(1, f"/{self.user}".encode(), flags=1)) == (1, 0)
        self.socket = self._wire.socket

    def close(self):
        assert self._wire.ask(close(2)) == (2, 0)


class HttpClient:
    address = "127.0.0.1"

    def __init__(self, server):
        self.user, self._http = f"user{next(NUMBERS)}", HTTPConnection("127.0.0.1", server.api_port, timeout=60)
        created = self._post("session/create", timeout_ms=TIMEOUT_MS)
        self.id, self._secret, self.socket = created["id"], created["session"], self._http.sock
        op = {"op": "create", "key": f"/{self.user}", "value": "", "ephemeral": True}
        self._post("txn", session=self._secret, then=[op])

    def _post(self, path, **fields):
        login = b64encode(f"{self.user}:secret".encode()).decode()
        headers = {"Content-Type": "application/json", "Authorization": f"Basic {login}"}
        self._http.request("POST", f"/v1/{path}", json.dumps(fields), headers)
        response = self._http.getresponse()
        assert response.status == 200, response.read()
        return json.load(response)

    def close(self):
        self._post("session/close", session=self._secret)


def is_at_the_worker(client, server):
    ends = [f"0100007F:{port:04X}" for _, port in (client.socket.getpeername(), client.socket.getsockname())]
    (inode,) = [row[9] for row in map(str.split, Path("/proc/net/tcp").read_text().splitlines()) if row[1:3] == ends]
    for descriptor in Path(f"/proc/{worker_pids(server.log_path)[1]}/fd").iterdir():
        with suppress(FileNotFoundError):
            if os.readlink(descriptor) == f"socket:[{inode}]":
                return True
    return False


def settings(extra=""):
    return f'{extra}[api]\nlisten = "127.0.0.1:{free_port()}"\n[client]\nworkers = 1\ndrain_ms = 0\n'


def operator(member):
    znoded = Znoded(admin_port=member.admin_port)
    return lambda *arguments: znoded(*arguments, "--data-dir", member.data_dir)


def wait_for_the_end(clients, member):
    ids = {client.id for client in clients}
    wait_until(lambda: ids.isdisjoint(re.findall(r"(?m)^0x\w+", operator(member)("sessions").out or " ".join(ids))), 90)


def test_every_kind_of_end_is_told_after_a_failover(tmp_path):
    with ExitStack() as stack:
        cluster = stack.enter_context(CellProcesses(tmp_path, lambda _number: settings()))
        first = cluster.leader()
        second, third = (each for each in cluster if each is not first)
        numbers = {member: number for number, member in enumerate(cluster, 1)}
        toml = settings('[proxy]\nname = "edge"\n')
        proxy = stack.enter_context(ProxyProcess(tmp_path / "proxy", cluster.peer_addresses, toml))
        names = {third: f"member {numbers[third]}", proxy: "proxy edge"}
        for server in names:
            wait_for_workers(server.admin_port, 1)
        made = {}

        def clients(reason):
            for (server, name), kind in product(names.items(), (ZooKeeperClient, HttpClient)):
                places = set()
                while len(places) < (2 if kind is ZooKeeperClient else 1):  # workers do not serve the HTTP API
                    stack.enter_context((client := kind(server)).socket)
                    places.add(place := f"a worker of {name}" if is_at_the_worker(client, server) else name)
                    made[client] = reason, place
            return [client for client in made if made[client][0] is reason]

        for client in clients(Reason.CLOSED):
            client.close()
        for client in clients(Reason.OPERATOR):
            row = operator(second)("sessions", client.id).out.split("\n")[0].split("\t")
            assert (row[2], row[-1]) == (client.address, f"digest:{client.user}")
            assert operator(second)("expire-session", client.id).status == 0
        silent, crashed = clients(Reason.SILENT), clients(Reason.CONNECTION_CLOSED)
        for client in crashed:
            client.socket.close()
        # These expire under a leader that has not seen them connect.
        assert operator(first)("transfer-leader", numbers[second]).status == 0
        wait_for_the_end(silent + crashed, second)

        lost = clients(Reason.SERVER_LOST)
        wait_until(lambda: metrics(second.admin_port)["stale_sessions_expired_total"] == len(silent + crashed))
        for client in lost:  # this takes longer than a report to the leader
            assert operator(first)("sessions", client.id).status == 0
        for server in names:
            server.kill()
        wait_for_the_end(lost, second)
        log = second.log()

        third.start()
        second.kill()
        cluster.leader()
        for (client, (reason, place)), member in product(made.items(), (first, third)):
            (story,) = json.loads(operator(member)("sessions", client.id, "--json").out)
            author, path = story["author"], f"/{client.user}"
            assert (author["reason_text"], author["logins"]) == (reason.text, [f"digest:{client.user}"])
            assert (story["address"], story["server"], story["timeout_ms"]) == (client.address, place, TIMEOUT_MS)
            assert story["ephemerals"] == [path]
            assert author.get("ended_by") == ("the operator token at 127.0.0.1" if reason is Reason.OPERATOR else None)
            assert reason is Reason.CLOSED or reason.text in operator(member)("history", path).out
            if reason.is_timeout:
                assert re.search(f"session {client.id} expired: .* {client.address} at {place}: {reason.text}\n", log)
