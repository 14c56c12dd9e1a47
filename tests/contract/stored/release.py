"""Runs the programs of an installed release, for the generator."""

from __future__ import annotations

import json
import os
import subprocess
import sysconfig
from dataclasses import dataclass
from pathlib import Path

from tests.contract.stored.fixtures import since

TIMEOUT_S = 120


@dataclass(frozen=True)
class Release:
    version: str
    python: Path

    def since(self, first: str) -> bool:
        return since(first, self.version)

    def znoded(self, *arguments: object) -> str:
        """What the release's command prints."""
        return self.run(self.python.with_name("znoded"), *arguments).stdout

    def program(self, source: str, *arguments: object) -> str:
        """What a Python program prints. It takes the libraries that the release lacks, such as Kazoo, from here."""
        source = f"import sys; sys.path.append({sysconfig.get_path('purelib')!r})\n{source}"
        return self.run(self.python, "-c", source, *arguments).stdout

    def run(self, *command: object) -> subprocess.CompletedProcess[str]:
        """Run a command that must succeed, and that sees neither this checkout nor the user's settings."""
        environment = {"PATH": f"{self.python.parent}:{os.defpath}", "HOME": os.getcwd(), "TMPDIR": os.getcwd()}
        done = subprocess.run([*map(str, command)], env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, done
        return done


def save(path: Path, report: object) -> None:
    path.write_text(json.dumps(report, indent=1))
