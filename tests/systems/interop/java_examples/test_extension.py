"""ZnodedCluster, the JUnit 5 extension."""

import os
import re
import socket
import subprocess
import sysconfig
from pathlib import Path

import pytest

from tests.support.waiting import wait_until
from tests.systems.interop.java_examples.module import JUNIT
from tests.systems.interop.java_programs import QUICK_JVM, compile_files, maven_class_path
from tests.systems.interop.programs import PROGRAM_TIMEOUT_S, Conversation

pytestmark = pytest.mark.tier("interop")


@pytest.fixture(scope="module")
def java(jar, parts, tmp_path_factory):
    """The command that runs ClusterUser, with JUnit and no other library."""
    sources = [Path(__file__).with_name("ClusterUser.java")]
    return compile_files(parts, f"{jar}:{maven_class_path(parts, JUNIT)}", sources, tmp_path_factory.mktemp("user"))


@pytest.fixture(autouse=True)
def environment(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", sysconfig.get_path("scripts"), prepend=os.pathsep)
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", " ".join([*QUICK_JVM, f"-Djava.io.tmpdir={tmp_path}"]))


def listens(address):
    host, port = address.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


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
