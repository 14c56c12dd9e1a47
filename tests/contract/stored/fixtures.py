"""Lists and unpacks the frozen files of the releases."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

ARCHIVES = Path(__file__).with_name("releases")


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def since(first: str, version: str) -> bool:
    return _numbers(version) >= _numbers(first)


def releases(first: str = "0.1") -> list[str]:
    """The frozen releases from `first` on."""
    return sorted((each.name for each in ARCHIVES.iterdir() if since(first, each.name)), key=_numbers)


def unpack(version: str, part: str, directory: Path) -> Path:
    """Unpack one archive of a release below `directory`, and return its top directory."""
    with tarfile.open(ARCHIVES / version / f"{part}.tar.xz") as archive:
        archive.extraction_filter = lambda member, _: member  # keep the modes, which the product checks
        archive.extractall(directory)
    return directory / part


def load(path: Path):
    return json.loads(path.read_text())
