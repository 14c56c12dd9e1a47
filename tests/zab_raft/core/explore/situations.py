"""The situations that a search can be meant to reach. A search that misses one of its own fails."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

from tests.zab_raft.core.safety import Ledger, View
from znoded.zab_raft.core.node import Role


def _leads(view: View) -> bool:
    return view.role is Role.LEADER


def _is_deposed(view: View, ledger: Ledger) -> bool:
    return any(commit.leader_term > view.term for commit in ledger.commits)


def _replaces(before: View, view: View) -> bool:
    return any(view.disk.term(index) not in (None, before.disk.term(index)) for index in before.disk.indexes)


def _old_entry_at_majority(view: View, ledger: Ledger) -> bool:
    index = len(ledger.commits) + 1
    term, holding = view.log.term(index), [match for _, match in view.matches if match >= index]
    return _leads(view) and term is not None and term < view.term and 2 * len(holding) > len(view.matches)


#: Each is told by a member's view before and after a change, and by the ledger after it.
BY_VIEWS: dict[str, Callable[[View, View, Ledger], bool]] = {
    "election": lambda before, view, _: _leads(view) and not _leads(before),
    "commit": lambda before, view, _: _leads(view) and view.committed > before.committed,
    "two leaders": lambda _before, _view, ledger: sum(map(_leads, ledger.views)) > 1,
    "rival candidates": lambda _before, view, ledger: (
        sum((each.role, each.term) == (Role.CANDIDATE, view.term) for each in ledger.views) > 1
    ),
    "step down": lambda before, view, _: _leads(before) and not _leads(view) and view.term == before.term,
    "lost vote": lambda before, view, _: view.term < before.term,
    "lost entry": lambda before, view, _: before.log != before.disk == view.log and before.log.end > view.log.end,
    "replaced entry": lambda before, view, _: _replaces(before, view),
    "old entry at a majority": lambda _, view, ledger: _old_entry_at_majority(view, ledger),
    "commit ahead of the disk": lambda _, view, _ledger: view.committed > view.disk.end.index,
    "commit from a later term": lambda _, view, ledger: any(
        commit.leader_term > view.term for commit in ledger.commits[: view.committed]
    ),
    "read at a deposed member": lambda before, view, ledger: (
        bool(view.pending_reads - before.pending_reads) and _is_deposed(view, ledger)
    ),
    "change": lambda before, view, _: view.configuration != before.configuration,
    "joint commit": lambda before, view, _: (
        _leads(view) and before.configuration.joint and view.committed > before.committed
    ),
    "joint election": lambda before, view, _: _leads(view) and not _leads(before) and view.configuration.joint,
    "election among different configurations": lambda before, view, ledger: (
        _leads(view) and not _leads(before) and len({each.configuration for each in ledger.views}) > 1
    ),
    "below the floor": lambda _, view, _ledger: view.disk.end < view.floor,
    "repair": lambda before, view, _: before.disk.end < view.floor <= view.disk.end,
}
#: Each is told by a line in the trace of an event.
BY_TRACE = {
    "served read": r"\d+ serves read",
    "failed read": r"\d+ fails read",
    "forwarded read": r"receive \S+ ReadResponse(?!.* refused)",
    "refused read": r"refused: too many reads",
    "rejected append": r"receive \S+ AppendResponse.* rejected",
    "refused vote": r"receive \S+ VoteResponse(?!.* granted)",
    "installed snapshot": r"\d+ installs the snapshot",
    "received snapshot": r"receive \S+ InstallSnapshot",
    "transfer": r"receive \S+ VoteRequest.* transfer",
    "refused change": r"refused: (invalid configuration change|the previous configuration change)",
    "read from disk": r"fetch",
}


def in_views(before: View, view: View, ledger: Ledger) -> Iterator[str]:
    return (name for name, holds in BY_VIEWS.items() if holds(before, view, ledger))


def in_trace(lines: list[str]) -> Iterator[str]:
    return (match.lastgroup.replace("_", " ") for line in lines if (match := _ANY_LINE.match(line)))


_ANY_LINE = re.compile("|".join(f"(?P<{name.replace(' ', '_')}>{line})" for name, line in BY_TRACE.items()))
