"""`znoded locks`: the locks and elections in a subtree, with their holders and waiters."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

from znoded.cli.connection.options import path_argument
from znoded.cli.output import (
    Coloured,
    Name,
    json_option,
    preview,
    print_json,
    print_table,
    session_text,
    time_text,
    value_fields,
)
from znoded.cli.subtree.paths import child_path
from znoded.cli.subtree.tree_reader import TreeReader, Walk, Znode, reader_options, report_denied
from znoded.common.lock_queue import DELAYED, HOLDS, WAITS, recipe_of
from znoded.recipes.names import Queue

_COLOURS = {HOLDS: "green", WAITS: "", DELAYED: "yellow"}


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
    return report_denied(tree, walk.denied)


def _queue(tree: TreeReader, lock: str, names: list[str]) -> list[tuple[Znode, str]]:
    """Return a lock's contenders in order with their states, even unreadable ones. Empty if the znode is not a lock."""
    if not any(recipe_of(name.encode()) for name in names):
        return []
    states = {child_path(lock, each.name): state for each, state in Queue(names).states()}
    znodes = list(tree.read(states, full=True))
    is_lock = any(recipe_of(each.path.encode()) for each in znodes if each.stat is None or each.stat.ephemeral_owner)
    return [(znode, states[znode.path]) for znode in znodes] if is_lock else []


def _rows(lock: str, queue: list[tuple[Znode, str]], with_waiters: bool) -> Iterator[tuple[object, ...]]:
    waiting = sum(state == WAITS for _, state in queue)
    for znode, state in queue:
        if state == WAITS and not with_waiters:
            continue
        stat, owner = znode.stat, preview(znode.value) if znode.value else Name(znode.name)
        details = (stat.czxid, time_text(stat.ctime), session_text(stat.ephemeral_owner)) if stat else (None,) * 3
        yield lock, Coloured(state, _COLOURS[state]), owner, *details, None if state == WAITS else waiting


def _fields(lock: str, queue: list[tuple[Znode, str]]) -> dict[str, Any]:
    contenders = []
    for znode, state in queue:
        contender: dict[str, object] = {"name": znode.name, "state": state}
        if stat := znode.stat:
            contender |= {"token": stat.czxid, "since_ms": stat.ctime, "session": session_text(stat.ephemeral_owner)}
            contender |= value_fields(znode.value)
        contenders.append(contender)
    recipe = next(filter(None, (recipe_of(znode.path.encode()) for znode, _ in queue)))
    return {"path": lock, "recipe": recipe, "contenders": contenders}
