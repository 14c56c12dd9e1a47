"""`znoded import`: converts ZooKeeper's data into a data directory from which a cluster of any size can bootstrap."""

from __future__ import annotations

import click

from znoded.cli.backup.restore import warn_of_neighbours
from znoded.cli.progress import byte_progress
from znoded.cli.signals import interrupted_by_sigterm
from znoded.config import Config, ConfigError, load_toml, parse
from znoded.member.offline_tree import OfflineTree
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.findings import findings
from znoded.migrate.files.importer import Import, Source, is_within
from znoded.zab_raft.errors import StorageError
from znoded.zab_raft.membership.members import MAX_NUMBER
from znoded.zab_raft.replica.startup.unused import erase_if_unused, is_unused_at
from znoded.zab_raft.storage.seed import check_unused


@click.command("import")
@click.argument("zk_data_dir")
@click.option("--log-dir", metavar="D", help="ZooKeeper's dataLogDir, if it has one.")
@click.option("--data-dir", metavar="NEW", help="The data directory to make: new or empty.")
@click.option("--member", metavar="N", type=click.IntRange(0, MAX_NUMBER), help="Write N to NEW/myid, for a zoo.cfg.")
@click.option("--dry-run", is_flag=True, help="Read everything and report what would not work, but write nothing.")
@click.option("--config", metavar="FILE", help="The TOML file that the report checks against. [default: the defaults]")
@click.option("--snapshot-only", is_flag=True, help="Accept that no transaction log follows the snapshot.")
@click.option("--ignore-digest", is_flag=True, help="Import a tree that differs from the digest ZooKeeper logged.")
@click.option(
    "--accept-partial",
    is_flag=True,
    help="Import a snapshot whose logs are lost or end too early. Its last writes may be partial.",
)
def import_(
    zk_data_dir: str,
    log_dir: str | None,
    data_dir: str | None,
    member: int | None,
    dry_run: bool,
    config: str | None,
    snapshot_only: bool,
    ignore_digest: bool,
    accept_partial: bool,
) -> None:
    """Import the data of a stopped ZooKeeper 3.4 to 3.9: znodes, ACLs, quotas and sessions.

    ZK_DATA_DIR is its dataDir, which is only read. For an ensemble, either import each server's directory into the
    matching member, or import the last leader's directory into one member and leave the others empty.
    """
    if data_dir is None and not dry_run:
        raise click.UsageError("name the data directory to make with --data-dir, or use --dry-run")
    try:
        settings = load_toml(config) if config else parse({})
        if data_dir is not None:
            _check_target(data_dir, zk_data_dir, log_dir)
        with interrupted_by_sigterm():
            imported = Import(Source(zk_data_dir, log_dir, snapshot_only, ignore_digest, accept_partial), byte_progress)
            _report(imported, settings)
            if data_dir is not None and not dry_run:
                erase_if_unused(data_dir, OfflineTree())
                imported.write(data_dir, member)
    except (ConfigError, MigrationError, StorageError, OSError) as error:
        raise click.ClickException(f"nothing was imported: {error}") from error
    click.echo("dry run: nothing was written" if dry_run else f"imported into {data_dir}")


def _check_target(data_dir: str, *sources: str | None) -> None:
    for source in filter(None, sources):
        if is_within(data_dir, source):
            raise MigrationError(f"{data_dir} is inside ZooKeeper's directory {source}; name another --data-dir")
    warn_of_neighbours(data_dir)
    if not is_unused_at(data_dir, OfflineTree()):
        check_unused(data_dir)


def _report(imported: Import, settings: Config) -> None:
    for name, value in imported.summary():
        click.echo(f"{name + ':':<11}{value}")
    for note in imported.notes:
        click.echo(f"note: {note}")
    for finding in findings(imported.tree, settings):
        click.echo(f"warning: {finding.text}")
