"""`znoded transfer-leader`: moves the leadership of a cluster."""

from __future__ import annotations

import click

from znoded.admin.responses.cluster import TRANSFER_LEADER
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.options import admin_options
from znoded.cli.output import json_option, print_json, print_line

#: The timeout of a transfer request. It is longer than a member's own wait for a read and then for the new leader.
TRANSFER_TIMEOUT_S = 20.0


@click.command()
@click.argument("member", type=click.IntRange(0, 255), required=False)
@json_option
@admin_options
def transfer_leader(admin: AdminClient, member: int | None, as_json: bool) -> None:
    """Make MEMBER the leader; by default the most current other voter. Needs the operator token or the superuser."""
    endpoint = TRANSFER_LEADER if member is None else TRANSFER_LEADER.with_query(f"to={member}")
    response = admin.json(endpoint, timeout_s=TRANSFER_TIMEOUT_S)
    if as_json:
        print_json(response)
    else:
        print_line(f"member {response['leader']} leads in term {response['term']}")
