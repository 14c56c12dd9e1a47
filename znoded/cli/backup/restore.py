"""`znoded restore`: makes a seed for a new cluster of any size out of a backup. `znoded backup --verify` tries that."""

from __future__ import annotations

import fcntl
import os
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import NamedTuple

import click

from znoded.backup.store import BackupError
from znoded.cli.backup.source import BackupSource, is_data_directory, open_archive, source_options
from znoded.cli.output import print_json, printable, warn
from znoded.cli.progress import byte_progress
from znoded.cli.signals import interrupted_by_sigterm
from znoded.feature_level import UpgradeNeeded
from znoded.member.offline_tree import OfflineTree, read_stopped
from znoded.tree.tree import Tree
from znoded.units import counted
from znoded.zab_raft.errors import CheckpointDamaged, DirectoryError, LogDamaged, StorageError
from znoded.zab_raft.membership.members import MAX_NUMBER
from znoded.zab_raft.replica.checkpoints.archive import ArchiveDamaged, Header
from znoded.zab_raft.replica.startup.neighbours import neighbours
from znoded.zab_raft.replica.startup.unused import erase_if_unused
from znoded.zab_raft.storage.checkpoint import DATA_FILE, INCREMENT_FILE, Checkpoint
from znoded.zab_raft.storage.crash_probe import probe
from znoded.zab_raft.storage.directory import Origin, read_meta
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log_location import copied_log_root
from znoded.zab_raft.storage.recovery import Recovery
from znoded.zab_raft.storage.seed import new_seed
from znoded.zab_raft.storage.segment import sequence_of
from znoded.zab_raft.storage.sync_note import NOTE_FILE

USE_ANOTHER = "use another backup"


@click.command()
@click.argument("file")
@click.option("--data-dir", metavar="NEW", required=True, help="The data directory to make: new or empty.")
@click.option("--member", metavar="N", type=click.IntRange(0, MAX_NUMBER), help="Write N to NEW/myid, for a zoo.cfg.")
@click.option("--log-dir", metavar="DIR", help="If FILE is a data directory with a log.dir: the copy of that.")
@source_options
def restore(
    file: str, data_dir: str, member: int | None, log_dir: str | None, identity: str | None, s3_endpoint: str | None
) -> None:
    """Make a data directory from a backup. Start all members with it, or with it at one and empty ones at the others.

    FILE is an archive of `znoded backup` (- for standard input), a directory that POST /backup made, or a copy of a
    stopped member's data directory. A directory or s3://BUCKET/PREFIX of scheduled backups stands for the newest.
    """
    try:
        with interrupted_by_sigterm():
            warn_of_neighbours(data_dir)
            erase_if_unused(data_dir, OfflineTree())
            if is_data_directory(file):
                seed_from_directory(file, data_dir, member, "restore", log_dir)
                restored = file
            else:
                restored = _from_archive(BackupSource(file, identity, s3_endpoint), data_dir, member)
    except ArchiveDamaged as error:
        raise click.ClickException(f"{file} {error}; nothing was restored") from error
    except (BackupError, StorageError) as error:
        raise click.ClickException(f"cannot restore {file}: {error}") from error
    except OSError as error:
        raise click.ClickException(f"cannot restore {file} into {data_dir}: {error}") from error
    click.echo(f"restored {restored} into {data_dir}")
    click.echo("Start a standalone server on it, or all members of a cluster; the other data directories must be empty")
    click.echo("or restored too.")


def warn_of_neighbours(data_dir: str) -> None:
    """Name the data directories one level away, which the server's file may name instead of the new one."""
    for path in neighbours(data_dir):
        warn(f"warning: {path} is a data directory too; a server whose data_dir is that will not use {data_dir}")


def _from_archive(source: BackupSource, data_dir: str, member: int | None) -> str:
    with open_archive(source, "restore") as (place, archive), new_seed(data_dir, Origin.RESTORE, member) as seed:
        archive.unpack(os.path.join(seed, "state"))
    return f"zxid {archive.header.zxid:#x} of {archive.header.created} from {place}"


def seed_from_directory(path: str, data_dir: str, member: int | None, verb: str, log_dir: str | None = None) -> None:
    """The source is only read: it may be a read-only snapshot of a file system."""
    has_log = read_meta(path).initialised
    log_root = copied_log_root(path, log_dir)
    with ExitStack() as held:
        _keep_members_out(path, held)
        _keep_members_out(log_root, held)
        sources = _stored_files(path, log_root)
        total_bytes = sum(map(os.path.getsize, sources.values()))
        advance = held.enter_context(byte_progress(verb, total_bytes))
        seed, files = held.enter_context(new_seed(data_dir, Origin.RESTORE, member)), Files()
        for name, source in sources.items():
            files.copy(source, os.path.join(seed, name), advance)
        files.sync_directory(os.path.join(seed, "log"))
        try:
            _verify(seed, has_log)
        except (CheckpointDamaged, LogDamaged) as error:  # the copy is about to be deleted, so name the original
            root = log_root if isinstance(error, LogDamaged) else path
            raise type(error)(str(error).replace(os.path.join(seed, ""), os.path.join(root, ""))) from error


def _verify(seed: str, has_log: bool) -> None:
    probe(os.path.join(seed, "state"))
    with closing(Checkpoint(os.path.join(seed, "state"))) as store:
        store.source().close()  # which verifies it
        log = Recovery(os.path.join(seed, "log"), store.index, store.term)
    if has_log and log.empty:
        raise DirectoryError(f"its log is missing; {USE_ANOTHER}")
    log.read()
    if not log.last_index:
        raise DirectoryError(f"it holds no data; {USE_ANOTHER}")


def _keep_members_out(path: str, held: ExitStack) -> None:
    """The files of a running member are not of one moment."""
    try:
        lock = os.open(os.path.join(path, "lock"), os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return
    held.callback(os.close, lock)
    try:
        fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        raise DirectoryError("a member is running on it; stop the member, or use `znoded backup`") from None


def _stored_files(path: str, log_root: str) -> dict[str, str]:
    """The checkpoint and the log's segments and sync note: the path of each, by its name in a data directory."""
    names = [os.path.join("state", DATA_FILE)]
    if os.path.exists(os.path.join(path, "state", INCREMENT_FILE)):
        names.append(os.path.join("state", INCREMENT_FILE))
    with suppress(FileNotFoundError):
        found = os.listdir(os.path.join(log_root, "log"))
        names += [os.path.join("log", name) for name in found if sequence_of(name) is not None or name == NOTE_FILE]
    return {name: os.path.join(log_root if name.startswith("log") else path, name) for name in names}


# ---- a trial restore into a temporary directory


class Unpacked(NamedTuple):
    """Where a backup was found, its header, and its tree."""

    place: str
    header: Header
    tree: Tree


@contextmanager
def reading_errors(place: str, verb: str, ending: str = "") -> Iterator[None]:
    """Turns the errors of reading a backup or a data directory into one line, a ClickException."""
    try:
        yield
    except ArchiveDamaged as error:
        raise click.ClickException(printable(f"{place} {error}{ending}")) from error
    except (BackupError, StorageError, UpgradeNeeded, OSError) as error:
        raise click.ClickException(printable(f"cannot {verb} {place}: {error}{ending}")) from error


def read_backup(source: BackupSource, verb: str) -> Unpacked:
    """Raises ArchiveDamaged, BackupError, StorageError, UpgradeNeeded or OSError."""
    with interrupted_by_sigterm(), tempfile.TemporaryDirectory(prefix="znoded-verify-") as scratch:
        with open_archive(source, verb) as (place, archive), new_seed(scratch, Origin.RESTORE) as seed:
            archive.unpack(os.path.join(seed, "state"))
        return Unpacked(place, archive.header, read_stopped(scratch, is_fresh=True))


def verify_backup(source: BackupSource, as_json: bool) -> None:
    """Print what is in the backup. Raises ClickException unless a member could start from it."""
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
