"""`znoded history`: lists the past changes of a znode or a subtree."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TypeVar
from urllib.parse import urlencode

import click

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.znodes import (
    CHANGES,
    HISTORY,
    AuthorFields,
    ChangeRow,
    HistoryPage,
    SubtreeChangePage,
    ZnodeFields,
)
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.history.deletions import PAGE_CHANGES, SUBTREE_TIMEOUT_S, hint_with_deleted
from znoded.cli.output import (
    Coloured,
    is_terminal,
    json_option,
    preview,
    print_diff,
    print_json,
    print_line,
    print_table,
    printable,
    time_text,
    value_fields,
    warn,
)
from znoded.cli.subtree.past_tree import PastTree, znode_of
from znoded.cli.subtree.tree_reader import is_missing, stat_fields
from znoded.common.units import counted

P = TypeVar("P", HistoryPage, SubtreeChangePage)

_COLOURS = {"created": "green", "deleted": "red"}
#: Labels for the causes of a change other than a client request.
_CAUSES = {
    "close": "close of session",
    "expiry": "expiry of session",
    "ttl": "end of TTL",
    "container": "removal of empty container",
    "lock_delay": "end of lock-delay",
    "zookeeper": "ZooKeeper",
    "server": "the cluster",
}
#: The default number of a subtree's changes to show on a terminal, so that the newest do not scroll away.
TERMINAL_CHANGES = 40


@click.command()
@path_argument()
@click.option("-r", "-R", "--recursive", is_flag=True, help="Of the whole subtree, with a mass deletion as one line.")
@click.option("--no-fold", is_flag=True, help="With --recursive: list each deletion.")
@click.option(
    "-n",
    "--count",
    type=click.IntRange(1),
    help=f"Only the latest so many changes.  [default: all; {TERMINAL_CHANGES} of a subtree on a terminal]",
)
@click.option("--diff", is_flag=True, help="Show how each change altered the text.")
@json_option
@connection_options
def history(
    connection: Connection,
    path: str,
    recursive: bool,
    no_fold: bool,
    count: int | None,
    diff: bool,
    as_json: bool,
) -> int:
    """Show the changes of a znode, newest first, even if it has been deleted. Reads from --admin.

    Operators also see who made each change.
    """
    is_cut = count is None and recursive and is_terminal() and not as_json
    count = TERMINAL_CHANGES if is_cut else count
    pages = _Pages(connection.admin, connection, path, min(count or PAGE_CHANGES, PAGE_CHANGES))
    changes = islice(pages.of_subtree(not no_fold) if recursive else pages.of_znode(), count)
    if as_json:
        print_json(
            [{**each, "previous": _fields(each["previous"]), "current": _fields(each["current"])} for each in changes]
        )
    elif diff:
        for change in changes:
            _print_diff(change)
    else:
        rows = list(map(_row, changes))
        headings = ["REVISION", "TIME", "CHANGE", *["PATH"] * recursive, "VERSION", "VALUE"]
        headings += ["BY"] * (recursive or any(row[-1] for row in rows))
        print_table(headings, (row[: len(headings)] for row in rows))
    if is_cut and (pages.shown > TERMINAL_CHANGES or pages.has_more):
        warn("there are earlier changes: -n shows more, and a pipe gets all")
    if pages.omitted:
        warn(f"{path}: {counted(pages.omitted, 'change')} not shown; one transaction changed it thousands of times")
    if pages.hidden:
        hidden = "some changes are" if recursive else counted(pages.hidden, "change")
        warn(f"{path}: {hidden} hidden by ACLs; --auth gives an identity")
    elif not pages.shown:
        warn(f"{path}: no change since revision {pages.oldest}, the oldest that is kept")
        if is_missing(PastTree(connection, pages.admin, None), path):
            warn(f"{path}: no such znode{hint_with_deleted(connection, pages.admin, path)}")
    if pages.incomplete_at is not None:
        options = f"--to {pages.incomplete_at} --deleted-only"
        warn(f"`znoded revert` with {options} also brings back the znodes that were created after that revision")
    if pages.had_children and not recursive:
        warn(f"{path}: its children were deleted before it; --recursive shows the revision before that")
    if pages.hides_authors and is_terminal():
        warn("only operators see who made a change: give --data-dir, or the superuser as --auth")
    return 1 if pages.hidden else 0


class _Pages:
    """Fetches a path's past changes page by page, and counts those that are shown, hidden by ACLs or omitted."""

    def __init__(self, admin: AdminClient, connection: Connection, path: str, limit: int) -> None:
        self.admin = admin
        self._chroot = connection.chroot
        self._query: dict[str, object] = {"path": connection.server_path(path), "limit": limit}
        self.shown = self.hidden = self.omitted = self.oldest = 0
        self.hides_authors = self.has_more = self.had_children = False
        #: The revision before the latest mass deletion that may include znodes created after that revision.
        self.incomplete_at: int | None = None

    def of_znode(self) -> Iterator[ChangeRow]:
        return self._changes(HISTORY, "before", lambda page: (page["hidden"], page["next_before"]))

    def of_subtree(self, folds: bool) -> Iterator[ChangeRow]:
        self._query["fold"] = "true" if folds else "false"
        for change in self._changes(CHANGES, "cursor", lambda page: (page["has_hidden"], page["next"])):
            if self.incomplete_at is None and change["count"] > 1 and not change["all_existed"]:
                self.incomplete_at = change["revision"] - 1
            yield {**change, "path": change["path"].removeprefix(self._chroot) or "/"}

    def _changes(
        self, endpoint: Endpoint[P], parameter: str, hidden_and_next: Callable[[P], tuple[int, object]]
    ) -> Iterator[ChangeRow]:
        """Yield the changes of all pages. `hidden_and_next` reads a page's hidden count and the next `parameter`."""
        while True:
            page = self.admin.json(endpoint.with_query(urlencode(self._query)), timeout_s=SUBTREE_TIMEOUT_S)
            hidden, cursor = hidden_and_next(page)
            self.shown += len(page["changes"])
            self.hidden += hidden
            self.omitted += page.get("omitted", 0)
            self.oldest, self.has_more = page["oldest_revision"], cursor is not None
            for change in page["changes"]:
                author = change["author"]
                self.hides_authors |= author is not None and "session" not in author
                if change["previous"] and not change["current"]:
                    self.had_children |= change["previous"]["stat"]["cversion"] > 0
                yield change
            if not self.has_more:
                return
            self._query[parameter] = cursor


def _fields(version: ZnodeFields | None) -> dict[str, object] | None:
    if version is None:
        return None
    znode = znode_of("", version)
    return {**value_fields(znode.value), "stat": znode.stat and stat_fields(znode.stat)}


def _author_text(author: AuthorFields | None) -> str | None:
    """Describe who or what made a change. Return None if the user may not see which client it was."""
    if author is None:
        return "unknown"
    parts = [_CAUSES.get(author["cause"]), author.get("session")]
    login = ",".join(author.get("logins", ())) or ("anonymous" if author.get("address") else None)
    if author["cause"] in ("client", "api"):
        return " ".join(filter(None, [login, author.get("address"), author.get("session")])) or None
    return " ".join(filter(None, [*parts, login, author.get("address")]))


def _folded_text(change: ChangeRow) -> str | None:
    if change.get("count", 1) == 1:
        return None
    where = "" if change["includes_path"] else " below it"
    existed = "all there at" if change["all_existed"] else "some created after"
    return f"{change['count']} znodes{where}, {existed} revision {change['revision'] - 1}"


def _row(change: ChangeRow) -> tuple[object, ...]:
    current, kind = change["current"], Coloured(change["kind"], _COLOURS.get(change["kind"], ""))
    after = (
        (current["stat"]["version"], preview(znode_of("", current).value)) if current else (None, _folded_text(change))
    )
    path = [change["path"]] if "path" in change else []
    return change["revision"], time_text(change["time_ms"]), kind, *path, *after, _author_text(change["author"])


def _print_diff(change: ChangeRow) -> None:
    author = _author_text(change["author"])
    parts = (
        time_text(change["time_ms"]),
        change["kind"],
        change.get("path"),
        _folded_text(change),
        author and f"by {printable(author)}",
    )
    print_line("  ".join([f"revision {change['revision']}", *filter(None, parts)]), "bold")
    print_diff(
        *((znode_of("", each).value if each else None) or b"" for each in (change["previous"], change["current"]))
    )
