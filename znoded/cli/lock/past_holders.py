"""`znoded locks --history`: the past holders of the locks in a subtree, from the admin listener."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from itertools import islice
from urllib.parse import urlencode

from znoded.admin.responses.locks import LOCK_HISTORY, HolderRow
from znoded.cli.connection.zk_client import Connection
from znoded.cli.history.authors import SILENT_HOLDER, author_text, ending_text
from znoded.cli.history.deletions import PAGE_CHANGES, SUBTREE_TIMEOUT_S
from znoded.cli.history.history import TERMINAL_CHANGES
from znoded.cli.output import (
    Coloured,
    Name,
    is_terminal,
    preview,
    print_json_list,
    print_table,
    time_text,
    value_fields,
    warn,
)
from znoded.cli.subtree.moment import Moment
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.revisions import revision_since
from znoded.cli.subtree.tree_reader import is_missing, path_hint

HEADINGS = ("LOCK", "TOKEN", "OWNER", "LOGIN", "HOST", "SESSION", "FROM", "TO", "ENDED")


def print_holders(connection: Connection, path: str, count: int | None, since: Moment | None, as_json: bool) -> int:
    """Print the present holders and then the past ones, latest end first. Return the exit status."""
    is_cut = count is None and is_terminal() and not as_json
    count = TERMINAL_CHANGES if is_cut else count
    after = revision_since(connection.admin, since) if since else 0
    # One more than is shown, to know whether there are earlier ones.
    pages = _Pages(connection, path, after, min((count or PAGE_CHANGES) + is_cut, PAGE_CHANGES))
    found = iter(pages)
    holders = islice(found, count)
    if as_json:
        print_json_list(_fields(each, pages.oldest_ms) for each in holders)
    else:
        rows = (_row(each, pages.oldest_ms) for each in holders)
        while part := list(islice(rows, None if is_terminal() else PAGE_CHANGES)):
            print_table(HEADINGS, part)
    if is_cut and next(found, None):
        warn("there are earlier holders: -n shows more, and a pipe gets all")
    if pages.has_omitted:
        warn(f"{path}: some holders are not shown, since thousands hold or ended at once; name a smaller subtree")
    if pages.has_hidden:
        warn(f"{path}: some holders are hidden by ACLs; --auth gives an identity")
    elif not pages.has_any:
        start = f"revision {after}" if after > pages.oldest else f"the history begins, at {time_text(pages.oldest_ms)}"
        warn(f"{path}: no holder of a lock since {start}")
        if is_missing(tree := PastTree(connection, connection.admin, None), path):
            warn(f"{path}: no such znode{path_hint(tree, path)}")
    starts_late = since is not None and after < pages.oldest and pages.is_exhausted
    if starts_late:
        warn(f"--since reaches beyond the history, which begins at {time_text(pages.oldest_ms)}")
    if pages.hides_authors and is_terminal():
        warn("only operators see logins and hosts: give --data-dir, or the superuser as --auth")
    return int(pages.has_hidden or pages.has_omitted or starts_late)


class _Pages:
    """Fetches the holders page by page, and notes what the pages leave out."""

    def __init__(self, connection: Connection, path: str, after: int, limit: int) -> None:
        self._connection = connection
        self._query: dict[str, object] = {"path": connection.server_path(path), "after": after, "limit": limit}
        self.oldest = self.oldest_ms = 0
        self.has_any = self.has_hidden = self.has_omitted = self.hides_authors = self.is_exhausted = False

    def __iter__(self) -> Iterator[HolderRow]:
        admin, chroot = self._connection.admin, self._connection.chroot
        while not self.is_exhausted:
            page = admin.json(LOCK_HISTORY.with_query(urlencode(self._query)), timeout_s=SUBTREE_TIMEOUT_S)
            self.oldest, self.oldest_ms = page["oldest_revision"], page["oldest_time_ms"]
            self.has_hidden |= page["has_hidden"]
            self.has_omitted |= page["has_omitted"]
            for row in page["holders"]:
                self.has_any, self.hides_authors = True, "logins" not in row
                yield {**row, "path": row["path"].removeprefix(chroot) or "/"}
            self.is_exhausted = page["next_before"] is None
            self._query["before"] = page["next_before"]


def _fields(holder: HolderRow, oldest_ms: int) -> dict[str, object]:
    fields: dict[str, object] = {key: value for key, value in holder.items() if key != "value_base64"}
    bound = {"from_before_ms": oldest_ms} if holder["from_ms"] is None else {}
    return {**fields, **value_fields(base64.b64decode(holder["value_base64"])), **bound}


def _row(holder: HolderRow, oldest_ms: int) -> tuple[object, ...]:
    value, host = base64.b64decode(holder["value_base64"]), holder.get("address")
    owner = preview(value) if value else Name(holder["name"])
    login = ",".join(holder.get("logins", ())) or ("anonymous" if host else None)
    # Rounded up, so that it stays true.
    start = f"before {time_text(oldest_ms + 1000)}" if holder["from_ms"] is None else time_text(holder["from_ms"])
    end = None if holder["to_ms"] is None else time_text(holder["to_ms"])
    return holder["path"], holder["token"], owner, login, host, holder["session"], start, end, _ending(holder)


def _ending(holder: HolderRow) -> object:
    outcome, author = holder["outcome"], holder["end"]
    if outcome == "holds":
        return Coloured("still holds", "green")
    if outcome == "session_ended" and author:
        text = f"session: {ending_text(author)}" + (f"; {SILENT_HOLDER}" if holder["was_silent"] else "")
        return Coloured(text, "yellow" if author["cause"] == "expiry" else "")
    if outcome == "deleted":
        return Coloured(f"deleted by {author_text(author) or 'another client'}", "red")
    return outcome
