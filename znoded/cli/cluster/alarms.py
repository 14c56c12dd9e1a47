"""`znoded alarms`: lists and clears alarms about replicas whose trees differ, and compares one with a backup."""

from __future__ import annotations

from typing import Any, cast

import click

from znoded.admin.responses.cluster import ALARMS, CLEAR_ALARMS, AlarmRow
from znoded.cli.backup.source import BackupSource, is_data_directory, source_options
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.options import admin_options
from znoded.cli.output import json_option, print_json, print_line, print_table, time_text, warn
from znoded.common.platforms import require_posix
from znoded.common.units import counted
from znoded.tree.differences import State, differences
from znoded.tree.tables import take_everything


@click.group()
def alarms() -> None:
    """List and clear the alarms about members and proxies whose state diverged, and compare such a state."""


@alarms.command("list")
@json_option
@admin_options
def list_(admin: AdminClient, as_json: bool) -> int:
    """List the members and proxies whose state has diverged. Exits with 1 if there is an alarm."""
    response = admin.json(ALARMS)
    if as_json:
        print_json(response)
    elif response["alarms"]:
        _print_alarms(response["alarms"])
    else:
        print_line("no alarms")
    return int(bool(response["alarms"]))


@alarms.command()
@json_option
@admin_options
def clear(admin: AdminClient, as_json: bool) -> None:
    """Clear all alarms of the cluster. Needs the operator token or the superuser."""
    response = admin.json(CLEAR_ALARMS)
    if as_json:
        print_json(response)
        return
    print_line(f"cleared {counted(len(response['cleared']), 'alarm')}")
    if response["cleared"]:
        _print_alarms(response["cleared"])


def _print_alarms(listed: list[AlarmRow]) -> None:
    rows = ((each["subject"], each["log_index"], time_text(each["time_ms"])) for each in listed)
    print_table(("DIVERGED", "LOG INDEX", "FOUND"), rows)


@alarms.command()
@click.argument("first")
@click.argument("second")
@json_option
@source_options
def compare(first: str, second: str, as_json: bool, identity: str | None, s3_endpoint: str | None) -> int:
    """Show where two states of a cluster differ. Exits with 1 if they do.

    Each is a backup, or a data directory that is not in use, such as DATA/diverged/first. Znodes that were written
    between the two states are left out, and no data is shown. So it also exits with 1 for different clusters at
    different zxids.
    """
    require_posix("znoded alarms compare")
    one, secret = _read(BackupSource(first, identity, s3_endpoint))
    other, other_secret = _read(BackupSource(second, identity, s3_endpoint))
    same_cluster = secret == other_secret if secret and other_secret else None
    if same_cluster is False:
        warn(
            f"warning: {first} and {second} are of different clusters (a restore or a recovery makes a new one); "
            "znodes written after the lower zxid are left out, so more may differ"
        )
    lines = list(differences(one, other))
    if as_json:
        print_json({"zxids": [one.zxid, other.zxid], "same_cluster": same_cluster, "differences": lines})
    else:
        for line in lines:
            print_line(line)
        print_line(f"{counted(len(lines), 'difference')} between zxid {one.zxid:#x} and zxid {other.zxid:#x}")
    return int(bool(lines) or (same_cluster is False and one.zxid != other.zxid))


def _read(source: BackupSource) -> tuple[State, bytes]:
    """Read a backup or data directory, and return its state and the cluster's secret.

    The secret serves to identify the cluster, because backups of older versions lack the cluster id.
    """
    from znoded.cli.backup.restore import read_backup, reading_errors  # the storage cannot be imported on Windows
    from znoded.member.offline_tree import read_stopped

    with reading_errors(source.place, "read"):
        tree = read_stopped(source.place) if is_data_directory(source.place) else read_backup(source, "read").tree
    return State(tree.zxid, cast(Any, take_everything(tree))), tree.cell_secret  # the tables hold no deletions
