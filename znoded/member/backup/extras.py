"""Lazily imports the modules that need the optional dependencies of `znoded[backup]`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from znoded.member.backup.store import BackupError, DirectoryStore, Store

S3 = "s3://"


@contextmanager
def extra_needed(purpose: str) -> Iterator[None]:
    """Turn a failed import in the block into a BackupError that says what to install."""
    try:
        yield
    except ModuleNotFoundError as error:
        raise BackupError(f"{purpose} needs {error.name}: install znoded with its extra, znoded[backup]") from error


def open_store(destination: str, s3_endpoint: str | None = None, s3_region: str | None = None) -> Store:
    """Return the backup store for a directory path or an s3:// URL. Raises BackupError."""
    if not destination.startswith(S3):
        return DirectoryStore(destination)
    with extra_needed("S3"):
        from znoded.member.backup.s3 import S3Store
    return S3Store(destination, s3_endpoint, s3_region)
