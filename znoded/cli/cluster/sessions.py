"""`znoded sessions` lists the sessions of a cluster; `znoded expire-session` ends one."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlencode

import click

from znoded.admin.responses.clients import EXPIRE_SESSION, SESSIONS, SessionPage, SessionRow
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.options import admin_options, connection_options
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import json_option, print_json, print_line, print_table, warn
from znoded.common.units import counted

#: The timeout of an expire request. It is longer than a member's own wait for a read and then for the commit.
EXPIRE_TIMEOUT_S = 20.0
PATHS_SHOWN = 3


@click.command()
@click.argument("session", required=False)
@json_option
@connection_options
def sessions(connection: Connection, session: str | None, as_json: bool) -> None:
    """List the sessions of the cluster with member, address and ephemerals; or one SESSION with all its ephemerals."""
    pages = list(_pages(connection.admin, session))
    found = [each for page in pages for each in page["sessions"]]
    unanswered = {name: why for page in pages for name, why in page["unanswered"].items()}
    if any(each["address"] is None for each in found):
        for name, why in unanswered.items():
            warn(f"addresses may be missing: {name} {why}")
    if as_json:
        print_json(found)
        return
    print_table(("SESSION", "MEMBER", "ADDRESS", "TIMEOUT MS", "EPHEMERALS", "PATHS"), map(_row, found))
    if session is not None:
        for path in found[0]["ephemerals"]:
            print_line(path)


def _pages(admin: AdminClient, session: str | None) -> Iterator[SessionPage]:
    query = {} if session is None else {"id": session}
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
    return session["id"], member, session["address"], session["timeout_ms"], count, shown or None


@click.command()
@click.argument("session")
@json_option
@admin_options
def expire_session(admin: AdminClient, session: str, as_json: bool) -> None:
    """Expire a SESSION (0x...), which frees its locks. Needs the operator token or the superuser."""
    query = urlencode({"id": session}, errors="replace")
    response = admin.json(EXPIRE_SESSION.with_query(query), timeout_s=EXPIRE_TIMEOUT_S)
    if as_json:
        print_json(response)
    else:
        print_line(f"expired {response['expired']}, which had {counted(response['ephemeral_count'], 'ephemeral')}")
