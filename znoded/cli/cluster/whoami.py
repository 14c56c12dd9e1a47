"""`znoded whoami`: shows which cluster the connection options select, and the user's identities and roles there."""

from __future__ import annotations

from typing import Any

import click

from znoded.admin.responses.discovery import WHOAMI, Caller
from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.kazoo_handler import dialled_by
from znoded.cli.connection.options import connection_options
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import json_option, print_json, print_table
from znoded.cli.subtree.access_rights import own_roles, who_am_i
from znoded.common.addresses import Address
from znoded.profiles.file import profile_path
from znoded.tree.acl import SUPER


@click.command()
@json_option
@connection_options
def whoami(connection: Connection, as_json: bool) -> None:
    """Show the cluster, and your identities and roles as the server sees them."""
    with connection.open() as client:
        identities = who_am_i(connection, client)
        roles = [{"role": role, "path": path} for role, path in own_roles(connection, client)]
        server = str(Address(*dialled_by(client)))
    caller, listener = _at_admin_listener(connection)
    report: dict[str, Any] = {
        "profile": connection.profile and str(profile_path(connection.profile)),
        "cluster_id": connection.cluster.cluster_id or None,
        "server": server,
        "chroot": connection.chroot or None,
        "identities": [b":".join(each).decode(errors="replace") for each in identities if each != SUPER],
        "superuser": SUPER in identities,
        "roles": roles,
        "admin": {**(caller or {}), **listener},
    }
    if as_json:
        print_json(report)
        return
    rows = [
        (key.replace("_", " "), report[key]) for key in ("profile", "cluster_id", "server", "chroot") if report[key]
    ]
    rows += [("identity", each) for each in report["identities"]]
    rows += [("role", "superuser")] * report["superuser"]
    rows += [("role", f"{each['role']} of {each['path']}") for each in roles]
    print_table((), [*rows, ("admin listener", _admin_text(caller, listener))])


def _at_admin_listener(connection: Connection) -> tuple[Caller | None, dict[str, str]]:
    """Return the user's identities at the admin listener and its `url`, or else None and the `error`."""
    try:
        return connection.admin.json(WHOAMI), {"url": connection.admin.url}
    except AdminError as error:
        return None, {"error": error.message}


def _admin_text(caller: Caller | None, listener: dict[str, str]) -> str:
    if caller is None:
        return listener["error"]
    shown = "operator" if caller["operator"] else ", ".join(caller["identities"]) or "anonymous"
    return f"{listener['url']}, as {shown}"
