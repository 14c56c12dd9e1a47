"""Defines the safety checks that must pass before each step of a live migration. The operator can waive them by name.

Anything that blocks a step is a `Problem` of one `Check`. `status.problems_of` finds problems with the cluster and the
old servers, and `comparison.verify` with the data and the settings. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from znoded.migrate.errors import MigrationError

#: The instructions that the operator gets after a cutover.
RETIRE_OLD_SERVERS = (
    "stop the old servers and disable their units; unless znoded migrate run has stopped them, also rename myid and "
    "version-2 in their dataDir, and leave the rest of it, which may hold a member's data"
)


class Check(Enum):
    """A check that can block migration steps. Each value is (name for `--waive`, *names of the steps it can block)."""

    LINK = "link", "cutover"
    MEMBERS = "members", "verify", "cutover"
    DIVERGED = "diverged", "cutover"
    RETREAT = "retreat", "cutover"
    SESSIONS = "sessions", "cutover"
    PORTS_CLOSED = "ports-closed", "cutover", "finish", "thaw"
    PORTS_REACHABLE = "ports-reachable", "cutover"
    ADDRESSES = "addresses", "cutover"
    PORTS_OPEN = "ports-open", "retreat"
    OLD_LEADER = "old-leader", "discard"
    STRAY_WRITES = "stray-writes", "finish", "freeze"
    TENANT_ROLES = "tenant-roles", "freeze"
    DIGEST = "digest", "verify", "cutover"
    OLD_SERVERS = "old-servers", "verify"
    ACL_SCHEMES = "acl-schemes", "verify", "cutover"
    LIMITS = "limits", "verify", "cutover"
    TTL_NODES = "ttl-nodes", "verify", "cutover"
    SESSION_TIMEOUTS = "session-timeouts", "verify", "cutover"
    MAX_BUFFER = "max-buffer", "verify", "cutover"
    LOGINS = "logins", "verify", "cutover"
    TLS = "tls", "verify", "cutover"
    QUOTAS = "quotas", "verify", "cutover"
    CONNECTIONS = "connections", "verify", "cutover"
    SETTINGS = "settings", "verify", "cutover"
    UNSUPPORTED = "unsupported", "verify", "cutover"
    REHEARSAL = "rehearsal", "verify", "cutover"

    def __init__(self, label: str, *steps: str) -> None:
        self.label, self.steps = label, steps


CHECKS = {check.label: check for check in Check}


class Problem(NamedTuple):
    """One reason why a check fails. `text` gives the cause and the remedy."""

    check: Check
    text: str


class UnknownCheck(MigrationError):
    """The operator tried to waive a check that does not exist."""


def checks_named(names: Iterable[str]) -> frozenset[Check]:
    """Return the named checks of any step, so that one `--waive` list serves all steps. Raises UnknownCheck."""
    try:
        return frozenset(CHECKS[name] for name in names)
    except KeyError as error:
        raise UnknownCheck(f"there is no check {error.args[0][:60]!r}; the checks are {', '.join(CHECKS)}") from None


@dataclass(slots=True)
class Judgement:
    """Problem messages by check name, split into those that block a step (`failed`) and those that were `waived`."""

    failed: dict[str, list[str]] = field(default_factory=dict)
    waived: dict[str, list[str]] = field(default_factory=dict)

    @property
    def blockers(self) -> list[str]:
        return [text for texts in self.failed.values() for text in texts]


def judge(problems: Iterable[Problem], waived: Collection[Check]) -> Judgement:
    """Split problems into failed and waived, grouped by check in order of first appearance."""
    judgement = Judgement()
    for check, text in problems:
        (judgement.waived if check in waived else judgement.failed).setdefault(check.label, []).append(text)
    return judgement


def lines_of(texts_by_check: dict[str, list[str]]) -> list[str]:
    """Format each problem as a line "[check] message", which shows the name to pass to `--waive`."""
    return [f"[{name}] {text}" for name, texts in texts_by_check.items() for text in texts]
