"""Opens an archive for `restore` and `backup --verify`: in a file, a directory of backups or S3, encrypted or not."""

from __future__ import annotations

import io
import os
import sys
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Any, NamedTuple

import click

from znoded.cli.output import stacked
from znoded.cli.progress import byte_progress
from znoded.member.backup.extras import S3, extra_needed, open_store
from znoded.member.backup.store import BackupError, Source, Store, backups_among
from znoded.zab_raft.replica.checkpoints.archive import ArchiveDamaged, ArchiveReader

#: How many older backups are read in search of a good one.
MAX_OLDER_BACKUPS = 5
_AGE_MAGIC = b"age-encryption.org/"


class BackupSource(NamedTuple):
    """Where to read a backup: its path or URL, the age key file, and the URL of a non-Amazon S3 server."""

    place: str
    identity: str | None
    s3_endpoint: str | None


#: A decorator that adds the options --identity and --s3-endpoint.
source_options = stacked(
    click.option("--identity", "-i", metavar="KEY_FILE", help="The age key of an encrypted backup."),
    click.option("--s3-endpoint", metavar="URL", help="The S3-compatible server. [default: Amazon's]"),
)


def is_data_directory(place: str) -> bool:
    """Return whether `place` is taken for a member's data directory: any directory without scheduled backups is."""
    return os.path.isdir(place) and not backups_among(os.listdir(place))


@contextmanager
def open_archive(source: BackupSource, verb: str) -> Iterator[tuple[str, ArchiveReader]]:
    """Open a backup with a progress bar; yield (path or URL, reader). Raises BackupError, ArchiveDamaged or OSError.

    If a scheduled backup is damaged, the error names it and the last good backup in the same folder.
    """
    place, stream, size_bytes = _open(source)
    try:
        with _reader(stream, size_bytes, source.identity, verb) as archive:
            yield place, archive
    except ArchiveDamaged as error:
        which = "" if source.place in (place, "-") else f"has a newest backup, {place}, that "
        raise ArchiveDamaged(f"{which}{error}{_last_good(source, place)}") from error
    except BackupError as error:
        which = "" if source.place in (place, "-") else f"{place}: "
        raise BackupError(f"{which}{error}{_last_good(source, place)}") from error


def _last_good(source: BackupSource, place: str) -> str:
    """Return an error suffix that names the last intact backup before the damaged one at `place`, or "" if none."""
    folder, name = os.path.split(place)
    for damaged in backups_among([name]):
        with suppress(BackupError, OSError):
            store = open_store(folder or ".", source.s3_endpoint)
            older = [each for each in backups_among(store.names()) if each.cell == damaged.cell and each < damaged]
            for backup in reversed(older[-MAX_OLDER_BACKUPS:]):
                with (
                    suppress(ArchiveDamaged, BackupError, OSError),
                    _reader(*store.open(backup.name), source.identity, "check an older backup") as archive,
                ):
                    deque(archive.chunks(), maxlen=0)
                    return f"; the last good backup is {store.location_of(backup.name)}"
    return ""


@contextmanager
def _reader(stream: Source, size_bytes: int | None, identity: str | None, verb: str) -> Iterator[ArchiveReader]:
    with ExitStack() as held:
        held.enter_context(closing(stream))
        advance = held.enter_context(byte_progress(verb, size_bytes))
        file = io.BufferedReader(_CountingStream(stream, advance))
        read: Callable[[int], bytes] = file.read
        if file.peek().startswith(_AGE_MAGIC):
            if identity is None:
                raise BackupError("it is encrypted; name the age key file with --identity")
            with extra_needed("an encrypted backup"):
                from znoded.member.backup.age import decrypting
            read = held.enter_context(decrypting(read, identity))
        yield ArchiveReader(read)


def _open(source: BackupSource) -> tuple[str, Source, int | None]:
    place = source.place
    if place == "-":
        return "standard input", open(sys.stdin.fileno(), "rb", closefd=False), None
    if not place.startswith(S3) and not os.path.isdir(place):
        return place, open(place, "rb"), os.path.getsize(place) or None
    folder, _, name = place.rpartition("/")
    if place.startswith(S3) and folder != S3[:-1] and name.endswith((".backup", ".age")):
        store = open_store(folder, source.s3_endpoint)
    else:
        store = open_store(place, source.s3_endpoint)
        name = _newest(store)
    return store.location_of(name), *store.open(name)


def _newest(store: Store) -> str:
    newest = {backup.cell: backup for backup in backups_among(store.names())}
    if not newest:
        raise BackupError("there is no scheduled backup in it")
    if len(newest) > 1:
        places = ", ".join(sorted(store.location_of(backup.name) for backup in newest.values()))
        raise BackupError(f"it has backups of {len(newest)} clusters; name one. The newest of each: {places}")
    return newest.popitem()[1].name


class _CountingStream(io.RawIOBase):
    """A raw stream that reports the size of each read to `advance`."""

    def __init__(self, stream: Source, advance: Callable[[int], None]) -> None:
        self._stream, self._advance = stream, advance

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._stream.read(len(buffer))
        buffer[: len(data)] = data
        self._advance(len(data))
        return len(data)
