"""`znoded export`: writes a ZooKeeper data directory from a stopped member's data or from a running cluster."""

from __future__ import annotations

from http.client import HTTPException

import click

from znoded.admin.responses.migration import FREEZE, THAW, ExportSummary
from znoded.cli.connection.options import connection_options, given_flags
from znoded.cli.connection.zk_client import Connection
from znoded.cli.migrate.client import MigrationClient, report, waive_option
from znoded.cli.output import failing_on, json_option
from znoded.cli.signals import interrupted_by_sigterm
from znoded.member.offline_tree import read_stopped
from znoded.migrate.checks.named import Check, checks_named, judge, lines_of
from znoded.migrate.errors import MigrationError, RequestFailed
from znoded.migrate.files.convert import to_snapshot
from znoded.migrate.files.exporter import (
    check_target,
    check_writable,
    export_report,
    role_problems,
    why_not_exportable,
    write_export,
)
from znoded.tree.jumps import EPOCH_SHIFT
from znoded.zab_raft.errors import StorageError

_COPY = (
    "Copy version-2 into the dataDir of every ZooKeeper server before you start any of them. First rename the old "
    "version-2 in dataDir and dataLogDir; leave the rest, which may hold a member's data."
)
_STILL_FROZEN = "The cluster is frozen: repeat the command, or let the cluster go on with znoded export --live --abort"


@click.command()
@click.argument("out_dir", required=False)
@click.option(
    "--live", is_flag=True, help="Freeze and export a running cluster. It follows ZooKeeper once ZooKeeper starts."
)
@click.option(
    "--abort", is_flag=True, help="With --live: thaw the cluster. Only if the export has never served a client."
)
@json_option
@waive_option
@connection_options
@failing_on(RequestFailed)
def export(
    out_dir: str | None, live: bool, abort: bool, as_json: bool, waive: tuple[str, ...], connection: Connection
) -> None:
    """Write OUT_DIR, a dataDir that ZooKeeper 3.8 and 3.9 start from.

    Without --live, --data-dir is the directory of a stopped member. To export a cluster, stop the followers first and
    the leader last, and export the leader's directory.
    """
    if abort and not live:
        raise click.UsageError("--abort needs --live")
    if set(waive) - {Check.TENANT_ROLES.label} and not live:
        raise click.UsageError(f"--waive needs --live, except for {Check.TENANT_ROLES.label}")
    admin, data_dir = MigrationClient(lambda: connection.admin), given_flags().get("token_dir")
    if abort:
        response = admin.take_step(THAW, waive, as_json)
        done = f"the cluster orders writes again, at zxid {response['zxid']:#x}; delete the export and every copy of it"
        report(response, as_json, done)
    elif out_dir is None:
        raise click.UsageError("Missing argument 'OUT_DIR'.")
    elif live:
        _export_live(out_dir, admin, waive, as_json)
    elif data_dir is None:
        raise click.UsageError("Missing option '--data-dir', or '--live' for a running cluster.")
    else:
        _export_stopped(out_dir, data_dir, waive, as_json)


def _export_stopped(out_dir: str, data_dir: str, waive: tuple[str, ...], as_json: bool) -> None:
    try:
        check_target(out_dir)
        with interrupted_by_sigterm():
            tree = read_stopped(data_dir)
            if tree.migration is not None and not tree.migration.has_whole_tree:
                raise MigrationError("the member has not received a whole tree from ZooKeeper")
            if why := why_not_exportable(tree):
                raise MigrationError(why)
            if failed := judge(role_problems(tree), checks_named(waive)).failed:
                raise MigrationError(*lines_of(failed))
            # Start a new epoch: other members may have issued zxids that this member has not seen.
            zxid = (tree.zxid >> EPOCH_SHIFT) + 1 << EPOCH_SHIFT
            path = write_export(out_dir, zxid, to_snapshot(tree, zxid))
    except (MigrationError, StorageError, OSError) as error:
        raise click.ClickException(f"nothing was exported: {error}") from error
    lines = list(export_report(tree))
    summary = ExportSummary(zxid=tree.zxid, znodes=len(tree.nodes), sessions=len(tree.sessions), report=lines)
    _report_export(str(path), summary, as_json)


def _export_live(out_dir: str, admin: MigrationClient, waive: tuple[str, ...], as_json: bool) -> None:
    try:
        check_target(out_dir)
        check_writable(out_dir)
    except (MigrationError, OSError) as error:
        raise click.ClickException(f"nothing was exported: {error}") from error
    response = admin.take_step(FREEZE, waive, as_json)
    zxid = response["zxid"]
    try:
        with interrupted_by_sigterm(), admin.snapshot(zxid) as chunks:
            path = write_export(out_dir, zxid, chunks)
    except (MigrationError, OSError, HTTPException, KeyboardInterrupt) as error:
        raise click.ClickException(f"nothing was exported: {str(error) or 'interrupted'}. {_STILL_FROZEN}") from error
    if response["follows"]:
        advice = "Start ZooKeeper without client ports, and the cluster follows it."
    else:
        advice = "Without [migrate] zoo_cfg it does not follow ZooKeeper: stop it."
    _report_export(str(path), response, as_json, f"The cluster is frozen: writes wait. {advice}")


def _report_export(path: str, result: ExportSummary, as_json: bool, *advice: str) -> None:
    done = f"exported {result['znodes']} znodes and {result['sessions']} sessions at zxid {result['zxid']:#x} to {path}"
    report({"path": path, **result}, as_json, done, *result["report"], _COPY, *advice)
