"""Real members of a cluster, one of which has a disk that hangs or flips bits."""

from __future__ import annotations

import signal
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from kazoo.exceptions import ConnectionLoss

from tests.cli.running import connected
from tests.support import server_process
from tests.support.cluster_processes import CellProcesses
from tests.support.codec import create_body
from tests.support.socket_client import RawClient
from tests.support.waiting import wait_until
from tests.zab_raft.damage import flip_text
from znoded.jute.ops import Op
from znoded.zab_raft.replica.recovery.repair import REPAIRED_AT_NEXT_START

pytestmark = pytest.mark.tier("crash")


VALUE = b"a value that is written once"
#: While there is a file `hang` in the working directory, no record of the log becomes durable.
HANGING_DISK = """
import os, time
from znoded.zab_raft.storage.files import Files
write_synced = Files.write_synced
def write_or_hang(*arguments):
    while os.path.exists("hang"):
        open("has-hung", "w").close()
        time.sleep(0.02)
    write_synced(*arguments)
Files.write_synced = write_or_hang
"""


def status_text(address):
    command = [sys.executable, "-m", "znoded", "status", *address]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


@pytest.mark.tier("test", page="operate/slow-members.md")
def test_clients_write_and_read_at_a_follower_whose_disk_hangs(tmp_path, monkeypatch):
    with CellProcesses(tmp_path, lambda _number: "") as cell:
        leader = cell.leader()
        follower = next(member for member in cell if member is not leader)
        monkeypatch.setattr(server_process, "TWISTD", HANGING_DISK + server_process.TWISTD)
        follower.restart()
        with connected(follower.address) as client:
            (follower.directory / "hang").touch()
            wait_until(lambda: client.set("/", VALUE), ignoring=ConnectionLoss)
            wait_until((follower.directory / "has-hung").exists)
            assert wait_until(lambda: client.get("/"), ignoring=ConnectionLoss)[0] == VALUE
            (follower.directory / "hang").unlink()


def test_follower_whose_disk_hangs_serves_up_to_a_bound_and_then_disconnects_its_clients_until_it_is_well(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server_process, "TWISTD", HANGING_DISK + server_process.TWISTD)
    with CellProcesses(tmp_path, lambda _number: "") as cell:
        leader = cell.leader()
        follower = next(member for member in cell if member is not leader)
        waiter = RawClient(follower.port, 40_000)
        hang = follower.data_dir.with_name("hang")
        hang.touch()
        writer = RawClient(leader.port, 40_000)
        writer.create(b"/released")
        assert b"released" in waiter.children(b"/")
        for address in (["--hosts", follower.address], ["--admin", f"http://127.0.0.1:{leader.admin_port}"]):
            wait_until(lambda address=address: "unfit: " in status_text(address))
        for count in range(12):
            writer.call(Op.CREATE, create_body(b"/large-%d" % count, bytes(1_000_000)))
        with pytest.raises(ConnectionError):
            waiter.receive()
        wait_until(lambda: "has stalled" in follower.log_path.read_text())
        with pytest.raises(ConnectionError):
            RawClient(follower.port, 40_000)
        with pytest.raises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(f"http://127.0.0.1:{follower.admin_port}/readyz", timeout=30)
        assert b"has stalled" in refusal.value.read()
        hang.unlink()
        follower.wait_until_it_serves()
        assert b"released" in RawClient(follower.port, 40_000).children(b"/")


def test_sigterm_ends_a_server_whose_disk_hangs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    short_limits = "from znoded.process import exit; exit.STOP_LIMIT_S = exit.GRACE_S = 1\n"
    monkeypatch.setattr(server_process, "TWISTD", HANGING_DISK + short_limits + server_process.TWISTD)
    server = server_process.ServerProcess(tmp_path)
    server.start()
    try:
        client = RawClient(server.port, 40_000)
        server.data_dir.with_name("hang").touch()
        client.send(Op.CREATE, create_body(b"/never", VALUE))
        wait_until(lambda: "The disk hangs" in server.log_path.read_text())
    finally:
        status = server.stop()
    assert status == 1
    assert "the stop did not finish" in server.log_path.read_text()


def test_member_with_a_flipped_bit_is_repaired_by_its_next_start(tmp_path: Path) -> None:
    with CellProcesses(tmp_path, lambda _number: "") as cell:
        leader = cell.leader()
        follower = next(member for member in cell if member is not leader)
        assert not RawClient(follower.port, 40_000).call(Op.CREATE, create_body(b"/cold", VALUE)).error
        follower.stop()
        flip_text(follower.data_dir / "state" / "data.mdb", VALUE)
        follower.launch()
        assert follower.end(signal.SIGCONT) == 1  # a signal that does nothing: it ends by itself
        assert REPAIRED_AT_NEXT_START in follower.log_path.read_text()
        follower.start()
        assert RawClient(follower.port, 40_000).data(b"/cold") == VALUE
        wait_until(lambda: not (follower.data_dir / "repair").exists())
        leader.stop()
        wait_until(follower.serves)
        RawClient(follower.port, 40_000).create(b"/with-its-vote")
