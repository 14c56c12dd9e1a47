"""`znoded serve --members N`."""

import os
import re
import signal
import socket
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cli.running import Znoded, line_with
from tests.support.waiting import wait_until
from znoded.testing.local_cluster import LocalCluster, Ports
from znoded.testing.ports import free_port

ANY_PORTS = ("--client=127.0.0.1:0", "--admin=127.0.0.1:0")


@contextmanager
def cluster(directory, *options):
    """The command's process, the pids of the members, and their client addresses."""
    with Znoded().process("serve", "--members=3", "-d", directory, *ANY_PORTS, *options) as process:
        pids = [int(line_with(process, rf"member {number}: pid (\d+)")[1]) for number in (1, 2, 3)]
        hosts = line_with(process, r"Clients connect to (\S+)")[1]
        line_with(process, "Ctrl-C stops")
        yield process, pids, hosts


def is_gone(pid):
    try:
        return bool(re.search(r"^State:\s+[ZX]", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE))
    except OSError:
        return True


def refused(directory, *options):
    return Znoded().fails("serve", "--members=3", "-d", directory, *options)


@pytest.mark.tier("servers")
def test_it_leaves_no_process_when_it_is_killed(tmp_path):
    (tmp_path / "common.toml").write_text('[words]\nallow = ["*"]\n')
    directory = tmp_path / "cluster"
    with cluster(directory, "-c", tmp_path / "common.toml") as (process, pids, hosts):
        assert "zookeeper" in Znoded(hosts).json("ls", "--timeout=1m")
        assert '"*"' in (directory / "member-3" / "member.toml").read_text()
        assert "edit = true" in (directory / "member-3" / "member.toml").read_text()
        assert "a cluster is already running" in refused(directory, *ANY_PORTS)
        process.kill()
    wait_until(lambda: all(map(is_gone, pids)))
    assert "holds a cluster of 3 members: give --members 3" in refused(directory, *ANY_PORTS, "--members=5")
    assert "data of a single server" in refused(directory / "member-1" / "data", *ANY_PORTS)


@pytest.mark.tier("servers")
def test_it_outlives_a_member_and_starts_again_on_its_data(tmp_path):
    # Peer ports that stay reserved between the two runs, so that no other test takes them.
    LocalCluster.on_ports(tmp_path, [Ports(free_port(), free_port(), free_port()) for _ in range(3)])
    with cluster(tmp_path) as (process, pids, hosts):
        Znoded(hosts).ok("create", "/kept", "x", "--timeout=1m")
        os.kill(pids[0], signal.SIGKILL)
        assert "member 1 has exited" in process.stderr.readline()
        wait_until(lambda: Znoded(hosts)("get", "/kept").out == "x")
        process.send_signal(signal.SIGINT)
        assert (process.communicate()[1], process.returncode) == ("", 0)
        assert all(map(is_gone, pids))
    with cluster(tmp_path) as (process, pids, hosts):
        wait_until(lambda: Znoded(hosts.split(",")[0])("get", "/kept").out == "x")
        process.terminate()
        assert process.wait() == 0


def test_a_busy_port_is_refused_before_any_member_starts(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as busy:
        address = f"127.0.0.1:{busy.getsockname()[1]}"
        message = refused(tmp_path, "--members=1", "--client=127.0.0.1:0", "--admin", address)
    assert message.startswith(f"cannot listen on {address}: it is in use; choose other ports with --admin")
    assert not list(tmp_path.iterdir())


def test_port_ranges_that_overlap(tmp_path):
    message = refused(tmp_path, "--client=127.0.0.1:9000", "--admin=127.0.0.1:9002")
    assert message.startswith("--client takes ports 9000 to 9002 and --admin 9002 to 9004")


def test_a_data_directory_that_is_a_file(tmp_path):
    (tmp_path / "file").touch()
    assert f"{tmp_path}/file is not a directory" in refused(tmp_path / "file", *ANY_PORTS)


@pytest.mark.tier("servers")
def test_a_single_server_does_not_take_the_directory_of_a_cluster(tmp_path):
    LocalCluster.on_ports(tmp_path, [Ports(1, 2, 3)])
    with Znoded().process("serve", "-d", tmp_path, *ANY_PORTS) as process:
        assert process.stdout.readline() == ""
        assert f"{tmp_path} holds a local cluster: give --members" in process.stderr.read()
        assert process.wait() == 1
    assert [each.name for each in tmp_path.iterdir()] == ["member-1"]


@pytest.mark.parametrize("option", ["--client=[::1]:0", "--client=127.0.0.1:65534", "--client=unix:s", "--admin="])
def test_listeners_that_cannot_be_counted_up(option, tmp_path):
    assert f"{option.partition('=')[0]} must be one address 127.0.0.1:PORT" in refused(tmp_path, option)


def test_a_key_that_members_cannot_share(tmp_path):
    (tmp_path / "c.toml").write_text(f'[log]\ndir = "{tmp_path}/log"\n')
    assert "cannot be used with log.dir" in refused(tmp_path / "cluster", "-c", tmp_path / "c.toml", *ANY_PORTS)
