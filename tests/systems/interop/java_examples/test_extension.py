"""ZnodedCluster, the JUnit 5 extension."""

import os
import re
import socket
import subprocess
import sysconfig

import pytest

from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import EXAMPLES, QUICK_JVM
from tests.systems.interop.programs import PROGRAM_TIMEOUT_S, Conversation


@pytest.fixture(autouse=True)
def environment(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", sysconfig.get_path("scripts"), prepend=os.pathsep)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", " ".join([*QUICK_JVM, f"-Djava.io.tmpdir={tmp_path}"]))


def listens(address):
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def test_the_readme_runs_the_failover_test_which_leaves_no_data(parts, tmp_path):
    parts.file("/usr/share/java/junit-platform-console.jar", "junit5")
    script = re.search(r"apt-get .*?\n(.*)```", (EXAMPLES / "README.md").read_text(), re.DOTALL)[1]
    done = subprocess.run(
        ["sh", "-ec", script], cwd=EXAMPLES, capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S
    )
    assert " 1 tests successful" in done.stdout, done.stdout + done.stderr
    assert not list(tmp_path.glob("znoded-*"))


def test_two_leaders_are_killed_and_the_last_member_ends_with_a_killed_jvm(java):
    with Conversation([*java, "ClusterUser"]) as user:
        user.wait_for("^hosts ")
        hosts = user.heard[-1].split()[1].split(",")
        running = list(hosts)
        for _ in range(2):
            user.say("", "^killed ")
            running.remove(user.heard[-1].split()[1])
            wait_until(lambda: list(filter(listens, hosts)) == running, "the end of the leader")
        user.kill()
        wait_until(lambda: not listens(running[0]), "the end of the last member")


def test_a_missing_program_is_named(java):
    command = [*java, "-Dznoded.program=no-such-znoded", "ClusterUser"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S)
    assert re.search(r"-Dznoded\.program.*\n.*no-such-znoded", done.stderr)
