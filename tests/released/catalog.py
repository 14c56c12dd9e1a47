"""The programs of this folder, as their headers describe them."""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

import znoded
from tests.contract.upgrade.conftest import COMMITS

FOLDER = Path(__file__).parent / "programs"
#: What a header may ask for. README.md says what the program then gets.
NEEDS = {"server", "ports", "postgresql", "mariadb", "curl", "linux", "network"}


class Program(NamedTuple):
    """A file, the release whose manual it follows, and what the runner has to provide."""

    path: Path
    release: str
    needs: frozenset[str]


def read(path: Path) -> Program:
    header = dict(re.findall(r"^# (Release|Needs): (.+)$", path.read_text(), re.MULTILINE))
    return Program(path, header.get("Release", ""), frozenset(header.get("Needs", "").split()))


def series(release: str) -> str:
    """The name of a release in tests/contract/upgrade: 0.5 for 0.5.0."""
    return release.removesuffix(".0")


def is_the_checkout(release: str) -> bool:
    """Whether this release is being made. Its commit is known only after the release gate."""
    return release == znoded.__version__ and series(release) not in COMMITS


PROGRAMS = {path.stem: read(path) for path in sorted(FOLDER.iterdir()) if path.suffix in {".py", ".sh"}}
