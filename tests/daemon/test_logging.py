"""What a real member logs: JSON lines in each of twistd's destinations, expired sessions and slow operations."""

from __future__ import annotations

import json
import signal
import socket
import struct

import pytest
from twisted.internet.task import Clock
from twisted.logger import Logger, capturedLogs, formatEvent

from tests.member.follower import FollowingReplica
from tests.process.twistd import FOREGROUND, client, command, loopback, running
from tests.server.harness import ServerHarness
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from tests.support.words import word
from znoded.common.metrics.histogram import Histogram
from znoded.common.session_reports import ClientEntry, ClientReport
from znoded.process.json_log import json_line
from znoded.status.slow_log import SlowLog, TimedOperation
from znoded.tree.commands import HEAD
from znoded.tree.history.endings import Ending
from znoded.tree.proposals import commit_probe
from znoded.zab_raft.peers.wire import FrameKind

JSON = 'tick_ms = 500\n[logging]\nformat = "json"\n'
#: Keeps the test's messages out of the machine's syslog.
FAKE_SYSLOG = "import os, syslog; syslog.syslog = lambda priority, text: os.write(1, text.encode() + b'\\n')"


def records(path):
    return [json.loads(line) for line in path.read_text().splitlines(keepends=True) if line.endswith("\n")]


def fields_of(path, event):
    return [record["fields"] for record in records(path) if record.get("event") == event]


def test_text_from_a_client_stays_inside_its_json_line():
    events, text = [], 'a"\n\r\x1b[2J\u2028{b}\udcff'
    log = Logger(observer=events.append)
    log.info("path {path}", event="test", path=text, ratio=float("nan"))
    try:
        raise ValueError(text)
    except ValueError:
        log.failure("failed {secret.real}", secret=1)
    first, second = lines = [json_line(event) for event in events]
    assert all(line.isascii() and line.isprintable() for line in lines)
    assert json.loads(first)["fields"] == {"path": text, "ratio": "nan"}
    assert json.loads(first)["message"] == f"path {text}"
    assert "ValueError" in json.loads(second)["traceback"]
    assert "fields" not in json.loads(second)


def test_slow_operations_are_logged_at_most_every_ten_seconds():
    clock, syncs = Clock(), Histogram()
    SlowLog(
        clock, lambda: [TimedOperation("fsync", syncs, 250, "check"), TimedOperation("off", Histogram(), 0, "")]
    ).start()
    with capturedLogs() as events:
        for duration_s in (0.1, 0.3, 0.9, 0.4, *[0.1] * 30):
            syncs.observe(duration_s)
            clock.advance(1)
    expected = [f"slow fsync: the slowest took {ms} ms (threshold 250 ms); check" for ms in (300, 900)]
    assert [formatEvent(event) for event in events] == expected
    assert syncs.max_s == 0.9


def test_an_address_that_is_reported_before_the_leader_has_applied_its_session_is_kept(monkeypatch):
    monkeypatch.setattr("tests.server.harness.HandReplica", FollowingReplica)
    server = ServerHarness()
    late = server.connect()
    late.shake()
    server.clock.advance(0.01)
    (command,) = server.replica.collected
    _, session_id, attach, *_ = HEAD.unpack_from(command)

    def report(address):
        entry = ClientEntry(session_id, attach, 0, Ending(address=address).encode())
        server.replica.bus.deliver(2, FrameKind.TELL, ClientReport(5, [entry]).encode())

    late.drop()
    report("::1")
    server.clock.advance(1)
    server.replica.commit()
    server.clock.advance(1)
    assert server.member.sessions.get(session_id).address == "::1"
    server.replica.collected.append(commit_probe(0))
    report("::2")
    server.replica.commit()
    report("::3")
    server.clock.advance(1)
    assert server.member.sessions.get(session_id).address == "::3"


@pytest.mark.tier("servers")
@pytest.mark.parametrize("destination", [[], ["--syslog"], ["--logfile=member.log"]], ids=["stdout", "syslog", "file"])
def test_json_lines_go_where_twistd_logs(tmp_path, destination):
    port, output = free_port(), tmp_path / "output"
    log = tmp_path / "member.log" if "--logfile=member.log" in destination else output
    options = ["znoded", "--log-format=json", "--admin=", f"--client={loopback(port)}"]
    with running(command(*FOREGROUND, *destination, *options, prelude=FAKE_SYSLOG), tmp_path, output) as process:
        wait_until(lambda: word(port, "ruok") == "imok", ignoring=OSError)
        assert any("znodes" in record["message"] for record in records(log))
        process.send_signal(signal.SIGUSR1)
        wait_until(lambda: any("SIGUSR1" in record["message"] for record in records(log)), ignoring=OSError)
    assert log == output or records(tmp_path / "member.log.1")


@pytest.mark.tier("servers")
def test_the_leader_names_the_client_of_another_member_even_if_that_is_down(tmp_path):
    with CellProcesses(tmp_path, lambda _number: JSON + "slow_request_ms = 1\n") as cell:
        leader = cell.leader()
        with client(leader.port) as zk:
            wait_until(
                lambda: zk.set("/", bytes(500_000)) and fields_of(leader.log_path, "slow_operation"), ignoring=OSError
            )
        alive, dead = [member for member in cell if member is not leader]
        addresses = []
        for member in (alive, dead):
            with socket.create_connection(("127.0.0.1", member.port)) as connection:
                connection.sendall(struct.pack(">iiqiqi16s", 44, 0, 0, 5000, 0, 16, bytes(16)))
                assert connection.recv(100)
                addresses.append(f"127.0.0.1:{connection.getsockname()[1]}")
        with client(dead.port) as zk:
            zk.sync("/")  # it follows the address to the leader
        dead.kill()
        wait_until(lambda: len(fields_of(leader.log_path, "session_expired")) == 2, ignoring=OSError)
        assert {fields["address"] for fields in fields_of(leader.log_path, "session_expired")} == set(addresses)
        wait_until(lambda: fields_of(alive.log_path, "session_expired"), ignoring=OSError)
        assert [fields["address"] for fields in fields_of(alive.log_path, "session_expired")] == addresses[:1]
