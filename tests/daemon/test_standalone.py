"""A standalone server runs the same engine as a cluster, and neither its clients nor its operator can tell."""

from __future__ import annotations

import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import UnimplementedError

from tests.support.server_process import ServerProcess
from tests.zab_raft.members import JournalMember
from tests.zab_raft.split_files import GatedFiles
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.replica.running import STOP_TIMEOUT_S
from znoded.zab_raft.storage.directory import DataDirectory

LISTENING = "0A"


def listening_ports(pid: int) -> set[int]:
    sockets = {path.readlink().name for path in Path(f"/proc/{pid}/fd").iterdir() if path.exists()}
    rows = [line.split() for table in Path(f"/proc/{pid}/net").glob("tcp*") for line in table.read_text().splitlines()]
    return {
        int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == LISTENING and f"socket:[{row[9]}]" in sockets
    }


def test_it_shows_nothing_of_a_cluster(start_server: Callable[..., ServerProcess]) -> None:
    server = start_server("[tree]\nreconfig = true\n")
    client = KazooClient(server.address)
    client.start(30)
    try:
        assert listening_ports(server.pid) == {server.port, server.admin_port}
        assert server.mode() == "standalone"
        assert client.get("/zookeeper/config")[0] == b""
        before = client.set("/", b"").mzxid
        assert client.set("/", b"").mzxid == before + 1
        with pytest.raises(UnimplementedError):
            client.reconfig("server.2=127.0.0.1:1:2;127.0.0.1:3", None, None)
    finally:
        client.stop()
        client.close()
    with pytest.raises(urllib.error.HTTPError, match="404"):
        urllib.request.urlopen(f"http://127.0.0.1:{server.admin_port}/members", timeout=30)
    assert "elected leader" not in server.log_path.read_text()


def test_a_cluster_members_directory_never_runs_standalone(tmp_path: Path) -> None:
    """Its configuration file may have lost the members."""
    with closing(DataDirectory(str(tmp_path), member=1)) as directory:
        directory.enter_cluster(b"c" * 16, 1)
    before = (tmp_path / "meta").read_bytes()
    with pytest.raises(DirectoryError, match="belongs to a cluster member"):
        JournalMember(tmp_path).start()
    assert (tmp_path / "meta").read_bytes() == before


def test_a_stop_waits_for_a_slow_disk(tmp_path: Path) -> None:
    files = GatedFiles()
    member = JournalMember(tmp_path, files).start()
    files.gate.clear()
    for command in (b"a", b"b", b"c"):
        member.replica.propose([command])
        member.reactor.advance(0)
    stopped = member.replica.stop()
    member.reactor.advance(10 * STOP_TIMEOUT_S)
    files.gate.set()
    member.reactor.result_of(stopped)
    assert member.journal.commands == [b"a", b"b", b"c"]
