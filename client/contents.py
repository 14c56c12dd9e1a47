"""Selects the files of znoded-client: the libraries' packages, and every module of znoded that they import."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
#: The folder that has `znoded/` and the licence: the root of the sdist, or of the checkout.
ROOT = HERE if (HERE / "PKG-INFO").exists() else HERE.parent
LIBRARIES = ("client", "fencing", "library_core", "profiles", "recipes", "testing")


def version() -> str:
    text = (ROOT / "znoded/__init__.py").read_text(encoding="utf-8")
    return re.findall(r'^__version__ = "(.*)"', text, re.MULTILINE)[0]


def files() -> list[str]:
    """Return the names of the distribution's files in `znoded/`, relative to `ROOT`."""
    return sorted(["znoded/py.typed", *(path.relative_to(ROOT).as_posix() for path in imports_by_file())])


def imports_by_file() -> dict[Path, set[str]]:
    """Return the distribution's modules, each with the full names that it imports."""
    found: dict[Path, set[str]] = {}
    waiting = [path for name in LIBRARIES for path in (ROOT / "znoded" / name).rglob("[!.]*.py")]
    while waiting:
        if (path := waiting.pop()) not in found:
            found[path] = set(_imports(path))
            waiting += [file for name in found[path] for file in files_of(name)]
    return found


def _imports(path: Path) -> Iterator[str]:
    """Yield every name that a file imports, also inside functions and for the type checker."""
    for node in ast.walk(ast.parse(path.read_bytes(), path)):
        if isinstance(node, ast.Import):
            yield from (each.name for each in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{each.name}" for each in node.names)


def files_of(name: str) -> list[Path]:
    """Return the files of znoded that an import of `name` runs: its module, and the packages above it."""
    parts = name.split(".")
    stems = [ROOT.joinpath(*parts[: end + 1]) for end in range(len(parts)) if parts[0] == "znoded"]
    candidates = [file for stem in stems for file in (stem / "__init__.py", stem.with_suffix(".py"))]
    # A file system that ignores case would take the class `znoded.testing.Server` for `server.py`.
    return [file for file in candidates if file.is_file() and file.stem.islower()]
