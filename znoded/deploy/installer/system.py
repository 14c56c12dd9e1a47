"""The installation's paths, and helpers that read files and run commands."""

from __future__ import annotations

import hashlib
import shlex
import subprocess
from pathlib import Path
from typing import NamedTuple

from znoded.deploy.installer.facts import InstallError

CONFIG_FILE, UNIT_FILE, LIST_FILE = "znoded.toml", "znoded.service", "ca.crl"
CA_FILES = ("ca.crt", "metrics-clients.crt")


class Paths(NamedTuple):
    """The installer's paths: the bundle to install, and the destinations that are set at the top of install.sh."""

    bundle: Path
    program: Path
    etc: Path
    state: Path
    logs: Path
    backups: Path
    unit: Path
    link: Path
    #: The path prefix of a roll-out's temporary files.
    stage: Path

    @property
    def venv(self) -> Path:
        return self.program.parent.parent

    @property
    def record(self) -> Path:
        """The folder in which the installer records the files that it last wrote. See `Record`."""
        return self.etc / "installed"


def read(path: Path) -> bytes:
    """Return a file's content; empty if there is no such file. One that cannot be read raises OSError."""
    try:
        return path.read_bytes()
    except (FileNotFoundError, NotADirectoryError):
        return b""


def read_lines(path: Path) -> tuple[str, ...]:
    return tuple(filter(None, read(path).decode(errors="replace").splitlines()))


def checksum(content: bytes) -> str:
    """Return the SHA-256 in hexadecimal; empty for no content."""
    return hashlib.sha256(content).hexdigest() if content else ""


def attempt(*command: str | Path) -> subprocess.CompletedProcess[str]:
    """Run a command and capture its output, without raising. A missing command gives status 127."""
    try:
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace")
    except OSError as error:
        return subprocess.CompletedProcess(command, 127, "", f"{command[0]}: {error.strerror}")


def succeeds(*command: str | Path) -> bool:
    return attempt(*command).returncode == 0


def run(*command: str | Path) -> None:
    """Run a command, and show its output. Raises InstallError if it fails."""
    if status := subprocess.run(command).returncode:
        raise InstallError(f"`{shlex.join(map(str, command))}` failed with status {status}.")


def is_running() -> bool:
    return succeeds("systemctl", "is-active", "--quiet", "znoded")
