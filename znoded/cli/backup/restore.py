"""`znoded restore`, which turns a backup into a new cluster's data directory, and its trial run, `backup --verify`."""

from __future__ import annotations

import fcntl
import os
import shlex
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import NamedTuple

import click

from znoded.cli.backup.file_sets import file_sets, is_server_directory
from znoded.cli.backup.replacement import Replacement, check_owner, when_unlocked
from znoded.cli.backup.source import BackupSource, is_data_directory, open_archive, source_options
from znoded.cli.backup.usable_data import accept_loss_option, copy_usable, print_lines, tree_report
from znoded.cli.output import print_json, printable, warn
from znoded.cli.signals import interrupted_by_sigterm
from znoded.common.feature_level import UpgradeNeeded
from znoded.common.units import counted
from znoded.member.backup.store import BackupError
from znoded.member.offline_tree import OfflineTree, read_copy
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import DirectoryError, DirectoryLocked, StorageError
from znoded.zab_raft.membership.members import MAX_NUMBER
from znoded.zab_raft.replica.checkpoints.archive import ArchiveDamaged, Header
from znoded.zab_raft.replica.startup.neighbours import neighbours
from znoded.zab_raft.replica.startup.unused import erase_if_unused
from znoded.zab_raft.storage.directory import Origin
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.seed import new_seed, write_myid


class MayLackWrites(DirectoryError):
    """Only a part of a data directory is usable, and the user did not give `--accept-loss`."""

    def __init__(self, path: str, faults: list[str], report: list[str]) -> None:
        command = shlex.join(["znoded", "restore", path, "--data-dir", "NEW", "--accept-loss"])
        self.faults, self.report = "; ".join(faults), report
        super().__init__(f"{self.faults}; `{command}` copies what is left")


@click.command()
@click.argument("file")
@click.option("--data-dir", metavar="NEW", required=True, help="The data directory to make: new or empty.")
@click.option("--member", metavar="N", type=click.IntRange(0, MAX_NUMBER), help="Write N to NEW/myid, for a zoo.cfg.")
@click.option("--log-dir", metavar="DIR", help="If FILE is a data directory with a log.dir: the copy of that.")
@accept_loss_option
@click.option(
    "--replace", "replaces", is_flag=True, help="NEW may be a stopped server's; its files go to NEW/replaced."
)
@source_options
def restore(
    file: str,
    data_dir: str,
    member: int | None,
    log_dir: str | None,
    accept_loss: bool,
    replaces: bool,
    identity: str | None,
    s3_endpoint: str | None,
) -> None:
    """Make a data directory from a backup. Give every member a copy, or restore one member and start the others empty.

    FILE is an archive of `znoded backup` (- for standard input), a directory that POST /backup made, or a copy of a
    stopped member's data directory. For a directory or s3://BUCKET/PREFIX of scheduled backups, the newest one is used.
    """
    if os.path.realpath(file) == os.path.realpath(data_dir) and is_server_directory(file):
        raise click.ClickException(f"to go on with a directory's own data, run `znoded recover {shlex.quote(file)}`")
    try:
        with interrupted_by_sigterm(), _target(data_dir, member, replaces) as target:
            if is_data_directory(file):
                report = seed_from_directory(file, target, member, "restore", log_dir, accept_loss)
                restored = file
            else:
                report, restored = [], _from_archive(BackupSource(file, identity, s3_endpoint), target, member)
    except MayLackWrites as error:
        options = {"--data-dir": data_dir, "--member": member, "--log-dir": log_dir}
        arguments = [str(word) for option in options.items() if option[1] is not None for word in option]
        command = shlex.join(["znoded", "restore", file, *arguments, *["--replace"] * replaces, "--accept-loss"])
        print_lines(error.report)
        raise click.ClickException(
            printable(f"cannot restore all of {file}: {error.faults}. To go on with what is left, run `{command}`")
        ) from error
    except ArchiveDamaged as error:
        raise click.ClickException(f"{file} {error}; nothing was restored") from error
    except (BackupError, StorageError) as error:
        raise click.ClickException(f"cannot restore {file}: {error}") from error
    except OSError as error:
        raise click.ClickException(f"cannot restore {file} into {data_dir}: {error}") from error
    print_lines(report)
    click.echo(f"restored {restored} into {data_dir}")
    click.echo("Start a standalone server on it, or all members of a cluster; the other data directories must be empty")
    click.echo("or restored too.")


@contextmanager
def _target(data_dir: str, member: int | None, replaces: bool) -> Iterator[str]:
    """Yield the directory to restore into. With `replaces`, it replaces a server's files if the block succeeds."""
    warn_of_neighbours(data_dir)
    erase_if_unused(data_dir, OfflineTree())
    if not is_server_directory(data_dir):
        yield data_dir
        return
    if not replaces:
        raise DirectoryError(
            f"{data_dir} is not empty: it has a server's files; name a new or empty one, or add --replace"
        )
    check_owner(data_dir)
    with closing(Replacement(data_dir, None)) as replacement:
        if replacement.is_interrupted:
            replacement.install()
        replacement.begin()
        yield replacement.draft
        read_copy(replacement.draft, stores_log=True)
        if member is not None:
            write_myid(data_dir, member, Files())
        for place in replacement.install():
            click.echo(f"The old files are kept in {place}.")


def warn_of_neighbours(data_dir: str) -> None:
    """Warn if the parent or a child of `data_dir` is a data directory too: the server may use that one instead."""
    for path in neighbours(data_dir):
        warn(f"warning: {path} is a data directory too; a server whose data_dir is that will not use {data_dir}")


def _from_archive(source: BackupSource, data_dir: str, member: int | None) -> str:
    with open_archive(source, "restore") as (place, archive), new_seed(data_dir, Origin.RESTORE, member) as seed:
        archive.unpack(os.path.join(seed, "state"))
    return f"zxid {archive.header.zxid:#x} of {archive.header.created} from {place}"


def seed_from_directory(
    path: str, data_dir: str, member: int | None, verb: str, log_dir: str | None = None, accepts_loss: bool = False
) -> list[str]:
    """Restore the data directory `path` into `data_dir`, and return lines that report any data loss.

    The source is never written, so it may be a read-only file system snapshot.
    """
    with ExitStack() as held:
        for folder in (path, *([os.path.join(log_dir, "znoded")] if log_dir else [])):
            when_unlocked(partial(_keep_members_out, folder, held))
        seed = held.enter_context(new_seed(data_dir, Origin.RESTORE, member))
        data = copy_usable(path, file_sets(path, log_dir), seed, verb)
        report = [*data.report(), *tree_report(read_copy(seed).tree)] if data.faults or data.source.is_set_aside else []
        if data.faults and not accepts_loss:
            raise MayLackWrites(path, data.faults, report)
        return report


def _keep_members_out(path: str, held: ExitStack) -> None:
    """Keep servers from starting on the data directory `path` until `held` closes, so that it can be copied safely."""
    try:
        lock = os.open(os.path.join(path, "lock"), os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return
    held.callback(os.close, lock)
    try:
        fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        raise DirectoryLocked("a member is running on it; stop the member, or use `znoded backup`") from None


# ---- a trial restore into a temporary directory


class Unpacked(NamedTuple):
    """A backup loaded into memory: its location, its header and its tree."""

    place: str
    header: Header
    tree: Tree


@contextmanager
def reading_errors(place: str, verb: str, ending: str = "") -> Iterator[None]:
    """Convert errors from reading the backup or data directory `place` into one line: `cannot VERB PLACE: ...`."""
    try:
        yield
    except ArchiveDamaged as error:
        raise click.ClickException(printable(f"{place} {error}{ending}")) from error
    except (BackupError, StorageError, UpgradeNeeded, OSError) as error:
        raise click.ClickException(printable(f"cannot {verb} {place}: {error}{ending}")) from error


def read_backup(source: BackupSource, verb: str) -> Unpacked:
    """Verify a backup and load its tree. Raises ArchiveDamaged, BackupError, StorageError, UpgradeNeeded or OSError."""
    with interrupted_by_sigterm(), tempfile.TemporaryDirectory(prefix="znoded-verify-") as scratch:
        with open_archive(source, verb) as (place, archive), new_seed(scratch, Origin.RESTORE) as seed:
            archive.unpack(os.path.join(seed, "state"))
        return Unpacked(place, archive.header, read_copy(scratch).tree)


def verify_backup(source: BackupSource, as_json: bool) -> None:
    """Test-restore a backup and print a summary. Raises ClickException unless a member could start from it."""
    with reading_errors(source.place, "verify"):
        if is_data_directory(source.place):
            raise BackupError("it is a directory without scheduled backups; try a data directory with `znoded restore`")
        place, header, tree = read_backup(source, "verify")
    if as_json:
        print_json({"path": place, **header._asdict(), "znodes": len(tree.nodes), "sessions": len(tree.sessions)})
        return
    click.echo(
        f"{place} can be restored: {len(tree.nodes)} znodes and {counted(len(tree.sessions), 'session')} "
        f"at zxid {tree.zxid:#x}, taken {header.created}"
    )
