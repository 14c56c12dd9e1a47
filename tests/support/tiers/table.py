"""Names the tiers, and finds a test's tier from its markers."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

import pytest

from tests.methods.mutants.killers import read_killers

ROOT = Path(__file__).parents[3]
#: `test` is `make test`, and `ci` is what .ci/run adds.
TEST, CI = "test", "ci"
#: The parts of `make full` that have tests of their own.
PARTS = (
    "units", "servers", "crash", "scenarios", "fixed-seeds", "planted", "rare-bugs", "planted-migration", "mutants",
    "interop", "migration", "releases", "bench-tests", "kubernetes", "containers", "rollout", "consumers",
)  # fmt: skip
#: Each tier's CPU time. A part has 30 minutes on two cores.
BUDGETS_S = {TEST: 420, CI: 1000} | dict.fromkeys(PARTS, 3600)
KILLERS = frozenset(read_killers().values())


def matches(item: pytest.Function, pattern: str) -> bool:
    """Return whether a pattern of a marker's `only` fits the id of the test's case, or the name of its function."""
    return pattern == item.originalname or (hasattr(item, "callspec") and fnmatchcase(item.callspec.id, pattern))


def marked_tier(item: pytest.Function) -> str:
    """Return the tier of a marker that names the test in `only`, or else that of its function, class or file."""
    markers = list(item.iter_markers("tier"))
    naming = [each for each in markers if any(matches(item, pattern) for pattern in each.kwargs.get("only", ()))]
    return next((each.args[0] for each in naming or markers if naming or "only" not in each.kwargs), TEST)


def tier_of(item: pytest.Function) -> str:
    """Return the tier that runs a test. CI takes over a test that needs more than Python, or that kills a mutant."""
    if (tier := marked_tier(item)) == TEST:
        return CI if item.get_closest_marker("interop") else TEST
    return CI if item.nodeid in KILLERS else tier


@cache
def possible_in(path: Path) -> set[str]:
    """Return the tiers that a file may have tests of. This reads its text, since an import takes much longer."""
    text = path.read_text()
    found = set(re.findall(r'mark\.tier\(\s*"([\w-]+)"', text))
    if not re.search(r"^pytestmark = \[?\s*pytest\.mark\.tier\(", text, re.MULTILINE):
        found.add(TEST)
    prefix = f"{path.relative_to(ROOT)}::"
    return found | {CI} if TEST in found or any(killer.startswith(prefix) for killer in KILLERS) else found


def mistakes_in(items: list[pytest.Function]) -> Iterator[str]:
    """Describe each marker that would leave a test in no tier, or in another one. `items` are a file's or a class's."""
    for item in items:
        if (tier := marked_tier(item)) not in BUDGETS_S:
            yield f"there is no tier {tier!r}; choose one of {', '.join(BUDGETS_S)}"
        elif tier not in possible_in(item.path):
            yield f'`--tier={tier}` would not import this file; write pytest.mark.tier("{tier}") in it'
        for node, marker in item.iter_markers_with_node("tier"):
            for pattern in marker.kwargs.get("only", ()):
                marked = (each for each in items if node is not item or each.originalname == item.originalname)
                if not any(matches(each, pattern) for each in marked):
                    yield f"{getattr(node, 'originalname', node.name)} has no case or test {pattern!r}"
