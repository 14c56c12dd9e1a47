"""Installs releases from the git history into virtual environments in `.cache/`, and runs the last one."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.releases import level_of
from tests.support.server_process import ROOT, ServerProcess, free_port
from znoded.common.feature_level import CURRENT
from znoded.service import HOLD_VARIABLE

#: All of them wrote the files in tests/contract/stored.
COMMITS = {
    "0.1": "61ab0419b258",
    "0.2": "630f1d7",
    "0.3": "b76a829b2b84",
    "0.4": "c3eb245c52c0",
    "0.5": "39f1b1c7ecb2",
    "0.6": "23dd34316117",
    "0.7": "173d1e071cff",
    "0.8": "caddf532ee13",
    "0.9": "50ac0794061e",
    "0.10": "f8ca1f6c86fd",
    "0.11": "8006acc67c70",
}
#: The only release that this version runs beside, and can be rolled back to.
LAST = "0.10"
LAST_LEVEL = level_of(LAST)
#: What that release says of a directory that this version has taken to a higher level.
REFUSAL = f"needs feature level {CURRENT:d}, and znoded {LAST}"
INSTALL_TIMEOUT_S = 600
#: Small, so that the data lies in the checkpoint and in several segments.
STORAGE = "[log]\nsegment_bytes = 1048576\ncheckpoint_bytes = 1048576\ncheckpoint_interval_ms = 600000\n"


def toml(api_port: int) -> str:
    return f'{STORAGE}[api]\nlisten = "tcp:{api_port}:interface=127.0.0.1"\n'


def hold(level: int) -> dict[str, str]:
    return {HOLD_VARIABLE: str(level)}


@pytest.fixture(scope="session")
def old_python() -> Path:
    return python_of(LAST)


@pytest.fixture
def level() -> int:
    """The feature level of `old_server` and `old_cluster`. A test can hold them lower with a parameter of this name."""
    return LAST_LEVEL


@pytest.fixture
def api_port() -> int:
    return free_port()


@pytest.fixture
def old_server(tmp_path: Path, old_python: Path, level: int, api_port: int) -> Iterator[ServerProcess]:
    server = ServerProcess(tmp_path, toml(api_port))
    server.python, server.variables = old_python, hold(level) if level < LAST_LEVEL else {}
    with server:
        yield server


@pytest.fixture
def old_cluster(tmp_path: Path, old_python: Path, level: int, api_port: int) -> Iterator[CellProcesses]:
    cluster = CellProcesses(tmp_path, lambda number: toml(api_port) if number == 1 else STORAGE)
    for member in cluster:
        member.python, member.variables = old_python, hold(level) if level < LAST_LEVEL else {}
    with cluster:
        yield cluster


@pytest.fixture
def old_proxies(tmp_path: Path, old_python: Path, old_cluster: CellProcesses) -> Iterator[list[ProxyProcess]]:
    proxies = [ProxyProcess(tmp_path / f"proxy-{number}", old_cluster.peer_addresses) for number in (1, 2)]
    for proxy in proxies:
        proxy.python = old_python
    with proxies[0], proxies[1]:
        yield proxies


def python_of(version: str) -> Path:
    """The interpreter of an environment with the release. CI skips only where the checkout has no history."""
    environment = ROOT / ".cache" / f"release-{COMMITS[version]}"
    environment.parent.mkdir(exist_ok=True)
    with open(f"{environment}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (environment / "installed").exists():
            try:
                _install(COMMITS[version], environment)
            except subprocess.CalledProcessError as error:
                give_up = pytest.fail if os.environ.get("CI") else pytest.skip
                give_up(f"release {version} cannot be installed: {error.stderr.decode()[-2000:]}")
    return environment / "bin" / "python"


def check_out(commit: str, directory: str | Path, *paths: str) -> None:
    """The files of a release, or only those under `paths`."""
    if _git("rev-parse", "--is-shallow-repository").stdout.strip() != b"false":
        pytest.skip("this checkout has no git history to take the earlier releases from")
    archive = _git("archive", commit, *paths)
    archive.check_returncode()
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, capture_output=True, check=True)


def _git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    if shutil.which("git") is None:
        pytest.skip("git is not installed")
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True)


def _install(commit: str, environment: Path) -> None:
    with tempfile.TemporaryDirectory() as source:
        check_out(commit, source)
        options = "--quiet", "--no-compile", f"--constraint={ROOT}/constraints.txt"
        for command in (
            [sys.executable, "-m", "venv", "--clear", "--without-pip", environment],
            [sys.executable, "-m", "pip", "--python", environment, "install", *options, source],
        ):
            subprocess.run(command, capture_output=True, check=True, timeout=INSTALL_TIMEOUT_S)
    (environment / "installed").touch()
