"""Fixtures of the files `check_*.py`, which only `make containers` runs: as root, in namespaces of their own."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

import pytest

from tests.deploy.container.base import run
from tests.faults.partitions.network import Router
from tests.support.server_process import ROOT

#: What a checkout collects, and no image may hold.
PRIVATE_FILES = (
    *("znoded-data/operator-token", "cell-data/1/operator-token", "znoded/znoded-data/operator-token", ".env"),
    *("conf/cell.secret", "conf/member.key", "server.key", ".venv/lib/private.py", ".git/config"),
)
PRIVATE_TEXT = "private-to-the-checkout"


@pytest.fixture(scope="session")
def router(tmp_path_factory):
    """Four hosts. It refuses to work outside a new network namespace."""
    return Router(tmp_path_factory.mktemp("network"), 4)


@pytest.fixture(scope="session")
def hosts_file(router, tmp_path_factory):
    """The /etc/hosts of this mount namespace, and its only source of names."""
    directory = tmp_path_factory.mktemp("etc")
    for name, text in ("hosts", "127.0.0.1 localhost\n"), ("nsswitch.conf", "passwd: files\nhosts: files\n"):
        (directory / name).write_text(text)
        run("mount", "--bind", directory / name, f"/etc/{name}")
    return directory / "hosts"


@pytest.fixture
def open_path():
    """A directory that every user can reach."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        yield Path(directory)


@pytest.fixture(scope="session")
def checkout(tmp_path_factory):
    """A copy of the tracked files, with PRIVATE_FILES."""
    copy = tmp_path_factory.mktemp("checkout")
    for name in (*run("git", "-C", ROOT, "ls-files").splitlines(), *PRIVATE_FILES):
        (copy / name).parent.mkdir(parents=True, exist_ok=True)
        if name in PRIVATE_FILES:
            (copy / name).write_text(PRIVATE_TEXT)
        else:
            shutil.copy(ROOT / name, copy / name, follow_symlinks=False)
    return copy
