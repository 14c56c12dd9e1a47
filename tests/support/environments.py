"""Fresh virtual environments with znoded's distributions, as a user would make them. pip needs a package index."""

from __future__ import annotations

import os
import subprocess
import sys
import venv
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CLIENT = ROOT / "client"
TIMEOUT_S = 600


class Environment:
    """A new virtual environment in `directory`, with nothing but `requirements` and what they need.

    Its programs run in `directory`, and see neither the checkout nor a `znoded`, unless `path` has one.
    """

    def __init__(self, directory: Path, *requirements: object) -> None:
        self.directory = directory
        self.bin = directory / "venv" / "bin"
        self.python = self.bin / "python"
        #: The folders on the PATH of its programs.
        self.path: list[Path] = []
        venv.create(self.bin.parent, symlinks=True)  # without a pip of its own, which takes seconds
        if requirements:
            self.install(*requirements)

    def install(self, *arguments: object) -> None:
        self.pip("install", "--quiet", f"--constraint={ROOT / 'constraints.txt'}", *arguments)

    def pip(self, *arguments: object) -> str:
        command = (sys.executable, "-m", "pip", f"--python={self.python}", *arguments)
        return self.output(*command, PATH=os.environ["PATH"])

    def offer_server(self, program: Path | None = None) -> None:
        """Put a `znoded` on the PATH, as pipx does. By default it runs this checkout, in the tests' own environment."""
        link = self.directory / "tools" / "znoded"
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        if program:
            link.symlink_to(program)
        else:
            link.write_text(f"#!/bin/sh\nPYTHONPATH='{ROOT}' exec '{sys.executable}' -P -m znoded \"$@\"\n")
            link.chmod(0o755)
        self.path = [link.parent]

    def variables(self) -> dict[str, str]:
        inherited = {name: text for name, text in os.environ.items() if not name.startswith(("PYT", "ZNODED_"))}
        return inherited | {"PATH": os.pathsep.join(map(str, [*self.path, self.directory / "no-programs"]))}

    def run(self, *command: object, **variables: str) -> subprocess.CompletedProcess[str]:
        options = {"cwd": self.directory, "env": self.variables() | variables, "timeout": TIMEOUT_S}
        return subprocess.run(list(map(str, command)), capture_output=True, text=True, **options)

    def output(self, *command: object, **variables: str) -> str:
        """Run a command that must succeed, and return its standard output."""
        done = self.run(*command, **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


def client_environment(directory: Path, *others: object) -> Environment:
    """Return an environment with only znoded-client and `others`, and this checkout's `znoded` on the PATH."""
    environment = Environment(directory, CLIENT, *others)
    environment.offer_server()
    return environment
