"""Finds the revocation lists of a configuration: each `crl`, and the file ca.crl beside each CA file."""

from __future__ import annotations

import os
import time
from collections.abc import Mapping

from znoded.access.tls import settings_of
from znoded.common.key_files import TlsFilesError
from znoded.config import Config
from znoded.config.tls_tables import TlsTable
from znoded.net.blocking import wait_at_start
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.deadlines import is_znoded_ca
from znoded.net.tls.revocation import LIST_FILE, RevocationList, read_lists
from znoded.net.tls.shared_lists import revocations_of


def start_revocations(config: Config, reactor: Reactor) -> None:
    """Load and enforce the revocation lists, unless this process already has. Raises TlsFilesError."""
    if not revocations_of(reactor).by_file():
        follow_lists(config, reactor, wait_at_start("the revocation lists", lambda: read_list_files(config)))


def follow_lists(config: Config, reactor: Reactor, files: Mapping[str, list[RevocationList]]) -> None:
    """Enforce the revocation lists in `files`, and reload each file when it changes."""
    downloads = any(table.crl_distribution_points for table in config.all_tls_tables)
    revocations_of(reactor).follow(files, downloads, time.monotonic)


def read_list_files(config: Config) -> dict[str, list[RevocationList]]:
    """Read the revocation lists, keyed by file path. A missing ca.crl has no lists. Raises TlsFilesError."""
    files = {path: read_lists(path) for path in {table.crl for table in config.all_tls_tables} if path}
    for table in config.all_tls_tables:
        if table.trusted and not files.get(path := os.path.join(os.path.dirname(table.trusted), LIST_FILE)):
            files[path] = _read_beside_ca(path, table)
    return files


def _read_beside_ca(path: str, table: TlsTable) -> list[RevocationList]:
    """Read the revocation lists in the ca.crl beside a CA file.

    An invalid file raises TlsFilesError if znoded made the CA. Otherwise it is ignored, as it may be another program's.
    """
    try:
        return read_lists(path) if os.path.exists(path) else []
    except TlsFilesError as error:
        if any(is_znoded_ca(ca.subject) for ca in settings_of(table).read_trusted()):
            raise TlsFilesError(f"{error}; copy it again from the directory of `znoded certs`") from error
        return []
