"""`znoded members`: shows the members of a cluster, and adds, removes and replaces them, through an admin listener."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeVar

import click

from znoded.admin.responses.cluster import CHANGE_MEMBERS, CLUSTER, MEMBERS, ClusterStatus
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.cluster.address_checks import Published, adjust_server_lines
from znoded.cli.cluster.cluster_view import is_starting, own_reason, own_row, warn_not_serving
from znoded.cli.cluster.zones import placement_columns
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.admin_errors import unsupported_listener
from znoded.cli.connection.options import admin_options, connection_flags, connection_of, given_flags
from znoded.cli.connection.servers import Server
from znoded.cli.connection.stale_files import with_remedy
from znoded.cli.output import json_option, print_json, printable, warn
from znoded.common.addresses import Address
from znoded.status.rows import MemberList, MemberRow
from znoded.zab_raft.membership.server_lines import BadServers

T = TypeVar("T")

TIMEOUT_S = 5.0
#: The timeout of a membership change. It is longer than a member's own wait for the leader.
CHANGE_TIMEOUT_S = 20.0
NO_PAGE = "this is a standalone server, or not an admin listener"
HEADINGS = ("number", "role", "phase", "connected", "lag", "peer", "client")
_force_option = click.option("--force", is_flag=True, help="Publish client addresses as written, unchecked.")


@click.group(invoke_without_command=True)
@click.option("--incarnations", is_flag=True, help="Also show the data directory that each member is bound to.")
@click.option("--strict", is_flag=True, help="Also exit with 1 while a member is unfit.")
@json_option
@connection_flags()
@click.pass_context
def members(context: click.Context, incarnations: bool, strict: bool, as_json: bool) -> int:
    """Show the members of a cluster and their lag. Exits with 1 if one is unhealthy or none leads.

    The subcommands change the members. They need the operator token or the superuser.
    """
    if context.invoked_subcommand is not None:
        context.default_map = {context.invoked_subcommand: {"as_json": as_json}}
        return 0
    try:
        with with_remedy(connection_of(given_flags())) as connection:
            client = connection.admin
            client.find()
    except click.BadParameter as error:
        if error.param_hint != "--admin":
            raise
        raise click.ClickException(f"{error.message}; --admin names the URL of a member's admin listener") from error
    status = client.json(CLUSTER)
    if isinstance(status, dict) and status.get("servers"):
        _explain_absences(status, connection.cluster.servers)
    if isinstance(status, dict) and "members" in status:
        response: MemberList | ClusterStatus = status
    else:  # not a member; `/members` says why
        response = _request(client, MEMBERS, None, TIMEOUT_S)
    text = "\n".join(_lines(response))
    if as_json:
        print_json({key: response[key] for key in ("member", "leader", "term", "members")})
    else:
        print(text)
    if incarnations and not as_json:
        print()
        for member in response["members"]:
            print(f"member {member['number']}: incarnation {member['incarnation'] or 'not recorded'}")
    has_fault = any(each["blocks"] or (strict and each["unfit"]) for each in response["members"])
    return int(has_fault or not _has_leader(response) or not response["members"])


def _explain_absences(report: ClusterStatus, hosts: Mapping[Address, Server]) -> None:
    """Warn about queried members that are not serving, if the member list does not show the reason.

    Raises ClickException if the responding member is still starting, and so has no list.
    """
    number, listed = own_row(report)["member"], report.get("members", ())
    warn_not_serving(hosts, {number, *(each["number"] for each in listed if each.get("not_serving"))})
    reason = f"member {number} is not serving: {own_reason(report)}"
    if is_starting(report):
        raise click.ClickException(reason)
    if "members" in report and all(each["number"] != number for each in listed):
        warn(reason)


@members.command()
@click.argument("lines", metavar="SERVER_LINE...", nargs=-1, required=True)
@_force_option
@json_option
@admin_options
def add(admin: AdminClient, lines: Sequence[str], force: bool, as_json: bool) -> None:
    """Add members, or change their addresses or roles. A line is 'server.4=HOST:2888[:observer][;CLIENT_PORT]'."""
    _change(admin, {"add": lines}, "Start new members with empty data directories.", as_json, force)


@members.command()
@click.argument("numbers", metavar="NUMBER...", nargs=-1, required=True, type=int)
@json_option
@admin_options
def remove(admin: AdminClient, numbers: Sequence[int], as_json: bool) -> None:
    """Remove members."""
    _change(admin, {"remove": numbers}, "Stop the removed members.", as_json)


@members.command()
@click.argument("number", type=int)
@click.argument("line", metavar="[SERVER_LINE]", required=False)
@_force_option
@json_option
@admin_options
def replace(admin: AdminClient, number: int, line: str | None, force: bool, as_json: bool) -> None:
    """Replace a dead member by an empty one: at the same address, or as SERVER_LINE says."""
    is_same = line is None or line.partition("=")[0].strip() == f"server.{number}"
    change = {"replace" if is_same else "remove": [number], "add": [] if line is None else [line]}
    _change(admin, change, "Start the new member, unless it runs and waits to join already.", as_json, force)


def _change(admin: AdminClient, change: dict[str, Any], next_step: str, as_json: bool, force: bool = False) -> None:
    if change.get("add") and not force and (report := admin.json(CLUSTER)).get("members"):
        try:
            published = Published.from_report(report)
        except KeyError as error:
            raise unsupported_listener(admin.url) from error
        for number in change.get("replace", []):  # get the same line if the leader has already replaced the member
            published.listeners.pop(number, None)
        with suppress(BadServers):  # leave it to the server to report a bad line
            change["add"] = adjust_server_lines(published, change["add"], change.get("remove", []))
    response = _request(admin, CHANGE_MEMBERS, change, CHANGE_TIMEOUT_S)
    try:
        servers = "\n".join(response["servers"])
    except (KeyError, TypeError) as error:
        raise click.ClickException(f"{admin.url} is not the admin listener of a cluster member") from error
    if as_json:
        print_json(response)
    else:
        print(f"{servers}\n\n{next_step} Keep the configuration files in step with this list.")


def _request(admin: AdminClient, endpoint: Endpoint[T], body: object, timeout_s: float) -> T:
    if (response := admin.json_if_found(endpoint, body, timeout_s)) is None:
        raise click.ClickException(f"{admin.url}/members answers 404: {NO_PAGE}")
    return response


def _has_leader(response: MemberList | ClusterStatus) -> bool:
    """Return whether a member list names a leader. Its `leader` field is 0 both for no leader and for member 0."""
    return bool(response["leader"]) or any(member["leads"] for member in response["members"])


def _lines(response: MemberList | ClusterStatus) -> Iterable[str]:
    """Yield the lines that `znoded members` prints. Raises ClickException if the response is not from a member."""
    try:
        leads = f"member {response['leader']} leads" if _has_leader(response) else "no leader is known"
        rows = _table(response["members"])
        first = f"member {response['member']} answers; {leads}, in term {response['term']}"
    except (KeyError, TypeError) as error:
        raise click.ClickException(f"the server is not a cluster member: its response has no {error}") from error
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    yield first
    yield ""
    for row in rows:
        yield "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()


def _table(listed: Sequence[MemberRow]) -> list[Sequence[str]]:
    """Return the table of members: the headings and one row each."""
    rows = list(map(_row, listed))
    more = placement_columns([each["zone"] for each in listed], [each["priority"] for each in listed])
    more["blocks"] = list(map(_blocks, listed))
    return [(*HEADINGS, *more), *((*row, *cells) for row, *cells in zip(rows, *more.values(), strict=True))]


def _blocks(member: MemberRow) -> str:
    faults = {"not serving": member.get("not_serving"), "unfit": member["unfit"]}
    texts = [member["blocks"], *(f"{kind}: {why}" for kind, why in faults.items() if why)]
    return printable("; ".join(filter(None, texts)))


def _row(member: MemberRow) -> Sequence[str]:
    """Return a member's table row. A star marks the leader."""
    lag = member["lag_entries"]
    return (
        f"{member['number']} *" if member["leads"] else str(member["number"]),
        member["role"],
        member["phase"],
        "yes" if member["connected"] else "no",
        "?" if lag is None else str(lag),
        member["peer"],
        member["client"] or ",".join(member.get("client_addresses", []) + member.get("secure_client_addresses", [])),
    )
