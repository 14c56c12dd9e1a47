"""The rules of README.md that can be checked without running a program."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator

import pytest

from tests.contract.upgrade.conftest import COMMITS
from tests.released.catalog import FOLDER, NEEDS, PROGRAMS, is_the_checkout, series
from tests.support.server_process import ROOT

OTHER_PACKAGES = {*sys.stdlib_module_names, "kazoo", "psycopg", "pymysql", "twisted"}


def sources(suffix: str) -> dict[str, str]:
    return {name: program.path.read_text() for name, program in PROGRAMS.items() if program.path.suffix == suffix}


def public_names() -> set[str]:
    page = (ROOT / "docs" / "reference" / "public-api.md").read_text()
    rows = re.findall(r"^\| `(znoded[\w.]+)` \|([^|]*)\|", page, re.MULTILINE)
    return {f"{module}.{name}" for module, names in rows for name in re.findall(r"`(\w+)`", names)}


def private_names(source: str) -> Iterator[str]:
    """The imports and attributes in a program that a user may not rely on."""
    imported = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            imported |= {each.name for each in node.names}
        elif isinstance(node, ast.ImportFrom):
            imported |= {f"{node.module}.{each.name}" for each in node.names}
        elif isinstance(node, ast.Attribute) and re.match("_[^_]", node.attr):
            yield node.attr
    yield from (name for name in imported - public_names() if name.partition(".")[0] not in OTHER_PACKAGES)


def test_every_file_is_run() -> None:
    assert set(FOLDER.iterdir()) - {FOLDER / "__pycache__"} == {program.path for program in PROGRAMS.values()}


def test_a_program_names_a_release() -> None:
    for name, program in PROGRAMS.items():
        assert series(program.release) in COMMITS or is_the_checkout(program.release), name


def test_a_program_needs_only_what_the_runner_provides() -> None:
    assert not [name for name, program in PROGRAMS.items() if program.needs - NEEDS]


def test_a_program_uses_only_public_names() -> None:
    assert not [(name, found) for name, source in sources(".py").items() for found in private_names(source)]


@pytest.mark.parametrize(
    "source",
    ["import znoded.tree", "from znoded.recipes.lease import Lease", "from tests import support", "lease._client"],
)
def test_a_private_name_is_found(source: str) -> None:
    assert list(private_names(source))


def test_a_program_can_fail() -> None:
    assert not [name for name, source in sources(".py").items() if not re.search(r"\n *assert ", source)]
    assert not [name for name, source in sources(".sh").items() if "\nset -euo pipefail\n" not in source]
