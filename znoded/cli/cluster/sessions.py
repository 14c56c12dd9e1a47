"""`znoded sessions` lists the sessions of a cluster, or tells why one ended; `znoded expire-session` ends one."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlencode

import click

from znoded.admin.responses.clients import (
    ENDED_SESSION,
    EXPIRE_SESSION,
    SESSIONS,
    EndedSession,
    SessionPage,
    SessionRow,
)
from znoded.admin.responses.znodes import REVISION
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.options import admin_options, connection_options
from znoded.cli.connection.zk_client import Connection
from znoded.cli.history.authors import SILENT_HOLDER, ending_text
from znoded.cli.output import is_terminal, json_option, print_json, print_line, print_table, printable, time_text, warn
from znoded.common.lock_queue import HOLDS
from znoded.common.units import counted

#: The timeout of an expire request. It is longer than a member's own wait for a read and then for the commit.
EXPIRE_TIMEOUT_S = 20.0
#: The timeout of the search for an ended session, which may read all of the history.
SEARCH_TIMEOUT_S = 60.0
PATHS_SHOWN = 3


@click.command()
@click.argument("session", required=False)
@json_option
@connection_options
def sessions(connection: Connection, session: str | None, as_json: bool) -> int:
    """List the sessions of the cluster; or show one SESSION, and why it ended if it has.

    Only operators see logins, and the client of an ended session.
    """
    try:
        pages = list(_pages(connection.admin, session))
    except AdminError as error:
        if session is None or error.code != "no_session":
            raise
        ended = _ended(connection.admin, session, error)
        if as_json:
            print_json([ended])
        else:
            _print_ended(ended)
        return int(ended["has_hidden"] or ended["has_more"])
    found = [each for page in pages for each in page["sessions"]]
    unanswered = {name: why for page in pages for name, why in page["unanswered"].items()}
    if any(each["address"] is None and not each.get("internal") for each in found):
        for name, why in unanswered.items():
            warn(f"addresses may be missing: {name} {why}")
    if as_json:
        print_json(found)
        return 0
    headings = "SESSION", "MEMBER", "ADDRESS", "TIMEOUT MS", "EPHEMERALS", "PATHS"
    if session is None:
        print_table(headings, map(_row, found))
        return 0
    logins = found[0].get("identities")
    print_table((*headings, "LOGINS"), [(*_row(found[0]), "anonymous" if logins == "" else logins)])
    for path in found[0]["ephemerals"]:
        print_line(path)
    return 0


def _pages(admin: AdminClient, session: str | None) -> Iterator[SessionPage]:
    query = {} if session is None else {"id": session, "identities": "1"}
    while True:
        page = admin.json(SESSIONS.with_query(urlencode(query, errors="replace")))
        yield page
        if not page["more"]:
            return
        query = {"after": page["sessions"][-1]["id"]}


def _row(session: SessionRow) -> tuple[object, ...]:
    count, paths = session["ephemeral_count"], session["ephemerals"][:PATHS_SHOWN]
    shown = " ".join([*paths, *([f"(+{count - len(paths)})"] if count > len(paths) else [])])
    member = "proxy" if session["at_proxy"] else session["member"]
    address = "internal" if session.get("internal") else session["address"]
    return session["id"], member, address, session["timeout_ms"], count, shown or None


def _ended(admin: AdminClient, session: str, missing: AdminError) -> EndedSession:
    """Fetch the end of a session that does not exist. Raises ClickException if the history does not have it."""
    query = urlencode({"id": session}, errors="replace")
    if ended := admin.json_if_found(ENDED_SESSION.with_query(query), timeout_s=SEARCH_TIMEOUT_S):
        return ended
    oldest = time_text(admin.json(REVISION)["oldest_time_ms"])
    raise click.ClickException(
        f"{missing.message}, and no record of its end. The history reaches back to {oldest}, and has the end of a "
        "session only if ephemerals that you may read went with it. The leader logs expiries"
    )


def _print_ended(ended: EndedSession) -> None:
    author, address, timeout_ms = ended["author"], ended["address"], ended["timeout_ms"]
    facts = {
        "session": ended["id"],
        "ended": f"{time_text(ended['time_ms'])}, at revision {ended['revision']}",
        "cause": ending_text(author),
        "logins": ", ".join(author.get("logins", ())) or ("anonymous" if address else None),
        "address": address,
        "server": ended["server"],
        "timeout": timeout_ms and f"{timeout_ms} ms",
    }
    is_operator = "session" in author
    for name, value in facts.items():
        if is_operator or name not in ("logins", "address"):
            _print_fact(name, printable(value or "not known"))
    for lock in ended["locks"]:
        if lock["state"] == HOLDS:
            _print_fact(
                "held",
                f"{lock['lock']}, with token {lock['token']}" + (f"; {SILENT_HOLDER}" if lock["was_silent"] else ""),
            )
        else:
            _print_fact("waited for", lock["lock"])
    of_locks = {lock["path"] for lock in ended["locks"]}
    for path in ended["ephemerals"]:
        if path not in of_locks:
            _print_fact("ephemeral", path)
    if ended["has_more"]:
        warn(
            f"it had more ephemerals: `znoded history --recursive --no-fold / --since {ended['revision'] - 1}` has all"
        )
    if ended["has_hidden"]:
        warn("some of its ephemerals are hidden by ACLs; --auth gives an identity")
    if not is_operator and is_terminal():
        warn("only operators see its logins and address: give --data-dir, or the superuser as --auth")


def _print_fact(name: str, value: str) -> None:
    print_line(f"{name:<10}  {value}")


@click.command()
@click.argument("session")
@json_option
@admin_options
def expire_session(admin: AdminClient, session: str, as_json: bool) -> None:
    """Expire a SESSION (0x...), which frees its locks. Needs the operator token or the superuser."""
    query = urlencode({"id": session}, errors="replace")
    try:
        response = admin.json(EXPIRE_SESSION.with_query(query), timeout_s=EXPIRE_TIMEOUT_S)
    except AdminError as error:
        if error.code != "no_session":
            raise
        raise click.ClickException(f"{error.message}; `znoded sessions` with its id says why it ended") from error
    if as_json:
        print_json(response)
    else:
        print_line(f"expired {response['expired']}, which had {counted(response['ephemeral_count'], 'ephemeral')}")
