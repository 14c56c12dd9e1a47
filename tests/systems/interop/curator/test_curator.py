"""Curator's recipes and features on one member, on a cell of three, through proxies, and while leaders are killed."""

from __future__ import annotations

import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.cli.lock.lock_command import ZNODED
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from tests.systems.interop.conftest import Parts
from tests.systems.interop.java_programs import VARIANTS, compile_java, curator_class_path
from tests.systems.interop.member import CONFIGURATION, SUPER_PASSWORD, cell, member, proxies
from tests.systems.interop.programs import Conversation, Report, check_names, run_checks
from znoded.recipes import FencedLock

pytestmark = pytest.mark.tier("interop")


HERE = Path(__file__).parent
CHECKS = check_names(HERE, "*Checks.java", r'checks\.add\("(\w+)"')
#: What a proxy cannot be asked, with the reason. `test_ensemble_tracking_stays_on_the_proxies` checks what it does.
NOT_THROUGH_PROXIES = {
    "config_watcher": "reads back what it wrote to /zookeeper/config, which a proxy shows as empty",
    "ensemble_tracker": "expects the connection string to follow /zookeeper/config, which a proxy prevents",
}
PROXY_CHECKS = [name for name in CHECKS if name not in NOT_THROUGH_PROXIES]
KILL_INTERVAL_S = 10.0
ACQUIRE_TIMEOUT_S = 20.0
LOCK_DELAY_S = 4
POLL_S = 0.02
# A check may lose to a kill, as it would with any server: Curator does not know if what it sent was done. Not so often.
TRIES_WHILE_LEADERS_ARE_KILLED = 2


@pytest.fixture(scope="module", params=VARIANTS)
def java(request: pytest.FixtureRequest, parts: Parts, tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """The command that runs a class of our Curator programs, with each variant of the libraries."""
    libraries = curator_class_path(parts, request.param)
    return compile_java(parts, libraries, HERE, tmp_path_factory.mktemp("curator-classes"))


@pytest.fixture(scope="module")
def report(java: list[str], tmp_path_factory: pytest.TempPathFactory) -> Report:
    """What our Curator program says of its checks."""
    directory = tmp_path_factory.mktemp("curator")
    with member(directory) as server:
        return run_checks([*java, "CuratorProgram", server.address, SUPER_PASSWORD], directory)


@pytest.fixture(scope="module")
def cell_report(java: list[str], tmp_path_factory: pytest.TempPathFactory) -> Report:
    """The same, on a cell of three."""
    directory = tmp_path_factory.mktemp("curator-cell")
    with cell(directory) as members:
        return run_checks([*java, "CuratorProgram", members.addresses, SUPER_PASSWORD], directory)


@pytest.fixture(scope="module")
def proxy_report(java: list[str], tmp_path_factory: pytest.TempPathFactory) -> Report:
    """The same, through three proxies in front of a cell."""
    directory = tmp_path_factory.mktemp("curator-proxies")
    with cell(directory) as members, proxies(directory, members) as tier:
        addresses = ",".join(proxy.address for proxy in tier)
        return run_checks([*java, "CuratorProgram", addresses, SUPER_PASSWORD, *PROXY_CHECKS], directory)


@pytest.fixture(scope="module")
def troubled_report(java: list[str], tmp_path_factory: pytest.TempPathFactory) -> Report:
    """The same, while the leader is killed every so often."""
    directory = tmp_path_factory.mktemp("curator-troubled")
    program = [*java, f"-Dtries={TRIES_WHILE_LEADERS_ARE_KILLED}", "CuratorProgram"]
    with cell(directory) as members, killed_leaders(members) as kills:
        report = run_checks([*program, members.addresses, SUPER_PASSWORD], directory)
    assert kills, "the program ended before a leader was killed"
    return report


@contextmanager
def killed_leaders(members: CellProcesses) -> Iterator[list[int]]:
    """In the block, kill the leader every so often and start it again at once. Yields the ports of those killed."""
    ended = threading.Event()
    killed: list[int] = []
    errors: list[Exception] = []

    def kill_leaders() -> None:
        try:
            while not ended.wait(KILL_INTERVAL_S):
                leader = members.leader()
                leader.kill()
                killed.append(leader.port)
                leader.start()
        except Exception as error:
            errors.append(error)

    killer = threading.Thread(target=kill_leaders)
    killer.start()
    try:
        yield killed
    finally:
        ended.set()
        killer.join()
    assert not errors, errors


@pytest.mark.tier("ci", only=["newest-*"])
@pytest.mark.parametrize("name", CHECKS)
def test_curator_on_a_cell(cell_report: Report, name: str) -> None:
    cell_report.expect_ok(name)


@pytest.mark.parametrize("name", PROXY_CHECKS)
def test_curator_through_proxies(proxy_report: Report, name: str) -> None:
    proxy_report.expect_ok(name)


@pytest.mark.parametrize("name", CHECKS)
def test_curator_while_leaders_are_killed(troubled_report: Report, name: str) -> None:
    troubled_report.expect_ok(name)


@pytest.mark.parametrize("name", CHECKS)
def test_curator(report: Report, name: str) -> None:
    report.expect_ok(name)


@pytest.mark.parametrize("how", ["terminated", "killed"])
def test_curator_keeps_its_session_over_a_restart(java: list[str], tmp_path: Path, how: str) -> None:
    """Curator gives its session up after the timeout, and a restart can take long on a busy machine."""
    with (
        member(tmp_path, CONFIGURATION.replace("tick_ms = 500", "tick_ms = 3000")) as server,
        Conversation([*java, "-DsessionTimeoutMs=60000", "RestartProgram", server.address]) as program,
    ):
        program.wait_for("^ready ")
        if how == "killed":
            server.process.kill()
        else:
            server.process.stop()
        server.process.start()
        program.wait_for("^ok$")


def test_curator_keeps_its_session_when_its_member_is_killed(java: list[str], tmp_path: Path) -> None:
    with cell(tmp_path) as members, Conversation([*java, "RestartProgram", members.addresses]) as program:
        program.wait_for("^ready ")
        port = program.heard[-1].split()[1]
        next(each for each in members if str(each.port) == port).kill()
        program.wait_for("^ok$")


def test_ensemble_tracking_stays_on_the_proxies(java: list[str], tmp_path: Path) -> None:
    learner = f"server.4=127.0.0.1:{free_port()}:{free_port()}:observer;127.0.0.1:{free_port()}"
    with (
        cell(tmp_path, CONFIGURATION.replace("[tree]", "[tree]\nreconfig = true")) as members,
        proxies(tmp_path, members, count=2) as tier,
        Conversation(
            [*java, "TrackingProgram", ",".join(each.address for each in tier), members[0].address, SUPER_PASSWORD]
        ) as program,
    ):
        by_port = {str(proxy.port): proxy for proxy in tier}
        program.wait_for("^ready$")
        program.say(learner, r"^reconfigured \d+$")
        by_port.pop(program.heard[-1].split()[1]).kill()
        program.wait_for(r"^resumed \d+$")
        assert [program.heard[-1].split()[1]] == list(by_port)
        program.wait_for("^ok$")


def test_curators_mutex_and_a_fenced_lock_exclude_each_other_and_count_on(java: list[str], tmp_path: Path) -> None:
    with (
        member(tmp_path) as server,
        closed_client(server.address) as client,
        Conversation([*java, "FencingProgram", server.address, "/locks/mixed"]) as program,
    ):
        program.wait_for("^ready$")
        lock = FencedLock(client, "/locks/mixed")
        tokens = []
        for _ in range(2):
            program.say("acquire", r"^token \d+$")
            tokens.append(int(program.heard[-1].split()[1]))
            assert lock.try_acquire() is None
            program.say("release", "^released$")
            with lock.acquire(timeout_s=ACQUIRE_TIMEOUT_S) as lease:
                tokens.append(lease.token)
                program.say("acquire", "^busy$")
        assert tokens == sorted(set(tokens))


def test_curators_locks_and_the_lock_command_exclude_each_other(java: list[str], tmp_path: Path) -> None:
    path = "/locks/command"
    with (
        member(tmp_path) as server,
        closed_client(server.address) as client,
        Conversation([*java, "LockKindsProgram", server.address, path]) as program,
    ):
        program.wait_for("^ready$")
        for options in ([], ["--shared"]):
            lock = [*ZNODED, "lock", f"--hosts={server.address}", "--timeout=40", path, *options]
            holding = [*lock, "--", "sh", "-c", "echo held; cat"]
            for kind in ("mutex", "write", "read"):
                is_shared = bool(options) and kind == "read"
                program.say(f"acquire {kind}", "^acquired$")
                assert subprocess.run([*lock, "--wait=0", "--", "true"]).returncode == (0 if is_shared else 75)
                with Conversation(holding) as command:
                    wait_until(lambda: len(client.get_children(path)) == 4)
                    program.say(f"release {kind}", "^released$")
                    command.wait_for("^held$")
                    program.say(f"try {kind}", "^(free|busy)$")
                    assert program.heard[-1] == ("free" if is_shared else "busy")


def test_a_mutex_stays_taken_for_the_lock_delay_after_its_holders_session_expired(
    java: list[str], tmp_path: Path
) -> None:
    lock = "/locks/delayed"
    with member(tmp_path) as server, closed_client(server.address) as client:
        program = [*java, "FencingProgram", server.address, lock]
        with Conversation(program) as holder, Conversation(program) as heir:
            client.create(f"/zookeeper/lock_delay{lock}", b"%d" % (LOCK_DELAY_S * 1000), makepath=True)
            holder.wait_for("^ready$")
            heir.wait_for("^ready$")
            holder.say("acquire", r"^token \d+$")
            (contender,) = client.get_children(lock)
            holder.kill()
            while contender in client.get_children(lock):
                time.sleep(POLL_S)
            expired_s = time.monotonic()
            assert client.get_children(lock) == [f"kept-{contender}"]
            heir.say("acquire", "^busy$")
            while heir.heard[-1] == "busy":
                heir.say("acquire", r"^(busy|token \d+)$")
            assert time.monotonic() - expired_s > LOCK_DELAY_S - 1
            assert int(heir.heard[-1].split()[1]) > int(holder.heard[-1].split()[1])
            heir.say("release", "^released$")
            heir.say("acquire", r"^token \d+$")  # a release delays nothing


@contextmanager
def closed_client(address: str) -> Iterator[KazooClient]:
    """A client that is closed in the end."""
    client = KazooClient(address)
    client.start()
    try:
        yield client
    finally:
        client.stop()
        client.close()
