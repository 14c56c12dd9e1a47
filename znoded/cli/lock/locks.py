"""`znoded locks`: the locks and elections in a subtree, with their holders and waiters."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

from znoded.api.lock_kinds import recipe_of, states_of
from znoded.cli.connection.zk_client import path_argument
from znoded.cli.output import (
    Coloured,
    json_option,
    preview,
    print_json,
    print_table,
    session_text,
    time_text,
    value_fields,
)
from znoded.cli.znodes.tree_reader import TreeReader, Walk, Znode, child_path, reader_options

#: In the name of the second znode that a contender of `znoded.recipes` has, for Curator to order.
SECOND_ZNODE = "__lock-"
SEQUENCE_DIGITS = 10
_COLOURS = {"holds": "green", "waits": "", "delayed": "yellow"}


@click.command()
@path_argument("/")
@click.option("-w", "--waiters", is_flag=True, help="Give each waiter a line too.")
@json_option
@reader_options
def locks(tree: TreeReader, path: str, waiters: bool, as_json: bool) -> int:
    """Show the locks and elections of Kazoo, Curator and znoded in a subtree: holder, token, since when, waiters."""
    walk = Walk(tree, path, system=False)
    found = [(znode.path, queue) for znode, names in walk if (queue := _queue(tree, znode.path, names))]
    if as_json:
        print_json([_fields(lock, queue) for lock, queue in found])
    else:
        rows = (row for lock, queue in found for row in _rows(lock, queue, waiters))
        print_table(("LOCK", "STATE", "OWNER", "TOKEN", "QUEUED", "SESSION", "WAITERS"), rows)
    return walk.report()


def _queue(tree: TreeReader, lock: str, names: list[str]) -> list[tuple[Znode, str]]:
    """The contenders in order, each with its state. One that cannot be read still has its place."""
    paths = [child_path(lock, name) for name in names if recipe_of(name.encode()) and SECOND_ZNODE not in name]
    znodes = [znode for znode in tree.read(paths, full=True) if znode.stat is None or znode.stat.ephemeral_owner]
    znodes.sort(key=lambda znode: znode.name[-SEQUENCE_DIGITS:])
    if all(znode.stat for znode in znodes):  # czxids are in order also after the sequence numbers have wrapped
        znodes.sort(key=lambda znode: znode.stat.czxid if znode.stat else 0)
    return list(zip(znodes, states_of([znode.path.encode() for znode in znodes]), strict=True))


def _rows(lock: str, queue: list[tuple[Znode, str]], with_waiters: bool) -> Iterator[tuple[object, ...]]:
    waiting = sum(state == "waits" for _, state in queue)
    for znode, state in queue:
        if state == "waits" and not with_waiters:
            continue
        stat, owner = znode.stat, preview(znode.value) if znode.value else znode.name
        details = (stat.czxid, time_text(stat.ctime), session_text(stat.ephemeral_owner)) if stat else (None,) * 3
        yield lock, Coloured(state, _COLOURS[state]), owner, *details, None if state == "waits" else waiting


def _fields(lock: str, queue: list[tuple[Znode, str]]) -> dict[str, Any]:
    contenders = []
    for znode, state in queue:
        contender: dict[str, object] = {"name": znode.name, "state": state}
        if stat := znode.stat:
            contender |= {"token": stat.czxid, "since_ms": stat.ctime, "session": session_text(stat.ephemeral_owner)}
            contender |= value_fields(znode.value)
        contenders.append(contender)
    return {"path": lock, "recipe": recipe_of(queue[0][0].path.encode()), "contenders": contenders}
