"""Real members on copies of data directories, beside their originals, and the commands that their logs name."""

import re
import select
import shlex
import shutil
import socket
import subprocess
import sys
from contextlib import closing

import pytest

from tests.cli.running import Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("servers")


def cluster(path, more=lambda _number: ""):
    return CellProcesses(path, lambda number: f"{more(number)}[cluster]\nheartbeat_ms = 50\nelection_ms = 500\n")


def with_log_dirs(path):
    return cluster(path, lambda number: f'[log]\ndir = "{path}/member-{number}/logs"\n')


def copy(member, target):
    member.pause()
    shutil.copytree(member.data_dir, target)
    if (member.directory / "logs").exists():
        shutil.copytree(member.directory / "logs", target.with_name("logs"))
    member.resume()


def names(member):
    wait_until(lambda: member.probe("/readyz") == 200)
    return set(Znoded(member.address).ok("ls", "/").split()) - {"zookeeper"}


def znoded(*arguments):
    subprocess.run([sys.executable, "-m", "znoded", *map(str, arguments)], check=True)


@pytest.mark.tier("test", page="operate/copies.md")
def test_a_copy_stops_and_the_clients_of_its_original_go_on(tmp_path):
    with cluster(tmp_path / "production") as production, closing(cluster(tmp_path / "staging")) as staging:
        copy(production[0], staging[0].data_dir)
        with connected(production[0].address) as client:
            client.Lock("/lock", "holder").acquire()
            staging[0].launch()
            wait_until(lambda: not staging[0].running)
            assert f"its original answers at {production.peer_addresses[0]}" in staging[0].log()
            assert client.retry(client.Lock("/lock").contenders) == ["holder"]


def test_a_copied_cluster_says_what_it_is_and_its_command_makes_it_independent(tmp_path):
    with with_log_dirs(tmp_path / "production") as production, closing(with_log_dirs(tmp_path / "stag ing")) as staging:
        Znoded(production.hosts).ok("create", "/shared", "")
        for original, member in zip(production, staging, strict=True):
            copy(original, member.data_dir)
        production[0].stop()
        for member in staging[1], staging[2]:
            member.launch()
        wait_until(lambda: not staging[1].running and not staging[2].running)
        staging[0].launch()  # earlier, it could connect to the other copies
        assert f"its original answers at {production.peer_addresses[1]}" in staging[1].log()
        wait_until(lambda: "or this data directory is a copy" in staging[0].log())
        assert "connected to member" not in staging[0].log()
        production[0].start()
        wait_until(lambda: not staging[0].running)
        for member in staging:
            member.kill()
            assert "Traceback" not in member.log()
            command, new = shlex.split(re.search(r"`znoded (restore .*?)`", member.log())[1]), member.directory / "new"
            znoded(*(new if word == "NEW" else word for word in command))
            member.data_dir = new
        staging.start()
        Znoded(staging.hosts).ok("create", "/staging", "")
        Znoded(production.hosts).ok("create", "/production", "")
        assert names(staging[0]) == {"shared", "staging"}
        assert names(production[0]) == {"shared", "production"}


def test_a_copy_never_dials_an_original_that_stays_in_its_membership_also_after_a_restart_or_a_wipe(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as fourth, closing(cluster(tmp_path / "staging")) as staging:
        with cluster(tmp_path / "production") as production:
            line = f"server.4=127.0.0.1:{fourth.getsockname()[1]}:1:observer"
            znoded("members", "add", line, "--admin", production[0].admin_url, "--data-dir", production[0].data_dir)
        fourth.accept()[0].close()
        while select.select([fourth], [], [], 0)[0]:
            fourth.accept()[0].close()
        for original, member in zip(production, staging, strict=True):
            shutil.copytree(original.data_dir, member.data_dir)
        staging.start()
        wait_until(lambda: staging.peer_addresses[0] in Znoded(staging.hosts).ok("get", "/zookeeper/config"))
        staging.stop()
        shutil.rmtree(staging[2].data_dir)
        staging.start()
        assert not names(staging[2])
        assert not select.select([fourth], [], [], 0)[0]


@pytest.mark.parametrize("choice", ["replace", "recover"])
def test_a_survivor_that_was_outvoted_while_it_was_down_waits_for_the_operators_choice(tmp_path, choice):
    with cluster(tmp_path) as members:
        *pair, survivor = members
        for member in pair:
            copy(member, member.directory / "snapshot")
        Znoded(survivor.address).ok("create", "/before", "")
        survivor.stop()
        for member in pair:
            member.kill()
            member.data_dir = member.directory / "snapshot"
        for member in pair:
            member.launch()
        assert not names(pair[0])
        Znoded(pair[0].address).ok("create", "/after", "")
        survivor.launch()
        wait_until(lambda: "have committed different entries" in survivor.log())
        assert survivor.probe("/readyz") == 503
        assert not (survivor.data_dir / "replaced").exists()
        if choice == "replace":
            survivor.stop()
            znoded("members", "replace", 3, "--admin", pair[0].admin_url, "--data-dir", pair[0].data_dir)
            survivor.launch()
            assert names(survivor) == {"after"}
            assert (survivor.data_dir / "replaced/first/meta").exists()
        else:
            members.stop()
            znoded("recover", survivor.data_dir, "--give-up", "1,2")
            survivor.launch()
            assert names(survivor) == {"before"}
