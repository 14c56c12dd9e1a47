"""Takes the servers of either program through the same states, and records what probes and monitors get."""

import json
import os
import shutil
import subprocess
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from tests.jute.factory import i4, string
from tests.support.codec import (
    ADD_WATCH,
    CLOSE,
    EPHEMERAL,
    GET_CHILDREN,
    GET_DATA,
    PERSISTENT,
    PERSISTENT_RECURSIVE,
    path_body,
)
from tests.support.server_process import ROOT, free_port
from tests.support.socket_client import RawClient
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.common.word_client import send_word
from znoded.status.commands import BY_NAME
from znoded.status.reports import NOT_SERVING
from znoded.testing.reaper import spawn

#: The clients send no pings, so that both programs count the same packets.
SESSION_TIMEOUT_MS = 600_000
#: ZooKeeper elects the highest id of a new ensemble's first quorum.
LEADER = 3
UNKNOWN = "no_such_command"


@dataclass
class Seen:
    """What one server said in one state. Each of `commands` has its HTTP status beside the JSON."""

    verdict: tuple[int, str]
    words: dict[str, str]
    commands: dict[str, dict]
    index: str
    sessions: list[int]


class Node:
    """A server's folder and ports; `lines` are the `server.N` lines."""

    def __init__(self, folder, number, lines):
        self.number, self.port, self.admin_port = number, free_port(), free_port()
        self.folder = folder / str(number)
        self.config, self._log = self.folder / "zoo.cfg", self.folder / "out.log"
        self._settings = (
            f"dataDir={self.folder}/data\ntickTime=1000\ninitLimit=30\nsyncLimit=10\nclientPort={self.port}\n"
            f"clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={self.admin_port}\n"
            f"maxSessionTimeout={SESSION_TIMEOUT_MS}\n4lw.commands.whitelist=*\n{lines}"
        )

    @contextmanager
    def running(self, command):
        """Starts the server without any data."""
        shutil.rmtree(self.folder, ignore_errors=True)
        (self.folder / "data").mkdir(parents=True)
        (self.folder / "data/myid").write_text(f"{self.number}\n")
        self.config.write_text(self._settings)
        with self._log.open("ab") as log:
            environment = {**os.environ, "PYTHONPATH": str(ROOT)}
            process = spawn([*command, str(self.config)], stdout=log, stderr=log, env=environment)
        try:
            yield
        finally:
            process.kill()
            process.wait()

    def word(self, word):
        return send_word(("127.0.0.1", self.port), word.encode(), WAIT_TIMEOUT_S)

    def ask(self, path, body=None, headers=()):
        """The status and the text of the admin server's response."""
        request = Request(f"http://127.0.0.1:{self.admin_port}{path}", body, dict(headers))
        try:
            response = urlopen(request, timeout=WAIT_TIMEOUT_S)
        except HTTPError as error:
            response = error
        with response:
            return response.status, response.read().decode()

    def wait_for(self, word, text):
        wait_until(
            lambda: text in self.word(word) and self.ask("/commands/ruok"), self._log.read_text, ignoring=OSError
        )

    def wait_until_serving(self):
        """Asks by HTTP, because a standalone ZooKeeper that gets a word during its start never closes the socket."""
        wait_until(lambda: "node_count" in self.ask("/commands/srvr")[1], self._log.read_text, ignoring=OSError)


def survey(command, nodes, script):
    """What the servers say in each state. `nodes` are a standalone server and the three members of a cluster."""
    alone, follower, third, leader = nodes
    seen = {}
    with follower.running(command):
        with alone.running(command):
            alone.wait_until_serving()
            seen["standalone"] = look_with_clients(alone, script)
        follower.wait_for("ruok", "imok")
        seen["new"] = look(follower, script, [])
        with leader.running(command):
            leader.wait_for("ruok", "imok")
            with third.running(command):
                for node in (follower, third, leader):
                    node.wait_until_serving()
                wait_until(lambda: leads(leader, (follower, third)), f"member {LEADER} to lead", ignoring=OSError)
                follower.wait_for("srvr", "Mode: follower")
                leader.wait_for("mntr", "zk_synced_followers\t2")
                seen["leader"] = look_with_clients(leader, script)
                seen["follower"] = look_with_clients(follower, script)
        follower.wait_for("srvr", NOT_SERVING)
        seen["no quorum"] = look(follower, script, [])
    return seen


def leads(wanted, others):
    """Whether `wanted` is the leader. If not, asks znoded to transfer the leadership."""
    for member in others:
        if "Mode: leader" in member.word("srvr"):
            token = (member.folder / "data/operator-token").read_text().strip()
            member.ask(f"/leader/transfer?to={wanted.number}", b"", {"Authorization": f"Bearer {token}"})
    return "Mode: leader" in wanted.word("srvr")


def look_with_clients(node, script):
    """Looks while three sessions hold ephemerals and every kind of watch. The third one has only a child watch."""
    with ExitStack() as stack:
        clients = [stack.enter_context(closing(RawClient(node.port, SESSION_TIMEOUT_MS))) for _ in range(3)]
        owner, watcher, lister = clients
        top = b"/%d" % node.number
        owner.create(top)
        owner.create(top + b"/first", EPHEMERAL)
        owner.create(top + "/é".encode(), EPHEMERAL)
        owner.owner(top + b"/absent")
        owner.call(GET_DATA, path_body(top, watch=True))
        watcher.call(GET_DATA, path_body(top, watch=True))
        watcher.call(ADD_WATCH, string(top + b"/persistent") + i4(PERSISTENT))
        watcher.call(ADD_WATCH, string(top + b"/recursive") + i4(PERSISTENT_RECURSIVE))
        lister.call(GET_CHILDREN, path_body(top, watch=True))
        seen = look(node, script, [client.id for client in clients])
        for client in clients:
            client.call(CLOSE, b"")
    return seen


def look(node, script, sessions):
    commands = {}
    for name in (*BY_NAME, UNKNOWN):
        status, text = node.ask(f"/commands/{name}")
        commands[name] = {"status": status, **(json.loads(text) if status != 500 else {})}
    words = {word: node.word(word) for word in ("ruok", "srvr", "stat", "mntr")}
    status = subprocess.run([script, "status", node.config], capture_output=True, text=True, timeout=WAIT_TIMEOUT_S)
    return Seen(
        (status.returncode, status.stdout.splitlines()[-1]), words, commands, node.ask("/commands")[1], sessions
    )


def new_nodes(folder):
    lines = "".join(f"server.{number}=127.0.0.1:{free_port()}:{free_port()}\n" for number in (1, 2, LEADER))
    return [Node(folder, 4, ""), *(Node(folder, number, lines) for number in (1, 2, LEADER))]
