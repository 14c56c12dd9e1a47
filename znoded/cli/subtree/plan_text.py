"""Formats planned changes as text or JSON, and reports how far an interrupted plan got."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from itertools import filterfalse, takewhile
from operator import eq

from znoded.cli.output import (
    PREVIEW_CHARACTERS,
    Coloured,
    as_text,
    is_terminal,
    preview,
    print_diff,
    print_line,
    print_table,
    value_fields,
    warn,
)
from znoded.cli.subtree.acl_text import change_text, entry_texts
from znoded.cli.subtree.plan import Difference, State
from znoded.cli.subtree.protected_values import Protected
from znoded.cli.subtree.tree_reader import Znode
from znoded.cli.subtree.writes import Action, Plan
from znoded.common.acls import Acl, Entry, masked
from znoded.common.units import counted

#: The maximum number of rows per kind of change on a terminal.
SHOWN_ROWS = 12
#: The line limit for showing a diff. Comparing longer texts can take minutes.
DIFF_LINES = 5000
#: The maximum number of names listed in one message.
SHOWN_NAMES = 50


def print_difference(difference: Difference, protected: Protected) -> None:
    """Print one row per change. On a terminal, print only the first SHOWN_ROWS of each kind."""
    then, now, counters, hidden = difference.then, difference.now, difference.counters, _hidden(protected)

    def value(path: str, *states: State) -> str:
        values = [state[path].value for state in states]
        if path in hidden.paths:
            return f"(protected, {' -> '.join(counted(len(each or b''), 'byte') for each in values)})"
        return _values_text(*values) if values[1:] else preview(values[0])

    def acls(path: str) -> str:
        return change_text(_shown_acl(now[path], hidden), _shown_acl(then[path], hidden))

    kinds: list[tuple[str, str, Sequence[str], Callable[[str], str]]] = [
        ("delete", "red", difference.deleted, lambda path: value(path, now)),
        ("create", "green", difference.created, lambda path: value(path, then)),
        ("value", "yellow", difference.values, lambda path: value(path, now, then)),
        ("acl", "yellow", difference.acls, acls),
        ("counter", "blue", list(counters), lambda path: f"the next sequence number becomes {counters[path].stop}"),
        ("leave", "", list(difference.left), difference.left.__getitem__),
    ]
    rows: list[Sequence[object]] = []
    for name, colour, paths, detail in kinds:
        shown = paths[:SHOWN_ROWS] if is_terminal() else paths
        rows += ((Coloured(name, colour), path, detail(path)) for path in shown)
        if len(shown) < len(paths):
            rows.append((Coloured(name, colour), f"... and {len(paths) - len(shown)} more", "(a pipe gets all)"))
    print_table((), rows)


def print_changed_lines(difference: Difference, protected: Protected) -> None:
    """Print a line diff for each changed text value that is too long for the table of changes."""
    for path in filterfalse(_hidden(protected).paths.__contains__, difference.values):
        old, new = values = [state[path].value or b"" for state in (difference.now, difference.then)]
        is_comparable = all(as_text(each) is not None and each.count(b"\n") <= DIFF_LINES for each in values)
        is_long = any(len(each) > PREVIEW_CHARACTERS or b"\n" in each[:-1] for each in values)
        if is_comparable and is_long and old.splitlines() != new.splitlines():
            print_line(path, "bold")
            print_diff(old, new)


def warn_of_names(text: str, names: Sequence[str]) -> None:
    """Print `text` on standard error, followed by the first few `names`, shallowest first. Do nothing if empty."""
    if shown := sorted(names, key=lambda name: (name.count("/"), name))[:SHOWN_NAMES]:
        more = f" and {len(names) - len(shown)} more" if len(shown) < len(names) else ""
        warn(f"{text}: {', '.join(shown)}{more}")


def warn_of_stop(plan: Plan, done: Counter[Action]) -> None:
    """Warn that a command stopped partway through its planned writes, and say how many of each kind were done."""
    created, deleted = counted(done[Action.CREATE], "znode"), done[Action.DELETE]
    values, acls = counted(done[Action.SET_VALUE], "value"), counted(done[Action.SET_ACL], "ACL")
    warn(f"stopped after creating {created}, deleting {deleted}, and setting {values} and {acls}")
    if plan.temporary and done:
        count = counted(len(plan.temporary), "znode")
        warn(f"until the rest is done, {count} may have a temporary ACL, such as {plan.temporary[0]}")


def summary(difference: Difference) -> str:
    """Return a one-line count of the changes by kind."""
    parts = [
        f"create {counted(len(difference.created), 'znode')}",
        f"delete {len(difference.deleted)}",
        f"set {counted(len(difference.values), 'value')} and {counted(len(difference.acls), 'ACL')}",
    ]
    if difference.counters:
        parts.append(f"advance {counted(len(difference.counters), 'sequence counter')}")
    if difference.left:
        parts.append(f"leave {counted(len(difference.left), 'znode')}")
    return ", ".join(parts)


def difference_fields(difference: Difference, protected: Protected) -> dict[str, object]:
    """Return the planned deletions, creations and changes of values, ACLs and counters, for `--json` output."""
    then, now, hidden = difference.then, difference.now, _hidden(protected)

    def value(znode: Znode) -> Mapping[str, object]:
        return {"value_bytes": len(znode.value or b"")} if znode.path in hidden.paths else value_fields(znode.value)

    def acl(znode: Znode) -> list[str]:
        return entry_texts(_shown_acl(znode, hidden))

    return {
        "delete": [{"path": path, **value(now[path])} for path in difference.deleted],
        "create": [{"path": path, **value(then[path]), "acl": acl(then[path])} for path in difference.created],
        "value": [{"path": path, "from": value(now[path]), "to": value(then[path])} for path in difference.values],
        "acl": [{"path": path, "from": acl(now[path]), "to": acl(then[path])} for path in difference.acls],
        "counter": [{"path": path, "to": numbers.stop} for path, numbers in difference.counters.items()],
        "leave": [{"path": path, "reason": reason} for path, reason in difference.left.items()],
    }


def _hidden(protected: Protected) -> Protected:
    return Protected() if is_terminal() else protected


def _shown_acl(znode: Znode, hidden: Protected) -> Acl:
    return [Entry(perms, masked(each)) for perms, each in znode.acl] if hidden.has_hashes else znode.acl


def _values_text(now: bytes | None, then: bytes | None) -> str:
    """Format a value change as `old -> new`. Long texts start just before their first difference."""
    texts = [as_text(value or b"") or "" for value in (now, then)]
    same = sum(takewhile(bool, map(eq, *texts)))
    if same > PREVIEW_CHARACTERS // 2:
        now, then = (f"...{text[same - PREVIEW_CHARACTERS // 4 :]}".encode() for text in texts)
    return " -> ".join(preview(value) or "(empty)" for value in (now, then))
