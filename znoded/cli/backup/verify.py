"""`znoded backup --verify`: restores a backup into a temporary directory and loads its tree."""

from __future__ import annotations

import os
import tempfile
from typing import NamedTuple

import click

from znoded.backup.store import BackupError
from znoded.cli.backup.source import BackupSource, is_data_directory, open_archive
from znoded.cli.output import counted
from znoded.cli.signals import interrupted_by_sigterm
from znoded.feature_level import UpgradeNeeded
from znoded.member.offline_tree import read_stopped
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import StorageError
from znoded.zab_raft.replica.checkpoints.archive import ArchiveDamaged
from znoded.zab_raft.storage.directory import Origin
from znoded.zab_raft.storage.seed import new_seed


class Unpacked(NamedTuple):
    """Where a backup was found, when it was taken, and its tree."""

    place: str
    created: str
    tree: Tree


def read_backup(source: BackupSource, verb: str) -> Unpacked:
    """Raises ArchiveDamaged, BackupError, StorageError, UpgradeNeeded or OSError."""
    with interrupted_by_sigterm(), tempfile.TemporaryDirectory(prefix="znoded-verify-") as scratch:
        with open_archive(source, verb) as (place, archive), new_seed(scratch, Origin.RESTORE) as seed:
            archive.unpack(os.path.join(seed, "state"))
        return Unpacked(place, archive.header.created, read_stopped(scratch, is_fresh=True))


def verify_backup(source: BackupSource) -> None:
    """Print what is in the backup. Raises ClickException unless a member could start from it."""
    try:
        if is_data_directory(source.place):
            raise BackupError("it is a directory without scheduled backups; try a data directory with `znoded restore`")
        place, created, tree = read_backup(source, "verify")
    except ArchiveDamaged as error:
        raise click.ClickException(f"{source.place} {error}") from error
    except (BackupError, StorageError, UpgradeNeeded, OSError) as error:
        raise click.ClickException(f"cannot verify {source.place}: {error}") from error
    click.echo(
        f"{place} can be restored: {len(tree.nodes)} znodes and {counted(len(tree.sessions), 'session')} "
        f"at zxid {tree.zxid:#x}, taken {created}"
    )
