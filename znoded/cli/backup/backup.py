"""`znoded backup`: downloads an archive from a running member, and verifies it during the download."""

from __future__ import annotations

import http.client
import io
import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

import click

from znoded.cli.backup.source import BackupSource, source_options
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.admin_errors import unsupported_listener
from znoded.cli.connection.options import admin_options
from znoded.cli.output import json_option
from znoded.cli.progress import byte_progress
from znoded.cli.signals import interrupted_by_sigterm
from znoded.common.atomic_file import atomic_file
from znoded.common.platforms import require_posix
from znoded.member.backup.extras import S3
from znoded.zab_raft.replica.checkpoints.archive import ArchiveDamaged, ArchiveReader, Header

#: The read timeout is long because the member stores and verifies its whole checkpoint before it sends the first byte.
READ_TIMEOUT_S = 600.0


@click.command()
@click.argument("file")
@click.option("--verify", is_flag=True, help="Take no backup: prove that FILE can be restored.")
@click.option("--allow-stale", is_flag=True, help="Without a quorum, save what the member has. It may lack writes.")
@json_option
@source_options
@admin_options
def backup(
    file: str,
    verify: bool,
    allow_stale: bool,
    as_json: bool,
    identity: str | None,
    s3_endpoint: str | None,
    admin: AdminClient,
) -> None:
    """Save a verified backup of a running cluster to FILE (- for standard output).

    Needs the superuser (--auth) or the operator token (--data-dir). FILE is replaced only by a complete archive, and
    only if it is empty or an earlier backup of the same cluster. Without a quorum the command fails. If FILE is
    standard output, a pipe or a device, the report goes to standard error.

    With --verify, it checks the existing backup FILE instead, and asks no server. FILE may then be any archive location
    that `znoded restore` accepts.
    """
    if verify:
        require_posix("znoded backup --verify")
        from znoded.cli.backup.restore import verify_backup

        verify_backup(BackupSource(file, identity, s3_endpoint), as_json)
        return
    if identity or s3_endpoint or file.startswith(S3):
        raise click.UsageError("S3 and age keys are for --verify; the server writes such backups itself, see [backup]")
    try:
        with interrupted_by_sigterm(), _output(file) as output:
            header, size_bytes = _download(admin, output, file, allow_stale)
    except ArchiveDamaged as error:
        raise click.ClickException(f"the answer of {admin.url} {error}; see the member's log and retry") from error
    except OSError as error:
        raise click.ClickException(f"cannot write {file}: {error.strerror or error}") from error
    if not header.current and (_is_plain_file(file) or not as_json):  # never on the stream that has the JSON
        click.echo("warning: the member reached no quorum, so the backup may lack the latest writes", err=True)
    report = {"path": file, **header._asdict(), "size_bytes": size_bytes}
    text = f"saved zxid {header.zxid:#x} to {file} ({size_bytes} bytes, verified)"
    click.echo(json.dumps(report, indent=2) if as_json else text, err=not _is_plain_file(file))


def _download(admin: AdminClient, output: BinaryIO, file: str, allow_stale: bool) -> tuple[Header, int]:
    """Write a verified archive to `output`. Nothing is written before its header has been accepted."""
    size_bytes, head = 0, io.BytesIO()
    sink: BinaryIO = head
    route = "/backup?consistency=serializable" if allow_stale else "/backup"
    with (
        admin.open("GET", route, timeout_s=READ_TIMEOUT_S) as response,
        byte_progress("backup", response.length) as advance,
    ):

        def read(count: int) -> bytes:
            nonlocal size_bytes
            try:
                data = response.read(count)
            except (OSError, http.client.HTTPException) as error:
                raise click.ClickException(f"the download from {admin.url} broke off: {error}; retry") from error
            sink.write(data)
            size_bytes += len(data)
            advance(len(data))
            return data

        archive = ArchiveReader(read)
        if not archive.header.current and not allow_stale:
            raise unsupported_listener(admin.url)
        _check_replaceable(file, archive.header, admin.url)
        sink = output
        sink.write(head.getvalue())
        for _ in archive.chunks():
            pass
    _check_replaceable(file, archive.header, admin.url)  # another job may have written it during the download
    return archive.header, size_bytes


def _check_replaceable(file: str, new: Header, url: str) -> None:
    """Raise ClickException unless `file` is missing, empty, or a backup of the same cluster that is not newer.

    The zxids of different clusters say nothing about their data: even an empty server's zxid grows with each session.
    """
    if not _is_plain_file(file):
        return
    try:
        with open(file, "rb") as existing:
            why = _why_kept(ArchiveReader(existing.read).header, new, url) if existing.peek(1) else ""
    except FileNotFoundError:
        return
    except ArchiveDamaged:
        why = "may be another cluster's backup: it is encrypted, compressed, damaged or of another format"
    except OSError as error:
        why = f"cannot be read ({error.strerror}), and may be another cluster's backup"
    if why:
        raise click.ClickException(f"{file} {why}. Nothing was saved; name another file, or move that one away")


def _why_kept(old: Header, new: Header, url: str) -> str:
    """Return why the backup `old` must not be replaced by `new`, as a clause about its file; "" if it may be."""
    if not old.cluster_id:
        return "is a backup from before release 0.6, which does not name its cluster"
    if old.cluster_id != new.cluster_id:
        return (
            f"is a backup of cluster {old.cluster_id}, and {url} is of cluster {new.cluster_id}: that is another "
            "cluster, or it has lost its data, or it was restored or recovered"
        )
    if old.zxid > new.zxid:
        reason = "may have lost writes" if new.current else "no quorum"
        return f"is a backup of zxid {old.zxid:#x}, and {url} has only {new.zxid:#x} and {reason}"
    return ""


def _is_plain_file(path: str) -> bool:
    """Return whether `path` is, or will be, a regular file, rather than a pipe, a device or standard output."""
    return path not in ("-", "/dev/stdout") and (os.path.isfile(path) or not os.path.exists(path))


@contextmanager
def _output(path: str) -> Iterator[BinaryIO]:
    """Open the backup's destination. A regular file is replaced durably, only on success, with owner-only access."""
    if path in ("-", "/dev/stdout"):
        if sys.stdout.isatty():
            raise click.ClickException("standard output is a terminal; redirect it or name a file")
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
    elif not _is_plain_file(path):
        with open(path, "wb") as device:
            yield device
    else:
        with atomic_file(os.path.realpath(path)) as file:
            yield file
