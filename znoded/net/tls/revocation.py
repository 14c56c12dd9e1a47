"""Checks certificates against revocation lists (CRLs), from a file or from the certificates' distribution points.

A certificate passes only if a current CRL of its issuer is available. Handshakes never wait for a download: a thread
fetches the CRL, and until it arrives the certificate is rejected and the peer has to reconnect.
"""

from __future__ import annotations

import http.client
import re
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Any
from urllib.parse import unquote, urlsplit

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding
from twisted.logger import Logger

from znoded.common.input_files import read_pem_or_der
from znoded.common.key_files import TlsFilesError
from znoded.net.blocking import BlockingCall
from znoded.net.rate_limited_log import printable
from znoded.net.tls.distinguished_name import quoted_subject

#: The CRL file that `znoded certs --revoke` writes. A server looks for it next to each CA file.
LIST_FILE = "ca.crl"
MAX_LIST_BYTES = 32 << 20
MAX_URLS = 64
#: How long a downloaded CRL is cached, the same as in Java.
REFRESH_S = 30.0
RETRY_S = 2.0
FETCH_TIMEOUT_S = 15.0
#: Java's allowance for a clock that differs from the CA's.
CLOCK_SKEW_S = 900

_PEM_LIST = re.compile(rb"-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----")
#: The OID of the subject key identifier, in DER.
_KEY_ID_OID = bytes.fromhex("0603551d0e")

log = Logger()


class RevocationList:
    """One CRL, parsed once."""

    def __init__(self, parsed: x509.CertificateRevocationList) -> None:
        self.parsed = parsed
        self.issuer = parsed.issuer
        self.signature = parsed.signature
        self.keys = frozenset(_key_ids(parsed))
        self.serials = frozenset(entry.serial_number for entry in parsed)
        extensions = {type(extension.value): extension.value for extension in parsed.extensions}
        self.number: int = extensions.get(x509.CRLNumber, x509.CRLNumber(0)).crl_number
        self.is_delta = x509.DeltaCRLIndicator in extensions
        self.scope: Any = extensions.get(x509.IssuingDistributionPoint)
        self._signed_by: dict[x509.Certificate, bool] = {}

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle the CRL as DER, so that it can be sent to a worker process."""
        return _from_der, (self.parsed.public_bytes(Encoding.DER),)

    def revokes(self, certificate: x509.Certificate) -> bool:
        """Return whether this CRL lists the certificate's serial number or key. The caller checks the issuer."""
        return certificate.serial_number in self.serials or bool(self.keys and key_id(certificate).value in self.keys)

    def supersedes(self, old: RevocationList) -> bool:
        """Return whether this CRL can replace `old`: it has the same issuer, and revokes every key that `old` does."""
        return self.issuer == old.issuer and self.keys >= old.keys

    def is_signed_by(self, issuer: x509.Certificate) -> bool:
        if issuer.subject != self.issuer:
            return False
        if issuer not in self._signed_by:
            try:
                key: Any = issuer.public_key()
                self._signed_by[issuer] = self.parsed.is_signature_valid(key)
            except (TypeError, UnsupportedAlgorithm):
                return False
        return self._signed_by[issuer]

    def covers(self, certificate: x509.Certificate) -> bool:
        """Return whether the certificate is in this CRL's scope. A CA may split its revocations over several CRLs."""
        scope = self.scope
        if self.is_delta or scope is None:
            return not self.is_delta
        constraints = _extension(certificate, x509.BasicConstraints)
        excluded = scope.only_contains_user_certs if constraints and constraints.ca else scope.only_contains_ca_certs
        if excluded or scope.only_some_reasons or scope.only_contains_attribute_certs:
            return False
        return not scope.full_name or any(name in scope.full_name for name in _points(certificate))

    @property
    def is_current(self) -> bool:
        """Whether the CRL has not passed its nextUpdate time, allowing for clock skew."""
        due = self.parsed.next_update_utc
        return due is None or (datetime.now(UTC) - due).total_seconds() <= CLOCK_SKEW_S


def key_id(certificate: x509.Certificate) -> x509.UnrecognizedExtension:
    """Return the CRL entry extension that revokes every certificate with the same key as `certificate`.

    A renewed certificate may keep its key, and the serial numbers of the earlier certificates with that key are
    unknown. Only znoded understands this extension; other programs ignore it.
    """
    identifier = x509.SubjectKeyIdentifier.from_public_key(certificate.public_key())
    return x509.UnrecognizedExtension(identifier.oid, identifier.public_bytes())


def _key_ids(parsed: x509.CertificateRevocationList) -> Iterator[bytes]:
    if _KEY_ID_OID in parsed.tbs_certlist_bytes:  # avoid a needless scan: a foreign CRL may have a million entries
        extensions = (extension for entry in parsed for extension in entry.extensions)
        yield from (each.value.public_bytes() for each in extensions if each.oid == x509.SubjectKeyIdentifier.oid)


def _from_der(der: bytes) -> RevocationList:
    return RevocationList(x509.load_der_x509_crl(der))


def read_lists(path: str) -> list[RevocationList]:
    """Load the CRLs in a PEM or DER file. Raises TlsFilesError."""
    try:
        return _parse(read_pem_or_der(path, MAX_LIST_BYTES))
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) else error
        raise TlsFilesError(f"{path} cannot be used for TLS: {why}") from error


def _parse(data: bytes) -> list[RevocationList]:
    try:
        parsed = [x509.load_pem_x509_crl(block) for block in _PEM_LIST.findall(data)] or [x509.load_der_x509_crl(data)]
        return [RevocationList(each) for each in parsed]
    except (ValueError, x509.InvalidVersion, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise ValueError("it holds no revocation list in PEM or DER") from error


@dataclass(slots=True)
class _Download:
    lists: list[RevocationList]
    due_s: float = 0.0
    is_running: bool = False
    error: str = ""


class DistributionPoints:
    """Fetches and caches the CRLs at the `http:` and `file:` URLs in certificates. Pass only verified certificates."""

    def __init__(self) -> None:
        self._downloads: dict[str, _Download] = {}

    def lists_for(self, certificate: x509.Certificate) -> list[RevocationList]:
        """Return the cached CRLs for a certificate, and start fetching those that are missing or stale."""
        urls = [name.value for name in _points(certificate) if isinstance(name, x509.UniformResourceIdentifier)]
        return [each for url in urls if url.startswith(("http://", "file:")) for each in self._lists_at(url)]

    def all_lists(self) -> list[RevocationList]:
        """Return the cached CRLs of all known URLs, and start fetching those that are missing or stale."""
        return [each for url in list(self._downloads) for each in self._lists_at(url)]

    def _lists_at(self, url: str) -> list[RevocationList]:
        download = self._downloads.pop(url, _Download([]))
        self._downloads[url] = download  # mark as most recently used
        if len(self._downloads) > MAX_URLS:
            del self._downloads[next(iter(self._downloads))]
        if not download.is_running and time.monotonic() >= download.due_s:
            download.is_running = True
            if url.startswith("file:"):
                with suppress(TimeoutError):
                    BlockingCall(printable(url), partial(_refresh, url, download)).latest()
            else:
                try:
                    threading.Thread(target=_refresh, args=(url, download), name="crl", daemon=True).start()
                except RuntimeError:  # no thread can be started now
                    download.due_s, download.is_running = time.monotonic() + RETRY_S, False
        return download.lists


def _refresh(url: str, download: _Download) -> None:
    try:
        download.lists, download.error = _fetch(url), ""
    except (OSError, ValueError, http.client.HTTPException) as error:
        if str(error) != download.error:
            log.error("cannot get the revocation list {url!r}: {error}", url=url, error=error)
        download.error = str(error)
    finally:
        download.due_s = time.monotonic() + (RETRY_S if download.error else REFRESH_S)
        download.is_running = False


def _fetch(url: str) -> list[RevocationList]:
    """Fetch and parse the CRLs at `url`. Redirects are not followed, because the CA vouches only for this URL."""
    parts = urlsplit(url)
    if parts.scheme == "file":
        return read_lists(unquote(parts.path))
    with closing(http.client.HTTPConnection(parts.netloc, timeout=FETCH_TIMEOUT_S)) as connection:
        connection.request("GET", parts._replace(scheme="", netloc="", fragment="").geturl() or "/")
        response = connection.getresponse()
        if response.status != http.HTTPStatus.OK:
            raise ValueError(f"the server answers {response.status}")
        return _parse(response.read(MAX_LIST_BYTES))


def why_refused(certificate: x509.Certificate, issuer: x509.Certificate, lists: Iterable[RevocationList]) -> str:
    """Return why a certificate fails the revocation check, as a phrase such as "is revoked"; empty if it passes."""
    issued = [each for each in lists if each.is_signed_by(issuer)]
    if any(each.revokes(certificate) for each in issued):
        return "is revoked"
    covering = [each for each in issued if each.covers(certificate)]
    if not covering:
        return "cannot be checked: there is no revocation list of its CA"
    return (
        "" if any(each.is_current for each in covering) else "cannot be checked: its CA's revocation list has expired"
    )


def is_ca(certificate: x509.Certificate) -> bool:
    """Return whether the certificate is marked as a CA or is self-issued."""
    constraints = _extension(certificate, x509.BasicConstraints)
    return bool(constraints and constraints.ca) or certificate.subject == certificate.issuer


def cas_without_list(trusted: Iterable[x509.Certificate], lists: Sequence[RevocationList]) -> Iterator[str]:
    """Yield the quoted subject of each trusted CA that has signed none of the CRLs."""
    for ca in trusted:
        with suppress(ValueError):  # a malformed name
            if is_ca(ca) and not any(each.is_signed_by(ca) for each in lists):
                yield quoted_subject(ca)


def _points(certificate: x509.Certificate) -> Iterator[x509.GeneralName]:
    for point in _extension(certificate, x509.CRLDistributionPoints) or ():
        yield from point.full_name or ()


def _extension(certificate: x509.Certificate, kind: type[x509.ExtensionType]) -> Any:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except (x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError):
        return None
