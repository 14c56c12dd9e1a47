"""Tracks the expiry dates that will lock clients out, including those of the certificates that clients present."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from functools import lru_cache
from typing import NamedTuple

from cryptography.x509 import Certificate, Name
from OpenSSL.crypto import X509

from znoded.net.tls.distinguished_name import quoted_subject

#: How long before an expiry the warning begins, as in the Prometheus alert.
NOTICE_S = 14 * 86_400
#: How long, and for how many clients, a handshake is remembered even if its connection has closed.
RECENT_S, MAX_RECENT = 300, 1024
#: Interns sets of CAs, because many clients have the same set.
_shared = lru_cache(64)(frozenset[Certificate])


class Deadline(NamedTuple):
    """The warning time and expiry time of a certificate or CRL, in Unix seconds. `what` describes it in messages."""

    warn_s: float
    end_s: float
    what: str


def is_znoded_ca(name: Name) -> bool:
    return name.rfc4514_string().startswith("CN=znoded ")


def deadline(what: str, issuer: Name, since: datetime, until: datetime) -> Deadline:
    """Return the warning and expiry times for a certificate or CRL that is valid from `since` to `until`.

    A short-lived one is presumably renewed automatically, so the warning covers at most the last quarter of its life.
    One issued by znoded's own CA always gets the full `NOTICE_S`, because an operator renews it with `znoded certs`.
    """
    notice_s = NOTICE_S if is_znoded_ca(issuer) else min(NOTICE_S, (until - since).total_seconds() / 4)
    return Deadline(until.timestamp() - notice_s, until.timestamp(), what)


class ClientChains:
    """Records, for each TLS client, the CAs in its certificate chain and when that chain first expires."""

    def __init__(self) -> None:
        self.open: dict[object, tuple[Deadline, frozenset[Certificate]]] = {}
        self._recent: dict[str, tuple[float, tuple[Deadline, frozenset[Certificate]]]] = {}

    def add(self, connection: object, host: str, verified: Sequence[X509], now_s: float) -> None:
        """Record the expiry and CAs of a client's verified chain. They count while it is connected, or `RECENT_S`."""
        with suppress(Exception):  # OpenSSL accepts certificates on which `cryptography` raises various errors
            own, *cas = (each.to_cryptography() for each in verified)
            first = min([own, *cas[:-1]], key=lambda each: each.not_valid_after_utc)
            client = f"client {quoted_subject(own)} from {host}"
            what = f"the certificate of {client}" if first is own else f"the CA {quoted_subject(first)} of {client}"
            end = deadline(what, first.issuer, first.not_valid_before_utc, first.not_valid_after_utc)
            if now_s < end.warn_s and end.end_s - first.not_valid_before_utc.timestamp() <= NOTICE_S:
                end = end._replace(warn_s=float("inf"))  # it is normal for a connection to outlive such a certificate
            entry = self.open[connection] = end, _shared(tuple(cas))
            self._recent.pop(client, None)
            self._recent[client] = now_s, entry
            if len(self._recent) > MAX_RECENT:
                del self._recent[next(iter(self._recent))]

    def in_use(self, now_s: float) -> set[tuple[Deadline, frozenset[Certificate]]]:
        """Return (expiry, CAs) for the certificate chain of each client that is connected or recently connected."""
        return {*self.open.values(), *(entry for at_s, entry in self._recent.values() if now_s - at_s < RECENT_S)}
