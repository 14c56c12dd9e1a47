"""The admin HTTP routes that make a backup: a copy on the member's own disk, or an archive to download."""

from __future__ import annotations

from functools import partial
from http import HTTPStatus

from znoded.admin.listener.download import Download
from znoded.admin.listener.route import Answer, Call
from znoded.member.backup.backups import Backups, NoQuorum, NoSpaceForBackup, NothingToBackUp
from znoded.net.http.errors import RouteError
from znoded.zab_raft.errors import BackupExists, StorageError
from znoded.zab_raft.replica.checkpoints.archive import ArchiveWriter

#: The maximum number of concurrent downloads. Each holds a read transaction on the checkpoint, or a spool file.
DOWNLOADS_LIMIT = 2
#: Exception type -> HTTP status and error code. Any other exception is a disk failure.
_REFUSALS: dict[type[Exception], tuple[int, str]] = {
    BackupExists: (HTTPStatus.CONFLICT, "conflict"),
    NothingToBackUp: (HTTPStatus.SERVICE_UNAVAILABLE, "unavailable"),
    NoQuorum: (HTTPStatus.SERVICE_UNAVAILABLE, "unavailable"),
    NoSpaceForBackup: (HTTPStatus.INSUFFICIENT_STORAGE, "no_room"),
}


class Backup:
    """The HTTP handlers for backup requests. They leave logging and counting failures to `Backups`."""

    def __init__(self, backups: Backups) -> None:
        self._backups = backups
        self._downloads = 0

    async def copy(self, call: Call) -> Answer:
        """Make a backup on the member's disk, and respond with its path. The caller cannot choose the location."""
        try:
            path = await self._backups.to_directory(is_limited=not call.is_operator, allows_stale=call.is_serializable)
        except (StorageError, OSError) as error:
            raise _failed(error, path=None) from None
        return {"path": path, "error": None}

    async def download(self, call: Call) -> Download:
        """Stream a backup archive to the caller. It contains all data, including the secret for session passwords."""
        if self._downloads >= DOWNLOADS_LIMIT:
            message = f"{DOWNLOADS_LIMIT} backups are being downloaded already; retry later or use another member"
            raise RouteError(HTTPStatus.TOO_MANY_REQUESTS, "busy", message)
        self._downloads += 1
        archive = None
        try:
            archive = await self._backups.to_archive(allows_stale=call.is_serializable)
        except (StorageError, OSError) as error:
            raise _failed(error) from None
        finally:
            self._downloads -= archive is None
        return Download(partial(self._next_piece, archive), archive.size_bytes, partial(self._close, archive))

    async def _next_piece(self, archive: ArchiveWriter) -> bytes:
        try:
            return await self._backups.next_piece(archive)
        except StorageError as error:
            raise _failed(error) from None

    def _close(self, archive: ArchiveWriter) -> None:
        self._downloads -= 1
        archive.close()


def _failed(error: Exception, **details: object) -> RouteError:
    status, code = _REFUSALS.get(type(error), (HTTPStatus.INTERNAL_SERVER_ERROR, "backup_failed"))
    return RouteError(status, code, str(error), **details)
