"""Probes and monitors get ZooKeeper's answers: the same zoo.cfg runs on Debian's ZooKeeper and on znoded."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from kazoo.client import KazooClient

from tests.support.server_process import ROOT, TWISTD, free_port
from tests.systems.interop.conftest import Parts
from znoded.common.word_client import send_word
from znoded.status.commands import COMMANDS
from znoded.status.reports import NOT_SERVING

STATES = ("standalone", "leader", "follower", "no quorum")
DEADLINE_S = 120
#: The admin server's libraries, which zookeeper.jar does not name in its class path.
JARS = (
    "zookeeper", "jetty9-server", "jetty9-servlet", "jetty9-http", "jetty9-io", "jetty9-util", "jetty9-security",
    "servlet-api", "jackson-databind", "jackson-core", "jackson-annotations",
)  # fmt: skip
#: znoded does not serve these: four-letter words, `znoded backup` and `znoded restore` take their place.
WRITING_COMMANDS = {
    "connection_stat_reset", "observer_connection_stat_reset", "set_trace_mask", "stat_reset", "snapshot", "restore",
}  # fmt: skip
#: Of these, only the keys that both have are compared: the others are about the JVM or ZooKeeper's request processors.
PARTIAL_COMMANDS = {"environment", "system_properties", "monitor"}
#: What collectors read of `monitor`.
MONITOR_KEYS = re.compile(
    r"version|(server|peer)_state|(avg|min|max)_latency|packets_\w+|num_alive_connections|outstanding_requests|uptime"
    r"|(znode|watch|ephemerals|auth_failed|looking|\w+_file_descriptor)_count|approximate_data_size|global_sessions"
    r"|synced_\w+|pending_syncs|learners|quorum_size|leader_uptime|\w+_proposal_size|ensemble_auth_\w+"
    r"|[a-z0-9]+_(fsynctime|election_time|snapshottime|readlatency|updatelatency|quorum_ack_latency)"
)


@dataclass
class Seen:
    """What one server said in one state."""

    verdict: tuple[int, str]
    words: dict[str, str]
    commands: dict[str, Any]


class Node:
    """A server's folder and ports; `lines` are the `server.N` lines."""

    process: subprocess.Popen[bytes]

    def __init__(self, folder: Path, number: int, lines: str) -> None:
        self.port, self.admin_port = free_port(), free_port()
        self.config = folder / str(number) / "zoo.cfg"
        data = folder / str(number) / "data"
        data.mkdir(parents=True)
        (data / "myid").write_text(f"{number}\n")
        self.config.write_text(
            f"dataDir={data}\ntickTime=1000\ninitLimit=30\nsyncLimit=10\nclientPort={self.port}\n"
            f"clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={self.admin_port}\n"
            f"4lw.commands.whitelist=*\n{lines}"
        )

    def word(self, word: str) -> str:
        return send_word(("127.0.0.1", self.port), word.encode(), 30)

    def get(self, path: str) -> str:
        with urlopen(f"http://127.0.0.1:{self.admin_port}/commands{path}", timeout=30) as answer:
            return str(answer.read().decode())

    def wait_for(self, word: str, text: str) -> None:
        deadline_s = time.monotonic() + DEADLINE_S
        while time.monotonic() < deadline_s and self.process.poll() is None:
            with suppress(OSError):
                if text in self.word(word) and self.get("/ruok"):
                    return
            time.sleep(0.1)
        pytest.fail(f"{word} did not say {text!r}:\n{self.config.with_name('out.log').read_text()}")


@contextmanager
def running(command: list[str], node: Node) -> Iterator[None]:
    with node.config.with_name("out.log").open("ab") as log:
        environment = {**os.environ, "PYTHONPATH": str(ROOT)}
        process = node.process = subprocess.Popen([*command, node.config], stdout=log, stderr=log, env=environment)
    try:
        yield
    finally:
        process.kill()
        process.wait()


@contextmanager
def with_a_client(node: Node) -> Iterator[None]:
    """So that the lists of connections, ephemerals and watches are not empty."""
    client = KazooClient(f"127.0.0.1:{node.port}", timeout=20)
    client.start(DEADLINE_S)
    try:
        client.get(client.create(f"/{node.port}", ephemeral=True), watch=lambda _event: None)
        client.get_children("/zookeeper", watch=lambda _event: None)
        yield
    finally:
        client.stop()
        client.close()


def look(node: Node, script: Path) -> Seen:
    status = subprocess.run([script, "status", node.config], capture_output=True, text=True, timeout=DEADLINE_S)
    commands = {}
    for name in (name for command in COMMANDS for name in command.names):
        with suppress(OSError):  # without a quorum, ZooKeeper answers `monitor` with status 500
            commands[name] = json.loads(node.get(f"/{name}"))
    words = {word: node.word(word) for word in ("ruok", "srvr", "stat", "mntr")}
    return Seen((status.returncode, status.stdout.splitlines()[-1]), words, commands)


def survey(command: list[str], folder: Path, script: Path, also: Callable[[Node], None]) -> dict[str, Seen]:
    """Take servers through all states. `also` is given the standalone one."""
    lines = "".join(f"server.{number}=127.0.0.1:{free_port()}:{free_port()}\n" for number in (1, 2))
    alone, first, second = Node(folder, 3, ""), Node(folder, 1, lines), Node(folder, 2, lines)
    seen = {}
    with ExitStack() as stack:
        stack.enter_context(running(command, first))
        with running(command, alone):
            alone.wait_for("srvr", "Mode: ")
            with with_a_client(alone):
                seen["standalone"] = look(alone, script)
            also(alone)
        first.wait_for("ruok", "imok")
        seen["new"] = look(first, script)
        with running(command, second):
            for node in (first, second):
                node.wait_for("srvr", "Mode: ")
            for node in (first, second):
                with with_a_client(node):
                    found = look(node, script)
                seen[found.commands["srvr"]["server_stats"]["server_state"]] = found
        first.wait_for("srvr", NOT_SERVING)
        seen["no quorum"] = look(first, script)
    return seen


@dataclass
class Surveys:
    zookeeper: dict[str, Seen]
    znoded: dict[str, Seen]
    zookeeper_s_commands: set[str]


@pytest.fixture(scope="module")
def surveys(parts: Parts, tmp_path_factory: pytest.TempPathFactory) -> Surveys:
    script = parts.file("/usr/share/zookeeper/bin/zkServer.sh", "zookeeper")
    jars = [parts.file(f"/usr/share/java/{name}.jar", "libjetty9-java and libjackson2-databind-java") for name in JARS]
    java = [parts.program("java", "default-jdk-headless"), "-Xmx96m", "-XX:TieredStopAtLevel=1"]
    zookeeper = [*java, "-cp", ":".join(map(str, jars)), "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
    znoded = [sys.executable, "-c", TWISTD, "--nodaemon", "--pidfile=", "znoded", "--zoo-cfg"]
    listed: set[str] = set()

    def list_commands(node: Node) -> None:
        listed.update(re.findall(r">(\w+)</a>", node.get("")))

    return Surveys(
        survey(zookeeper, tmp_path_factory.mktemp("zookeeper"), script, list_commands),
        survey(znoded, tmp_path_factory.mktemp("znoded"), script, lambda _node: None),
        listed,
    )


def differences(theirs: Any, ours: Any, where: str) -> Iterator[str]:
    """Where `ours` lacks a key of `theirs` or has another type. A null of theirs says nothing about the type."""
    if theirs is None:
        return
    if type(theirs) is not type(ours):
        yield f"{where}: {theirs!r} there, {ours!r} here"
    elif isinstance(theirs, list) and theirs:
        yield from differences(theirs[0], ours[0] if ours else None, f"{where}[]")
    elif isinstance(theirs, dict) and all(re.fullmatch(r"-?\d+|/.*", key) for key in theirs):  # by id, time or path
        yield from differences(list(theirs.values()), list(ours.values()), where)
    elif isinstance(theirs, dict):
        for key, value in theirs.items():
            yield from differences(value, ours[key], f"{where}.{key}") if key in ours else [f"{where}.{key} is missing"]


@pytest.mark.parametrize("state", [*STATES, "new"])
def test_zkserver_status_gives_the_same_verdict(surveys: Surveys, state: str) -> None:
    verdict = surveys.znoded[state].verdict
    assert verdict == surveys.zookeeper[state].verdict
    assert verdict == (0, f"Mode: {state}") if state in STATES[:3] else verdict[0] == 1


@pytest.mark.parametrize("state", ["new", "no quorum"])
def test_without_a_quorum_the_words_are_the_same(surveys: Surveys, state: str) -> None:
    assert surveys.znoded[state].words == surveys.zookeeper[state].words


def test_every_read_only_command_is_there(surveys: Surveys) -> None:
    assert surveys.zookeeper_s_commands - WRITING_COMMANDS == {command.names[0] for command in COMMANDS}


@pytest.mark.parametrize("state", [*STATES, "new"])
def test_the_commands_have_zookeeper_s_keys_and_types(surveys: Surveys, state: str) -> None:
    found = []
    primary = {name: command.names[0] for command in COMMANDS for name in command.names}
    assert len(surveys.zookeeper[state].commands) >= len(primary) - 2
    for name, theirs in surveys.zookeeper[state].commands.items():
        ours = surveys.znoded[state].commands[name]
        if primary[name] in PARTIAL_COMMANDS:
            theirs = {key: value for key, value in theirs.items() if key in ours or MONITOR_KEYS.fullmatch(key)}
        assert ours["error"] == theirs["error"], name
        found += differences(theirs, ours, name)
    assert found == []


@pytest.mark.parametrize("state", STATES[:3])
def test_watches_are_counted_alike(surveys: Surveys, state: str) -> None:
    ours, theirs = (each[state].commands for each in (surveys.znoded, surveys.zookeeper))
    assert ours["monitor"]["watch_count"] == theirs["monitor"]["watch_count"] == 2
    assert ours["wchs"]["num_total_watches"] == theirs["wchs"]["num_total_watches"] == 1
