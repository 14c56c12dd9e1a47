"""What a process knows to be revoked. It counts at all its ports, for new connections and for open ones.

A list refuses only what it names here. That it is missing or outdated counts only at a port whose own settings ask for
it, which `Trust` checks.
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
        """Check the other end's certificate again."""

    def check_ca_soon(self, changed: Container[object]) -> None:
        """Close if its CA file is one of these, and no longer has the CA of the other end."""


class CaFile(Protocol):
    """What connections use of `RemovedCas`."""

    def poll(self) -> bool: ...

    def shuts_out(self, connection: SSL.Connection, is_between_servers: bool) -> bool: ...


def revocations_of(reactor: Reactor) -> Revocations:
    """The one that all ports and cells of a process share."""
    if not hasattr(reactor, "revocations"):
        cast(Any, reactor).revocations = Revocations()
    return cast(Revocations, cast(Any, reactor).revocations)


class _ListFile:
    """A file that may appear at any time. A list stays in force until the file has its successor."""

    def __init__(self, path: str, in_force: list[RevocationList], clock: Callable[[], float]) -> None:
        self._path = path
        self._in_force = in_force
        #: What a restart would find.
        self.stored: list[RevocationList] = []
        self.current = Reloaded([path], self._read, clock, fallback=in_force).current

    def _read(self) -> list[RevocationList]:
        self.stored = []
        if self._in_force or os.path.exists(self._path):
            self.stored = read_lists(self._path)
        kept = [old for old in self._in_force if not any(new.succeeds(old) for new in self.stored)]
        self._in_force = self.stored + kept
        return self._in_force


class Revocations:
    """The lists and CA files of all TLS tables, and the connections that they apply to."""

    def __init__(self) -> None:
        self.connections: set[OpenConnection] = set()
        self.ca_files: WeakSet[CaFile] = WeakSet()
        self.clients = ClientChains()
        self._files: dict[str, _ListFile] = {}
        self._points: DistributionPoints | None = None
        self._enforced: set[bytes] = set()

    def follow(self, files: Mapping[str, list[RevocationList]], downloads: bool, clock: Callable[[], float]) -> None:
        """Use these files, each beginning with the given lists; with `downloads`, the URLs in certificates too."""
        self._files = {path: _ListFile(path, lists, clock) for path, lists in files.items()}
        self._points = DistributionPoints() if downloads else None

    def by_file(self) -> dict[str, list[RevocationList]]:
        """The lists in force."""
        return {path: file.current() for path, file in self._files.items()}

    def downloaded(self) -> list[RevocationList]:
        return self._points.all_lists() if self._points else []

    def stored(self) -> list[RevocationList]:
        """The lists that the files had when they were last read."""
        return [each for file in self._files.values() for each in file.stored]

    def unstored(self) -> list[RevocationList]:
        """The lists in force that a restart would not find, as when another CA's file has replaced theirs."""
        return [old for old in self._in_files() if not any(new.succeeds(old) for new in self.stored())]

    def revoked_in(self, chain: Sequence[crypto.X509]) -> crypto.X509 | None:
        """Find a revoked certificate in a verified chain, which begins with the other end's own."""
        lists = self._in_files()
        if not lists and self._points is None:
            return None
        links = pairwise(reversed(chain))
        return next((shown for issuer, shown in links if self._is_revoked(shown, issuer, lists)), None)

    def close_revoked(self) -> None:
        """Check the open connections if there is a new list or a new CA file."""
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

    def _is_revoked(self, shown: crypto.X509, issuer: crypto.X509, lists: Iterable[RevocationList]) -> bool:
        """A malformed certificate counts as revoked only if its CA has a list."""
        issued = []
        with suppress(Exception):  # OpenSSL takes certificates that `cryptography` refuses, with errors of many classes
            ca = issuer.to_cryptography()
            issued = [each for each in lists if each.is_of(ca)]
            certificate = shown.to_cryptography()
            if self._points:
                issued += [each for each in self._points.lists_for(certificate) if each.is_of(ca)]
            return any(each.revokes(certificate) for each in issued)
        return bool(issued)
