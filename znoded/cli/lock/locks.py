"""`znoded locks`: the locks and elections in a subtree, with their holders and waiters."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

import click

from znoded.cli.connection.kazoo_errors import ERRORS
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.lock.found_locks import FoundLock, LockFinder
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
from znoded.cli.subtree.moment import FORMS, Moment, MomentType
from znoded.cli.subtree.reader_options import at_option, open_tree
from znoded.cli.subtree.tree_reader import TreeReader, Znode, report_denied
from znoded.cli.subtree.walk import Walk
from znoded.common.lock_queue import DELAYED, HOLDS, WAITS

#: An error message names only so many of a lock's shared holders.
NAMED_HOLDERS = 3
#: Numbers in names are sorted by their value up to this length, which is that of a 64-bit number.
_MAX_DIGITS = 20
_COLOURS = {HOLDS: "green", WAITS: "", DELAYED: "yellow"}


@click.command()
@path_argument("/")
@click.option("-w", "--waiters", is_flag=True, help="Give each waiter a line too.")
@click.option("--history", is_flag=True, help="Show the past holders too, and how each hold ended. Reads from --admin.")
@click.option(
    "-n",
    "--count",
    type=click.IntRange(1),
    help="With --history: only the latest so many holders.  [default: all; 40 on a terminal]",
)
@click.option("--since", type=MomentType(), help=f"With --history: only those who held a lock after {FORMS}.")
@json_option
@at_option
@connection_options
def locks(
    connection: Connection,
    path: str,
    waiters: bool,
    history: bool,
    count: int | None,
    since: Moment | None,
    as_json: bool,
    at: Moment | None,
) -> int:
    """Show the locks and elections of Kazoo, Curator and znoded in a subtree: holder, token, since when, waiters."""
    if history:
        if waiters or at:
            raise click.UsageError("--history lists only holders, of all times: leave out --waiters and --at")
        from znoded.cli.lock.past_holders import print_holders  # only the past needs the HTTP client

        return print_holders(connection, path, count, since, as_json)
    if count or since:
        raise click.UsageError("--count and --since need --history")
    with open_tree(connection, at, path) as tree:
        return _print_locks(tree, path, waiters, as_json)


def _print_locks(tree: TreeReader, path: str, waiters: bool, as_json: bool) -> int:
    walk = Walk(tree, path, system=False, label="reading")
    found, finder, walked = list[FoundLock](), LockFinder(tree), iter(walk)
    while batch := list(islice(walked, tree.batch_size)):
        found += finder.find({znode.path: names for znode, names in batch if names})
    found.sort(key=lambda each: _natural_order(each.path))
    if as_json:
        print_json(list(map(_fields, found)))
    else:
        rows = (row for lock in found for row in _rows(lock, waiters))
        print_table(("LOCK", "STATE", "OWNER", "TOKEN", "QUEUED", "SESSION", "WAITERS"), rows)
    return report_denied(tree, list(dict.fromkeys(walk.denied + finder.denied)))


def holders_hint(tree: TreeReader, path: str) -> str:
    """Return a suffix for an error message that says who holds the lock at `path`, or "" if that is unknown."""
    with suppress(click.ClickException, *ERRORS):
        for lock in LockFinder(tree).find({path: tree.children(path)}):
            holders = [_holder_text(znode, state) for znode, state in lock.queue if state != WAITS]
            more = f" and {len(holders) - NAMED_HOLDERS} more" if holders[NAMED_HOLDERS:] else ""
            return f"; it is held by {', '.join(holders[:NAMED_HOLDERS])}{more}" if holders else ""
    return ""


def _natural_order(path: str) -> list[str]:
    """Sort parents before their children, and numbers by their value, so that shard 2 comes before shard 10."""
    return re.sub("[0-9]+", lambda number: number[0].zfill(_MAX_DIGITS), path).split("/")


def _holder_text(znode: Znode, state: str) -> str:
    owner = f"the lock-delay or leftover znode of {_owner(znode)}" if state == DELAYED else _owner(znode)
    if znode.stat is None:
        return owner
    return f"{owner} (session {session_text(znode.stat.ephemeral_owner)}, queued at {time_text(znode.stat.ctime)})"


def _owner(znode: Znode) -> str:
    return preview(znode.value) if znode.value else Name(znode.name)


def _rows(lock: FoundLock, with_waiters: bool) -> Iterator[tuple[object, ...]]:
    waiting = sum(state == WAITS for _, state in lock.queue)
    for znode, state in lock.queue:
        if state == WAITS and not with_waiters:
            continue
        stat = znode.stat
        details = (stat.czxid, time_text(stat.ctime), session_text(stat.ephemeral_owner)) if stat else (None,) * 3
        waiters = None if state == WAITS else waiting
        yield lock.path, Coloured(state, _COLOURS[state]), _owner(znode), *details, waiters


def _fields(lock: FoundLock) -> dict[str, Any]:
    contenders = []
    for znode, state in lock.queue:
        contender: dict[str, object] = {"name": znode.name, "state": state}
        if stat := znode.stat:
            contender |= {"token": stat.czxid, "since_ms": stat.ctime, "session": session_text(stat.ephemeral_owner)}
            contender |= value_fields(znode.value)
        contenders.append(contender)
    return {"path": lock.path, "recipe": lock.recipe, "contenders": contenders}
