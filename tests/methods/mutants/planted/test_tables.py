"""Every planted bug still fits the source, so that no simulation "finds" it by a NameError or an AttributeError."""

from __future__ import annotations

import builtins
import dis
import re
from collections.abc import Iterator
from functools import cache
from types import CodeType

import pytest

from tests.layout import PACKAGE, SOURCES
from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planted import cluster, features, locks, migration, operations, proxies
from tests.methods.mutants.planting import module_at, replacements

TABLES = [
    *(each.BUGS for each in (cluster, features, migration, operations, proxies)),
    *(features.BACKPRESSURE, features.STREAMS, migration.IN_PLACE, locks.CLIENT, locks.CLUSTER, locks.RECIPES),
    *(locks.CLIENT_LOOPS, locks.RECIPE_LOOPS),
]


@cache
def attributes_in_the_product() -> set[str]:
    return {name for path in SOURCES for name in re.findall(r"\.(\w+)", path.read_text())}


def names_in(code: CodeType, *operations: str) -> Iterator[str]:
    yield from (each.argval for each in dis.get_instructions(code) if each.opname in operations)
    for nested in code.co_consts:
        if isinstance(nested, CodeType):
            yield from names_in(nested, *operations)


@pytest.mark.parametrize("bug", [bug for table in TABLES for bug in table.values()], ids=lambda bug: bug[0].name)
def test_a_bug_can_be_planted_and_uses_only_names_that_exist(bug: list[Mutant]) -> None:
    for file in {each.file for each in bug}:
        for _, code in replacements(PACKAGE / file, [each for each in bug if each.file == file]):
            assert set(names_in(code, "LOAD_GLOBAL")) <= {*vars(module_at(PACKAGE / file)), *vars(builtins)}
            assert set(names_in(code, "LOAD_ATTR", "LOAD_METHOD", "STORE_ATTR")) <= attributes_in_the_product()
