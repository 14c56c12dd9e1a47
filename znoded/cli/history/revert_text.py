"""How `znoded revert` shows a difference."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from znoded.cli.history.revert_plan import Difference
from znoded.cli.output import PREVIEW_CHARACTERS, Coloured, as_text, is_terminal, preview, print_table, value_fields
from znoded.cli.znodes.acl_text import entry_text
from znoded.cli.znodes.tree_reader import Znode
from znoded.units import counted

#: Of each kind of change, on a terminal.
SHOWN_ROWS = 12


def print_difference(difference: Difference) -> None:
    """One row for each change. A terminal gets the first of each kind."""
    then, now, counters = difference.then, difference.now, difference.counters
    kinds: list[tuple[str, str, Sequence[str], Callable[[str], str]]] = [
        ("delete", "red", difference.deleted, lambda path: preview(now[path].value)),
        ("create", "green", difference.created, lambda path: preview(then[path].value)),
        ("value", "yellow", difference.values, lambda path: _values_text(now[path].value, then[path].value)),
        (
            "acl",
            "yellow",
            difference.acls,
            lambda path: " -> ".join(",".join(_acl(each[path])) for each in (now, then)),
        ),
        ("counter", "blue", list(counters), lambda path: f"the next sequence number becomes {counters[path][1]}"),
        ("leave", "", list(difference.left), difference.left.__getitem__),
    ]
    rows: list[Sequence[object]] = []
    for name, colour, paths, detail in kinds:
        shown = paths[:SHOWN_ROWS] if is_terminal() else paths
        rows += ((Coloured(name, colour), path, detail(path)) for path in shown)
        if len(shown) < len(paths):
            rows.append((Coloured(name, colour), f"... and {len(paths) - len(shown)} more", "(a pipe gets all)"))
    print_table((), rows)


def summary(difference: Difference) -> str:
    """The numbers in one line."""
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


def difference_fields(difference: Difference) -> dict[str, object]:
    """In JSON."""
    then, now = difference.then, difference.now
    return {
        "delete": [{"path": path, **value_fields(now[path].value)} for path in difference.deleted],
        "create": [
            {"path": path, **value_fields(then[path].value), "acl": _acl(then[path])} for path in difference.created
        ],
        "value": [
            {"path": path, "from": value_fields(now[path].value), "to": value_fields(then[path].value)}
            for path in difference.values
        ],
        "acl": [{"path": path, "from": _acl(now[path]), "to": _acl(then[path])} for path in difference.acls],
        "counter": [{"path": path, "to": wanted} for path, (_, wanted) in difference.counters.items()],
        "leave": [{"path": path, "reason": reason} for path, reason in difference.left.items()],
    }


def _acl(znode: Znode) -> list[str]:
    return [entry_text(entry) for entry in znode.acl]


def _values_text(now: bytes | None, then: bytes | None) -> str:
    """Long texts are shown from just before their first difference."""
    texts = [as_text(value or b"") or "" for value in (now, then)]
    same = len(os.path.commonprefix(texts))
    if same > PREVIEW_CHARACTERS // 2:
        now, then = (f"...{text[same - PREVIEW_CHARACTERS // 4 :]}".encode() for text in texts)
    return " -> ".join(preview(value) or "(empty)" for value in (now, then))
