"""The process-wide revocation lists (CRLs), which apply on all ports, to both new and open connections.

This module rejects only certificates that a CRL lists. A missing or expired CRL matters only on a port whose own
settings require one, which `Trust` checks.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any, Protocol, cast
from weakref import WeakSet

from OpenSSL import SSL, crypto

from znoded.net.reactor.interface import Reactor
from znoded.net.reloaded import Reloaded
from znoded.net.tls.deadlines import ClientChains
from znoded.net.tls.revocation import DistributionPoints, RevocationList, read_lists


class OpenConnection(Protocol):
    def close_if_revoked(self) -> None:
        """Close the connection if the peer's certificate has been revoked."""

    def check_ca_soon(self, changed: Container[object]) -> None:
        """If this connection's CA file is among the `changed`, verify the peer again soon, and close if untrusted."""


class CaFile(Protocol):
    """A watched file of trusted CAs. It tells whether the CA that signed a connected peer has been taken out."""

    def poll(self) -> bool: ...

    def rejects(self, connection: SSL.Connection, is_between_servers: bool) -> bool: ...


def revocations_of(reactor: Reactor) -> Revocations:
    """Return the process-wide `Revocations`, creating it on first use."""
    if not hasattr(reactor, "revocations"):
        cast(Any, reactor).revocations = Revocations()
    return cast(Revocations, cast(Any, reactor).revocations)


class _ListFile:
    """A watched file of certificate revocation lists (CRLs), which need not exist yet.

    A CRL that disappears from the file stays in force until the file has a replacement from the same issuer.
    """

    def __init__(self, path: str, in_force: list[RevocationList], clock: Callable[[], float]) -> None:
        self._path = path
        self._in_force = in_force
        #: The CRLs currently in the file, which a restart would load.
        self.stored: list[RevocationList] = []
        self.current = Reloaded([path], self._read, clock, fallback=in_force).current

    def _read(self) -> list[RevocationList]:
        try:
            self.stored = read_lists(self._path) if self._in_force or os.path.exists(self._path) else []
        except ValueError:
            self.stored = []
            raise
        kept = [old for old in self._in_force if not any(new.supersedes(old) for new in self.stored)]
        self._in_force = self.stored + kept
        return self._in_force


class Revocations:
    """Tracks all CRLs and CA files of the process, and closes the open connections that they no longer allow."""

    def __init__(self) -> None:
        self.connections: set[OpenConnection] = set()
        self.ca_files: WeakSet[CaFile] = WeakSet()
        self.clients = ClientChains()
        self._files: dict[str, _ListFile] = {}
        self._points: DistributionPoints | None = None
        self._enforced: set[bytes] = set()

    def follow(self, files: Mapping[str, list[RevocationList]], downloads: bool, clock: Callable[[], float]) -> None:
        """Watch `files`, which maps paths to their current CRLs. With `downloads`, also fetch peers' CRLs by URL."""
        self._files = {path: _ListFile(path, lists, clock) for path, lists in files.items()}
        self._points = DistributionPoints() if downloads else None

    def by_file(self) -> dict[str, list[RevocationList]]:
        """Return the CRLs in force, by file path."""
        return {path: file.current() for path, file in self._files.items()}

    def downloaded(self) -> list[RevocationList]:
        return self._points.all_lists() if self._points else []

    def stored(self) -> list[RevocationList]:
        """Return the CRLs that the files contained when they were last read."""
        return [each for file in self._files.values() for each in file.stored]

    def unstored(self) -> list[RevocationList]:
        """Return the CRLs that are still enforced but have vanished from their files, so a restart would lose them."""
        return [old for old in self._in_files() if not any(new.supersedes(old) for new in self.stored())]

    def revoked_in(self, chain: Sequence[crypto.X509]) -> crypto.X509 | None:
        """Return a revoked certificate from a verified chain (leaf first), or None if there is none."""
        lists = self._in_files()
        if not lists and self._points is None:
            return None
        links = pairwise(reversed(chain))
        return next((presented for issuer, presented in links if self._is_revoked(presented, issuer, lists)), None)

    def close_revoked(self) -> None:
        """If a CRL or a CA file has changed, close the open connections that are no longer trusted."""
        lists = self._in_files() + self.downloaded()
        before, self._enforced = self._enforced, {each.signature for each in lists}
        if self._enforced - before:
            for connection in list(self.connections):
                connection.close_if_revoked()
        if changed := {file for file in self.ca_files if file.poll()}:
            for connection in list(self.connections):
                connection.check_ca_soon(changed)

    def _in_files(self) -> list[RevocationList]:
        return [each for file in self._files.values() for each in file.current()]

    def _is_revoked(self, presented: crypto.X509, issuer: crypto.X509, lists: Iterable[RevocationList]) -> bool:
        """Return whether `issuer` has revoked the certificate. An unparsable one is revoked if `issuer` has any CRL."""
        issued = []
        with suppress(Exception):  # OpenSSL accepts certificates on which `cryptography` raises various errors
            ca = issuer.to_cryptography()
            issued = [each for each in lists if each.is_signed_by(ca)]
            certificate = presented.to_cryptography()
            if self._points:
                issued += [each for each in self._points.lists_for(certificate) if each.is_signed_by(ca)]
            return any(each.revokes(certificate) for each in issued)
        return bool(issued)
