"""Whether the cell can take ZooKeeper's place: the same tree, and settings under which its clients go on working.

No I/O. It walks the whole tree, so it runs on a copy, outside the reactor.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from znoded.config import Config
from znoded.migrate.checks.comparison import Outcome
from znoded.migrate.checks.named import Problem
from znoded.migrate.files.findings import findings
from znoded.tree.tree import Tree


@dataclass(frozen=True, slots=True)
class Verdict:
    """`digest` is "equal", "different" or "unknown". `problems` block the cutover, `notes` do not."""

    zxid: int
    znodes: int
    digest: str
    problems: list[Problem]
    notes: list[str]
    rehearsal: dict[str, Any] = field(default_factory=dict)


def verify(tree: Tree, compared: Outcome, config: Config) -> Verdict:
    """`compared` is the comparison with ZooKeeper's leader."""
    problems = compared.problems + findings(tree, config)
    return Verdict(tree.zxid, len(tree.nodes), compared.digest, problems, compared.notes)
