"""Each exclusive lock of ours beside every other lock, with the real clients and with those of the last release.

A contender is a program that reads a lock's path, and prints `held` once it has the lock. After another line it
releases the lock, and prints `released`.
"""

import subprocess
import sys
import sysconfig
import time
from contextlib import ExitStack, closing
from functools import cache
from itertools import product
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.contract.upgrade.conftest import COMMITS, LAST, check_out, python_of, toml
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import MODULE_SOURCES, compile_files, curator_class_path
from tests.systems.interop.programs import Conversation
from znoded.recipes import FencedLock

pytestmark = pytest.mark.tier("interop")


HERE = Path(__file__).parent
OURS = ["recipe", "http", "command", "java"]
OTHERS = ["kazoo-Lock", "kazoo-WriteLock", "kazoo-ReadLock", "curator-mutex", "curator-write", "curator-read", "go"]
#: The server names the contenders of the HTTP API, so only its own server has those of the last release.
PAIRS = [
    *product(["current"], OURS, [*OTHERS, *OURS, *(f"{each} {LAST}" for each in OURS)]),
    *product([LAST], OURS, [f"http {LAST}"]),
]
#: A release's environment has no h11, so it borrows ours.
RUN_PYTHON = (
    f"import runpy, sys; sys.path.append({sysconfig.get_path('purelib')!r});"
    f" runpy.run_path({str(HERE / 'contender.py')!r}, run_name='__main__')"
)
#: How long a contender gets to take a lock that it must not get. A slow machine can only hide a fault.
INTRUSION_S = 0.3


@pytest.fixture(scope="module")
def command_of(parts, tmp_path_factory):
    """Returns the command of a contender, without the server's addresses."""

    @cache
    def java(release):
        directory = tmp_path_factory.mktemp("java")
        folder = MODULE_SOURCES.relative_to(ROOT)
        if release:
            check_out(COMMITS[release], directory, str(folder))
        options = "-sourcepath", str((directory if release else ROOT) / folder.parent)
        return compile_files(parts, curator_class_path(parts), [HERE / "Contender.java"], directory, *options)

    @cache
    def go():
        compiler, program = parts.program("go", "golang-go"), tmp_path_factory.mktemp("go") / "contender"
        if subprocess.run([compiler, "mod", "download"], cwd=HERE).returncode:
            parts.missing(f"no go-zookeeper: run `go mod download` in {HERE}")
        subprocess.run([compiler, "build", "-buildvcs=false", "-o", program], cwd=HERE, check=True)
        return [str(program)]

    def command_of(contender):
        kind, _, release = contender.partition(" ")
        if kind == "go":
            return go()
        if kind.startswith(("java", "curator")):
            return [*java(release), "Contender", kind]
        return [str(python_of(release) if release else sys.executable), "-Ic", RUN_PYTHON, kind]

    return command_of


@pytest.fixture(scope="module")
def started(command_of, tmp_path_factory):
    """Returns a Kazoo client and two contenders on the server of a release. Later tests use them again."""

    @cache
    def server(release):
        api_port = free_port()
        process = ServerProcess(tmp_path_factory.mktemp("server"), toml(api_port))
        if release != "current":
            process.python = python_of(release)
        stack.enter_context(process)
        client = stack.enter_context(closing(KazooClient(process.address, timeout=40)))
        stack.callback(client.stop)
        client.start(60)
        return client, [process.address, f"127.0.0.1:{api_port}"]

    @cache
    def program(release, contender, _number):
        return stack.enter_context(Conversation([*command_of(contender), *server(release)[1]]))

    with ExitStack() as stack:
        yield lambda release, one, other: (
            server(release)[0],
            program(release, one, 0),
            program(release, other, int(one == other)),
        )


@pytest.mark.parametrize(("server", "ours", "other"), PAIRS)
def test_the_earlier_one_holds_and_the_later_one_waits(started, server, ours, other):
    client, *pair = started(server, ours, other)
    for number, (first, second) in enumerate([pair, pair[::-1]]):
        path = f"/{ours}/{other}/{number}"
        # Both are queued before either may go, so each must also see that the other is not ahead of it.
        with FencedLock(client, path):
            for each in first, second:
                znodes = len(client.get_children(path))
                each.send(path)
                wait_until(lambda: len(client.get_children(path)) > znodes, "its place in the queue")  # noqa: B023
        first.wait_for("^held$")
        time.sleep(INTRUSION_S)
        is_shared = second.has_more()
        first.say("release", "^released$")
        second.wait_for("^held$")
        second.say("release", "^released$")
        assert not is_shared
        assert client.get_children(path) == []
