"""`znoded history`: lists the past changes of a znode or a subtree."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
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
from znoded.cli.connection.options import connection_options, path_argument
from znoded.cli.connection.zk_client import Connection
from znoded.cli.history.authors import author_text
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
from znoded.cli.subtree.acl_text import change_text, entry_texts
from znoded.cli.subtree.moment import FORMS, Moment, MomentType
from znoded.cli.subtree.past_tree import PastTree, znode_of
from znoded.cli.subtree.revisions import revision_since
from znoded.cli.subtree.tree_reader import is_missing, stat_fields
from znoded.common.units import counted

P = TypeVar("P", HistoryPage, SubtreeChangePage)

_COLOURS = {"created": "green", "deleted": "red"}
#: The default number of a subtree's changes to show on a terminal, so that the newest do not scroll away.
TERMINAL_CHANGES = 40
_ONLY_OPERATORS = "only operators see who made a change: give --data-dir, or the superuser as --auth"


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
@click.option("--since", type=MomentType(), help=f"Only the changes after {FORMS}.")
@click.option(
    "--author",
    "authors",
    metavar="TEXT",
    multiple=True,
    help="Only the changes with TEXT in their login, address or session; repeatable.",
)
@click.option("--diff", is_flag=True, help="Show how each change altered the text or the ACL.")
@json_option
@connection_options
def history(
    connection: Connection,
    path: str,
    recursive: bool,
    no_fold: bool,
    count: int | None,
    since: Moment | None,
    authors: Sequence[str],
    diff: bool,
    as_json: bool,
) -> int:
    """Show the changes of a znode, newest first, even if it has been deleted. Reads from --admin.

    Operators also see who made each change.
    """
    is_cut = count is None and recursive and is_terminal() and not as_json
    count = TERMINAL_CHANGES if is_cut else count
    after = revision_since(connection.admin, since) if since else 0
    pages = _Pages(connection, path, after, PAGE_CHANGES if authors else min(count or PAGE_CHANGES, PAGE_CHANGES))
    found = pages.of_subtree(not no_fold) if recursive else pages.of_znode()
    changes = islice(_by_authors(found, authors) if authors else found, count)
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
    if is_cut and pages.has_more:
        warn("there are earlier changes: -n shows more, and a pipe gets all")
    if pages.omitted:
        warn(f"{path}: {counted(pages.omitted, 'change')} not shown; one transaction changed it thousands of times")
    if pages.hidden:
        hidden = "some changes are" if recursive else counted(pages.hidden, "change")
        warn(f"{path}: {hidden} hidden by ACLs; --auth gives an identity")
    elif not pages.shown:
        start = after if after > pages.oldest else f"{pages.oldest}, the oldest that is kept"
        warn(f"{path}: no change since revision {start}")
        if is_missing(PastTree(connection, pages.admin, None), path):
            warn(f"{path}: no such znode{hint_with_deleted(connection, pages.admin, path)}")
    starts_late = since is not None and after < pages.oldest and not pages.has_more
    if starts_late:
        warn(f"--since reaches beyond the history, which begins after revision {pages.oldest}")
    if pages.incomplete_at is not None:
        options = f"--to {pages.incomplete_at} --deleted-only"
        warn(f"`znoded revert` with {options} also brings back the znodes that were created after that revision")
    if pages.had_children and not recursive:
        warn(f"{path}: its children were deleted before it; --recursive shows the revision before that")
    if pages.hides_authors and is_terminal():
        warn(_ONLY_OPERATORS)
    return int(bool(pages.hidden or pages.omitted or starts_late))


def _by_authors(changes: Iterable[ChangeRow], authors: Sequence[str]) -> Iterator[ChangeRow]:
    """Yield the changes with one of `authors` in the column BY. Raises ClickException if the server hides authors."""
    for change in changes:
        if _is_hidden(change["author"]):
            raise click.ClickException(f"--author: {_ONLY_OPERATORS}")
        if any(each in (author_text(change["author"]) or "") for each in authors):
            yield change


def _is_hidden(author: AuthorFields | None) -> bool:
    return author is not None and "session" not in author


class _Pages:
    """Fetches a path's changes after a revision, page by page, and counts those shown, hidden by ACLs or omitted."""

    def __init__(self, connection: Connection, path: str, after: int, limit: int) -> None:
        self.admin = connection.admin
        self._chroot = connection.chroot
        self._query: dict[str, object] = {"path": connection.server_path(path), "after": after, "limit": limit}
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
            self.hidden += hidden
            self.omitted += page.get("omitted", 0)
            self.oldest = page["oldest_revision"]
            for change in page["changes"]:
                self.shown += 1
                self.has_more = cursor is not None or change is not page["changes"][-1]
                self.hides_authors |= _is_hidden(change["author"])
                if change["previous"] and not change["current"]:
                    self.had_children |= change["previous"]["stat"]["cversion"] > 0
                yield change
            if cursor is None:
                self.has_more = False
                return
            self._query[parameter] = cursor


def _fields(version: ZnodeFields | None) -> dict[str, object] | None:
    if version is None:
        return None
    znode = znode_of("", version)
    acl = {"acl": entry_texts(znode.acl)} if znode.acl else {}
    return {**value_fields(znode.value), "stat": znode.stat and stat_fields(znode.stat), **acl}


def _folded_text(change: ChangeRow) -> str | None:
    if change.get("count", 1) == 1:
        return None
    where = "" if change["includes_path"] else " below it"
    existed = "all there at" if change["all_existed"] else "some created after"
    return f"{change['count']} znodes{where}, {existed} revision {change['revision'] - 1}"


def _acls_text(change: ChangeRow) -> str | None:
    if change["kind"] != "acl_changed":
        return None
    return change_text(*(znode_of("", each).acl if each else () for each in (change["previous"], change["current"])))


def _row(change: ChangeRow) -> tuple[object, ...]:
    current, kind = change["current"], Coloured(change["kind"], _COLOURS.get(change["kind"], ""))
    after: tuple[object, object] = None, _folded_text(change)
    if current:
        after = current["stat"]["version"], _acls_text(change) or preview(znode_of("", current).value)
    path = [change["path"]] if "path" in change else []
    return change["revision"], time_text(change["time_ms"]), kind, *path, *after, author_text(change["author"])


def _print_diff(change: ChangeRow) -> None:
    author = author_text(change["author"])
    parts = (
        time_text(change["time_ms"]),
        change["kind"],
        change.get("path"),
        _folded_text(change),
        author and f"by {printable(author)}",
    )
    print_line("  ".join([f"revision {change['revision']}", *filter(None, parts)]), "bold")
    if acls := _acls_text(change):
        print_line(printable(acls), "yellow")
    print_diff(
        *((znode_of("", each).value if each else None) or b"" for each in (change["previous"], change["current"]))
    )
