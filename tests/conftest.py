"""Fixtures that every folder of tests shares."""

from __future__ import annotations

import gc
import importlib.metadata
import random
import signal
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import cache
from importlib.machinery import PathFinder
from multiprocessing import resource_tracker
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests.support.fork_server import ForkServer
from tests.support.leftovers import Leftovers, mark_descendants
from tests.support.server_process import ServerProcess
from znoded.testing import process, reaper

pytest_plugins = ["tests.support.tiers.plugin"]

# A busy machine is no failure: time is not judged, and what fails prints how to repeat it.
# The examples follow from `--hypothesis-seed`, fixed in pyproject.toml; `derandomize` would hash the source.
settings.register_profile(
    "znoded",
    deadline=None,
    print_blob=True,
    derandomize=False,
    database=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("znoded")

# pytest looks up Twisted's version before each test, which would take a twentieth of `make test`.
importlib.metadata.version = cache(importlib.metadata.version)

# A shell's background job ignores SIGINT, and so would every process that a test starts and interrupts.
signal.signal(signal.SIGINT, signal.default_int_handler)
# Likewise SIGHUP under nohup. An exec resets a handler, but leaves an ignored signal ignored.
if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)


class PlainImports:
    """pytest rewrites the assertions of any package that has a plugin. The product is tested as it runs."""

    @staticmethod
    def find_spec(name, path=None, target=None):
        return PathFinder.find_spec(name, path, target) if name.startswith("znoded.") else None


sys.meta_path.insert(0, PlainImports)

#: What looks like a PEM file with a block of this label.
PEM = "-----BEGIN {0}-----\nAAAA\n-----END {0}-----\n"

#: Where servers are not forked: these test a start itself, or need members whose hash seeds differ.
STARTED_BY_EXEC = (
    "tests/daemon/test_service.py",
    "tests/systems/platforms/",
    "tests/process/",
    "tests/testing/",
    "tests/contract/upgrade/",
)


@pytest.hookimpl(hookwrapper=True)
def pytest_collection() -> Iterator[None]:
    """Hide the modules and the tests from the garbage collector, which each simulation runs. They are never freed."""
    gc.disable()
    yield
    gc.freeze()
    gc.enable()


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Seed the `random` module, so that a test's draws do not depend on the run or on the tests before it."""
    random.seed(item.nodeid)


def pytest_runtest_logfinish() -> None:
    """In-process clusters hold raw descriptors, which no garbage collection closes."""
    if harness := sys.modules.get("tests.zab_raft.replica.harness"):
        harness.close_members()


@pytest.fixture(scope="session")
def fork_server() -> Iterator[ForkServer]:
    mark_descendants()
    with closing(ForkServer()) as server:
        yield server


@pytest.fixture
def prompt_audit_file(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a server in this process wait for the thread of its audit file, however busy the machine is."""
    monkeypatch.setattr("znoded.process.output_queue.MAX_HAND_OVER_S", 600)


@pytest.fixture(scope="module", autouse=True)
def processes_of_a_file(request: pytest.FixtureRequest, fork_server: ForkServer) -> Iterator[None]:
    """Fork the servers of a test file, and fail it if a thread or a process outlives its fixtures."""

    def shared() -> list[object]:
        pool = getattr(sys.modules.get("twisted.internet.reactor"), "threadpool", None)
        helpers = filter(None, [fork_server.process, *reaper._helpers.values()])
        timeouts = [each for each in threading.enumerate() if each.name.startswith("pytest_timeout")]
        tracker_pid = resource_tracker._resource_tracker._pid  # Python starts it once, and it ends with this process
        return [*timeouts, *(pool.threads if pool else []), *(each.pid for each in helpers), tracker_pid]

    if request.path.match("check_*.py"):  # they run other systems, whose processes serve several files
        yield
        return
    leftovers = Leftovers(shared)
    with pytest.MonkeyPatch.context() as patch:
        if not request.node.nodeid.startswith(STARTED_BY_EXEC):
            patch.setattr(process, "spawn", fork_server.spawn)
        yield
    if left := leftovers.end():
        pytest.fail("\n".join([f"{request.node.nodeid} has left behind:", *left]), pytrace=False)


@pytest.fixture
def pem_files(tmp_path: Path) -> dict[str, str]:
    """The three files of [client.tls]."""
    labels = {"certificate": "CERTIFICATE", "private_key": "RSA PRIVATE KEY", "client_ca": "CERTIFICATE"}
    for name, label in labels.items():
        (tmp_path / name).write_text(PEM.format(label))
    return {name: str(tmp_path / name) for name in labels}


@pytest.fixture
def quick_path() -> Iterator[Path]:
    """A fresh directory, in memory where there is such a place: for tests that sync often and pull no plug."""
    memory = Path("/dev/shm")
    with tempfile.TemporaryDirectory(dir=memory if memory.is_dir() else None) as directory:
        yield Path(directory)


@pytest.fixture
def start_server(tmp_path: Path) -> Iterator[Callable[..., ServerProcess]]:
    """`start_server(toml)` starts one more `ServerProcess` and returns it when it serves. It is stopped after the test.

    Where one server with the test defaults will do, use `znoded_server` of `znoded.testing`.
    """
    with ExitStack() as servers:

        def start(toml: str = "") -> ServerProcess:
            directory = tmp_path / f"server-{len(list(tmp_path.iterdir()))}"
            directory.mkdir()
            return servers.enter_context(ServerProcess(directory, toml))

        yield start
