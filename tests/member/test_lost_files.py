"""Real servers whose files are removed, moved or replaced while they run."""

import json
import os
import shutil
import urllib.request
from contextlib import ExitStack

import pytest
from kazoo.exceptions import ConnectionLoss, SystemZookeeperError

from tests.cli.running import Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.member.volume_watch import SETTLE_S

pytestmark = pytest.mark.tier("servers")


FAST = "[cluster]\nheartbeat_ms = 50\nelection_ms = 500\n"
SMALL = "[log]\nsegment_bytes = 65536\ncheckpoint_bytes = 65536\n"
VALUE = os.urandom(20_000)


def remove_contents(path):
    for each in path.iterdir():
        shutil.rmtree(each) if each.is_dir() else each.unlink()


def remove_files(path):
    for each in [each for each in path.rglob("*") if each.is_file()]:
        each.unlink()


def replace_by_copy(path):
    shutil.copytree(path, path.with_name("copy"))
    shutil.rmtree(path)
    path.with_name("copy").rename(path)


LOSSES = {
    "directory": shutil.rmtree,
    "contents": remove_contents,
    "files": remove_files,
    "log": lambda path: shutil.rmtree(path / "log"),
    "state": lambda path: shutil.rmtree(path / "state"),
    "meta": lambda path: (path / "meta").unlink(),
    "empty meta": lambda path: os.truncate(path / "meta", 0),
    "empty token": lambda path: [os.truncate(path / name, 0) for name in ("meta", "operator-token")],
    "renamed": lambda path: path.rename(path.with_name("moved")),
    "copy": replace_by_copy,
}


#: The losses that a server mends from its memory.
REWRITTEN = {
    "segment": lambda path: max(path.glob("log/*.log")).unlink(),
    "empty log": lambda path: [os.truncate(each, 0) for each in path.glob("log/*")],
    "empty checkpoint": lambda path: [os.truncate(each, 0) for each in path.glob("state/*.mdb")],
}


def lose(kind, *servers):
    for server in servers:
        server.pause()
        (LOSSES | REWRITTEN)[kind](server.data_dir)
        server.resume()


def monitor(server):
    with urllib.request.urlopen(f"{server.admin_url}/commands/monitor") as response:
        return json.load(response)


def reports_loss(server):
    return monitor(server)["files_lost"] == 1


def uptime_ms(server):
    return monitor(server)["uptime"]


def write(server, parent, count=30):
    """Writes enough for several segments and checkpoints."""
    with connected(server.address) as client:
        for number in range(count):
            client.create(f"{parent}/{number}", VALUE, makepath=True)


def assert_refuses_writes(server):
    """A new session can read, and is closed again."""
    wait_until(lambda: not monitor(server)["writes_accepted"])
    with connected(server.address) as client:
        with pytest.raises(SystemZookeeperError):
            client.create("/refused")
        assert client.exists("/before")
        assert not client.exists("/refused")


def assert_has(server, *parents):
    with connected(server.address) as client:
        for parent in parents:
            assert len(wait_until(lambda at=parent: client.get_children(at), ignoring=ConnectionLoss)) == 30
            assert client.get(f"{parent}/29")[0] == VALUE


def contents(path):
    return {each: each.is_file() and each.read_bytes() for each in path.rglob("*")}


def assert_healed(server):
    wait_until(lambda: "this member starts again" in server.log())
    wait_until(lambda: server.probe("/readyz") == 200)
    assert not reports_loss(server)
    assert (server.data_dir / "meta").exists()


@pytest.mark.parametrize("kind", LOSSES)
def test_a_standalone_server_says_so_refuses_writes_and_is_restored_from_its_memory(tmp_path, kind):
    with ServerProcess(tmp_path, SMALL) as server:
        znoded, backup = Znoded(server.address), tmp_path / "backup"
        write(server, "/before")
        assert znoded("status").status == 0
        lose(kind, server)
        left = contents(server.data_dir)
        wait_until(lambda: reports_loss(server))
        assert_refuses_writes(server)
        status = znoded("status")
        assert (status.status, "znoded backup" in status.out) == (1, True), status
        assert "data files lost" in server.log()
        assert (server.probe("/healthz"), server.probe("/readyz")) == (200, 200)
        znoded.ok("backup", backup, "--data-dir", server.data_dir)
        znoded.ok("stat", "/before", "--data-dir", server.data_dir)  # the token is valid at the client port too
        with urllib.request.urlopen(f"{server.admin_url}/backup", b"") as response:
            assert os.path.exists(json.load(response)["path"])
        server.stop()
        assert "Traceback" not in server.log()
        if kind in ("directory", "contents", "renamed", "copy"):
            assert contents(server.data_dir) == left
        znoded.ok("restore", backup, "--data-dir", server.data_dir, "--replace")
        server.start()
        assert_has(server, "/before")


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("kind", REWRITTEN)
def test_lost_segments_and_a_truncated_checkpoint_are_rewritten_at_all_servers(tmp_path, kind, size):
    # No checkpoint is written at the moment of the loss: a truncation of its mapped file would kill the process.
    settings = "[log]\nsegment_bytes = 65536\ncheckpoint_interval_ms = 600000\n"
    with ExitStack() as stack:
        if size == 1:
            servers = [stack.enter_context(ServerProcess(tmp_path, settings))]
        else:
            servers = stack.enter_context(CellProcesses(tmp_path, lambda _number: settings + FAST))
        write(servers[0], "/before")
        lose(kind, *servers)
        wait_until(lambda: all("back in place" in each.log() for each in servers))
        wait_until(lambda: monitor(servers[0])["writes_accepted"])
        write(servers[0], "/after")
        for server in servers:
            server.kill()
            assert "Traceback" not in server.log()
        (servers[0] if size == 1 else servers).start()
        assert_has(servers[0], "/before", "/after")


def copy_over(source, server):
    server.pause()  # a truncation of the mapped checkpoint during an access would kill the process
    shutil.copytree(source, server.data_dir, dirs_exist_ok=True)
    server.resume()


@pytest.mark.parametrize("count", [3, 200])
def test_a_copy_of_another_server_is_left_alone_and_the_own_tree_is_restored_from_memory(tmp_path, count):
    (tmp_path / "other").mkdir()
    with ServerProcess(tmp_path / "other", SMALL) as other:
        write(other, "/other", count)
        other.stop()
    with ServerProcess(tmp_path, SMALL) as server:
        znoded, backup = Znoded(server.address), tmp_path / "backup"
        write(server, "/before")
        copy_over(other.data_dir, server)
        assert_refuses_writes(server)
        assert "copy their `operator-token` to an empty directory" in server.log()
        (tmp_path / "token").mkdir()
        shutil.copy(server.data_dir / "operator-token", tmp_path / "token")
        znoded.ok("backup", backup, "--data-dir", tmp_path / "token")
        assert_refuses_writes(server)
        server.stop()
        assert not any(each in server.log() for each in ("Traceback", "back in place"))
        for path, content in contents(other.data_dir).items():
            if content and path.name != "lock.mdb":
                assert (server.data_dir / path.relative_to(other.data_dir)).read_bytes() == content, path
        znoded.ok("restore", backup, "--data-dir", server.data_dir, "--replace")
        server.start()
        assert_has(server, "/before")
        assert znoded("stat", "/other").status


@pytest.mark.parametrize("part", ["state", "log"])
def test_a_start_refuses_the_checkpoint_of_one_server_beside_the_log_of_another(tmp_path, part):
    (tmp_path / "other").mkdir()
    with ServerProcess(tmp_path / "other") as other, ServerProcess(tmp_path) as server:
        write(other, "/other", 3 if part == "state" else 60)
        write(server, "/before")
        for each in (other, server):
            each.stop()
        shutil.copytree(other.data_dir / part, server.data_dir / part, dirs_exist_ok=True)
        with pytest.raises(Exception, match="are of different clusters"):
            server.start()


@pytest.mark.parametrize("is_own", [True, False], ids=["an older copy", "another member's"])
def test_a_cluster_serves_after_a_copy_over_one_member(tmp_path, is_own):
    with CellProcesses(tmp_path, lambda _number: SMALL + FAST) as cell:
        member, source = cell[0], cell[0 if is_own else 1]
        write(member, "/before")
        source.pause()
        shutil.copytree(source.data_dir, tmp_path / "copy")
        source.resume()
        wait_until(lambda: all(each.probe("/readyz") == 200 for each in cell))
        write(member, "/between")
        copy_over(tmp_path / "copy", member)
        wait_until(lambda: "data files lost" in member.log())
        write(cell[2], "/after")
        if is_own:
            assert_healed(member)
        else:
            assert reports_loss(member)
        assert_has(member, "/before", "/between", "/after")
        assert "Traceback" not in member.log()


def test_workers_refuse_writes_and_keep_opening_sessions(tmp_path):
    with ServerProcess(tmp_path, "[client]\nworkers = 2\n") as server:
        write(server, "/before")
        lose("directory", server)
        wait_until(lambda: reports_loss(server))
        since_ms = uptime_ms(server)
        wait_until(lambda: uptime_ms(server) > since_ms + 1500)  # a worker's heartbeat
        for _ in range(10):
            assert_refuses_writes(server)


def test_a_directory_that_is_put_back_takes_writes_again(tmp_path):
    with ServerProcess(tmp_path, SMALL) as server:
        write(server, "/before")
        moved = server.data_dir.rename(tmp_path / "moved")
        server.data_dir.mkdir()
        wait_until(lambda: reports_loss(server))
        assert_refuses_writes(server)
        server.data_dir.rmdir()  # nothing was written there
        moved.rename(server.data_dir)
        wait_until(lambda: not reports_loss(server))
        write(server, "/after")
        server.kill()
        server.start()
        assert_has(server, "/before", "/after")


@pytest.mark.parametrize("kind", LOSSES)
def test_a_member_heals_beside_a_quorum_that_has_its_files(tmp_path, kind):
    with CellProcesses(tmp_path, lambda _number: SMALL + FAST) as cell:
        write(cell[0], "/before")
        leader = cell.leader()
        member = leader if kind in ("directory", "state") else next(each for each in cell if each is not leader)
        lose(kind, member)
        write(member, "/after")
        assert_healed(member)
        assert_has(member, "/before", "/after")
        wait_until(lambda: Znoded(member.address)("status").status == 0)
        assert "Traceback" not in member.log()


def test_a_member_heals_after_its_separate_log_was_removed(tmp_path):
    with CellProcesses(tmp_path, lambda number: f'{SMALL}dir = "{tmp_path}/log-{number}"\n{FAST}') as cell:
        write(cell[0], "/before")
        shutil.rmtree(tmp_path / "log-1")
        write(cell[0], "/after")
        assert_healed(cell[0])
        assert_has(cell[0], "/before", "/after")


@pytest.mark.parametrize(("kind", "count"), [("directory", 2), ("directory", 3), ("copy", 3)])
def test_a_majority_keeps_its_memory_until_it_is_restarted_in_turn(tmp_path, kind, count):
    with CellProcesses(tmp_path, lambda _number: SMALL + FAST) as cell:
        write(cell[0], "/before")
        lost = list(cell)[:count]
        lose(kind, *lost)
        wait_until(lambda: all(map(reports_loss, lost)))
        for member in cell:
            assert_refuses_writes(member)
        znoded, settled_ms = Znoded(cell[0].address), uptime_ms(cell[0]) + 1200 * SETTLE_S
        wait_until(lambda: uptime_ms(cell[0]) > settled_ms)
        znoded.ok("backup", tmp_path / "backup", "--data-dir", cell[0].data_dir)
        znoded.ok("backup", "--verify", tmp_path / "backup")
        assert znoded("status").status == 1
        for member in lost[: count - 1]:
            assert not any("starts again" in each.log() for each in cell)
            member.stop()
            member.start()
        assert_healed(lost[-1])
        write(cell[0], "/after")
        for member in cell:
            member.kill()
        cell.start()
        assert_has(cell[0], "/before", "/after")


def test_with_workers_a_member_heals(tmp_path):
    with CellProcesses(tmp_path, lambda _number: "[client]\nworkers = 1\n" + FAST) as cell:
        write(cell[0], "/before")
        lose("directory", cell[0])
        assert_healed(cell[0])
        assert_has(cell[0], "/before")
