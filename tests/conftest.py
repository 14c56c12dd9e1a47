"""Fixtures that every folder of tests shares."""

from __future__ import annotations

import gc
import random
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from importlib.machinery import PathFinder
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from tests.support.server_process import ServerProcess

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

# A shell's background job ignores SIGINT, and so would every process that a test starts and interrupts.
signal.signal(signal.SIGINT, signal.default_int_handler)


class PlainImports:
    """pytest rewrites the assertions of any package that has a plugin. The product is tested as it runs."""

    @staticmethod
    def find_spec(name, path=None, target=None):
        return PathFinder.find_spec(name, path, target) if name.startswith("znoded.") else None


sys.meta_path.insert(0, PlainImports)

#: What looks like a PEM file with a block of this label.
PEM = "-----BEGIN {0}-----\nAAAA\n-----END {0}-----\n"

#: The timeout of a test with one of these markers. pyproject.toml has that of the others.
LONG_MARKERS, LONG_TIMEOUT_S = ("interop", "crash", "slow"), 3600


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """A timeout is a signal that fails the test, so that its fixtures still stop their servers.

    A running reactor would log that failure and go on, so a test that runs in one has its process ended instead.
    """
    items.sort(key=lambda item: not item.get_closest_marker("first"))
    for item in items:
        options = {}
        if any(item.get_closest_marker(name) for name in LONG_MARKERS):
            options["timeout"] = LONG_TIMEOUT_S
        if hasattr(getattr(item, "obj", None), "_pytest_twisted_mark"):
            options["method"] = "thread"
        if options:
            item.add_marker(pytest.mark.timeout(**options))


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
