"""Verifies a peer's certificate chain with OpenSSL, adding revocation checks and support for CAs with the same name."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import cached_property, lru_cache
from itertools import pairwise
from typing import Any

from cryptography.x509 import Certificate, load_pem_x509_certificate
from OpenSSL import SSL, crypto
from OpenSSL._util import lib

from znoded.common.asn1 import subject_of
from znoded.common.certificates import certificate_pem
from znoded.net.tls.distinguished_name import quoted_subject
from znoded.net.tls.revocation import DistributionPoints, RevocationList, why_refused
from znoded.net.tls.shared_lists import CaFile, Revocations

MALFORMED = "its certificate is malformed"
UNTRUSTED = "is not signed by a trusted CA"
#: OpenSSL's usual verification errors, by their numbers.
VERIFY_ERRORS = {9: "is not valid yet", 10: "has expired", 26: "is not made for this use (extended key usage)"}
VERIFY_ERRORS |= dict.fromkeys((2, 7, 18, 19, 20, 21), UNTRUSTED)
#: Errors that a namesake CA can cause (bad signature, unknown self-signed): OpenSSL tries only one CA of each name.
NAMESAKE_ERRORS = (7, 18)
#: OpenSSL's X509_V_FLAG_NO_CHECK_TIME, for which pyOpenSSL has no name.
NO_CHECK_TIME = 0x200000


class TlsConnection(SSL.Connection):
    """An OpenSSL connection that also stores the results of verifying the peer."""

    #: The certificates that OpenSSL has accepted, leaf first.
    passed: tuple[crypto.X509, ...] = ()
    #: Whether a certificate was accepted provisionally, because another CA with its issuer's name may have signed it.
    needs_namesake = False
    #: Why a certificate was refused.
    refusal = ""
    #: Whether the other end asked to renegotiate, which is always refused.
    tried_renegotiation = False
    #: The peer's verified chain, leaf first.
    chain: Sequence[crypto.X509] = ()
    #: The process-wide revocation lists.
    revocations: Revocations | None = None
    #: The CA file that the peer was verified against.
    ca_file: CaFile | None = None

    def why_untrusted(self, is_between_servers: bool) -> str:
        """Return an error message if the peer's CA was removed after the handshake, or else an empty string."""
        is_rejected = self.chain and self.ca_file and self.ca_file.rejects(self, is_between_servers)
        return _refusal(self.chain[0], "is signed by a CA that is no longer trusted") if is_rejected else ""

    def why_revoked(self) -> str:
        """Return an error message if any of the process's CRLs revokes the peer's chain, or else an empty string."""
        revoked = self.revocations.revoked_in(self.chain) if self.revocations else None
        return _refusal(revoked, "is revoked") if revoked else ""


class Trust:
    """Verifies certificates against the CAs and revocation lists of one TLS context.

    `store` holds the `trusted` CAs. `file_digest` is the CA file's SHA-256, or None if the file may be half-written.
    """

    def __init__(
        self,
        store: crypto.X509Store,
        trusted: Sequence[Certificate],
        lists: list[RevocationList],
        points: DistributionPoints | None,
        file_digest: bytes | None,
    ) -> None:
        self.file_digest = file_digest
        self._store = _with_partial_chains(store)
        subjects = {certificate: subject_of(certificate.tbs_certificate_bytes) for certificate in trusted}
        counts = Counter(subjects.values())
        self._namesake_cas = [certificate for certificate, name in subjects.items() if counts[name] > 1]
        self._namesakes = [_store_of(certificate) for certificate in self._namesake_cas]
        self._trusted = trusted
        self._lists = lists
        self._points = points

    def verify(self, connection: Any, presented: crypto.X509, error: int, depth: int, is_valid: int) -> bool:
        """Accept or reject a certificate. OpenSSL calls this for each error and each valid certificate, CA first."""
        try:
            connection.refusal = self._step(connection, presented, error, depth, bool(is_valid))
        except Exception:  # OpenSSL accepts certificates on which `cryptography` raises various errors
            connection.refusal = MALFORMED
        return not connection.refusal

    def accepts(self, leaf: crypto.X509, others: Sequence[crypto.X509]) -> bool:
        """Return whether `leaf`, with the intermediate CAs `others`, is trusted and passes the revocation check."""
        chain, _ = _verified_chain([self._store, *self._namesakes], leaf, others)
        try:
            return bool(chain) and not self._why_revoked(chain)
        except Exception:  # malformed, as in `verify`
            return False

    def has_ca_of(self, leaf: crypto.X509, others: Sequence[crypto.X509]) -> bool:
        """Return whether `leaf` chains to a trusted CA. Dates are ignored: expiry does not close open connections."""
        chain, _ = _verified_chain([self._store, *self._timeless_stores], leaf, others)
        return bool(chain)

    @cached_property
    def pems(self) -> tuple[str, ...]:
        """The certificates of the trusted CAs."""
        return tuple(certificate_pem(each).decode() for each in self._trusted)

    @cached_property
    def _timeless_stores(self) -> list[crypto.X509Store]:
        stores = [_store_of(*self._trusted), *map(_store_of, self._namesake_cas)]
        for store in stores:
            store.set_flags(NO_CHECK_TIME)
        return stores

    def _step(self, connection: TlsConnection, presented: crypto.X509, error: int, depth: int, is_valid: bool) -> str:
        if is_valid:
            connection.passed = (presented, *connection.passed)
        elif error in NAMESAKE_ERRORS and self._namesakes:
            connection.needs_namesake = True
        else:
            return _refusal(presented, _meaning(error))
        if depth > 0:
            return ""
        connection.chain = connection.passed
        if connection.needs_namesake:
            connection.chain, error = _verified_chain(self._namesakes, presented, connection.passed)
            if not connection.chain:
                return _refusal(presented, _meaning(error))
        return self._why_revoked(connection.chain) or connection.why_revoked()

    def _has_list_for(self, chain: Sequence[crypto.X509]) -> bool:
        """Return whether the configured CRLs apply to this certificate chain, so that it must pass a revocation check.

        A CRL applies if its issuer has the name of a CA in the chain, unless it belongs to a different trusted CA with
        the same name. If no CRL is signed by a trusted CA, the CRLs are misconfigured, and all chains must be checked.
        """
        if self._lists and not any(each.is_signed_by(ca) for each in self._lists for ca in self._trusted):
            return True
        cas = [each.to_cryptography() for each in chain[1:]] if self._lists else []
        named = ((ca, each) for ca in cas for each in self._lists if each.issuer == ca.subject)
        return any(each.is_signed_by(ca) or not any(map(each.is_signed_by, self._trusted)) for ca, each in named)

    def _why_revoked(self, chain: Sequence[crypto.X509]) -> str:
        if self._points is None and not self._has_list_for(chain):
            return ""
        for issuer, presented in pairwise(reversed(chain)):
            certificate = presented.to_cryptography()
            lists = self._lists + (self._points.lists_for(certificate) if self._points else [])
            if why := why_refused(certificate, issuer.to_cryptography(), lists):
                return _refusal(presented, why)
        return ""


def leads_to(connection: TlsConnection, pems: tuple[str, ...]) -> bool:
    """Return whether the verified certificate of a connection's peer also chains to one of the CAs `pems`."""
    trust, digests = _trust_in(pems)
    leaf, anchor = connection.chain[0], connection.chain[-1]
    return anchor.digest("sha256") in digests or trust.has_ca_of(leaf, connection.get_peer_cert_chain() or ())


@lru_cache(16)
def _trust_in(pems: tuple[str, ...]) -> tuple[Trust, set[bytes]]:
    cas = [load_pem_x509_certificate(each.encode()) for each in pems]
    digests = {crypto.X509.from_cryptography(each).digest("sha256") for each in cas}
    return Trust(_store_of(*cas), cas, [], None, None), digests


def _verified_chain(
    stores: Sequence[crypto.X509Store], leaf: crypto.X509, others: Sequence[crypto.X509]
) -> tuple[list[crypto.X509], int]:
    """Verify `leaf` against each store. Return (chain, 0) on the first success, or ([], most specific error code)."""
    errors = []
    for store in stores:
        try:
            return crypto.X509StoreContext(store, leaf, others).get_verified_chain(), 0
        except crypto.X509StoreContextError as error:
            errors.append(error.errors[0])
        finally:
            # A signature error stays in the thread's error queue. OpenSSL before 4.0 would then treat the next read
            # that lacks input, on any connection, as a fatal error.
            lib.ERR_clear_error()
    return [], min(errors, key=lambda error: _meaning(error) == UNTRUSTED)


def _meaning(error: int) -> str:
    return VERIFY_ERRORS.get(error, f"is not valid (OpenSSL verify error {error})")


def _store_of(*certificates: Certificate) -> crypto.X509Store:
    store = _with_partial_chains(crypto.X509Store())
    for certificate in certificates:
        store.add_cert(crypto.X509.from_cryptography(certificate))
    return store


def _with_partial_chains(store: crypto.X509Store) -> crypto.X509Store:
    """Make `store` trust an intermediate CA without its root, as Java does. cert-manager's ca.crt often is one."""
    store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN)
    return store


def _refusal(presented: crypto.X509, why: str) -> str:
    try:
        return f"the certificate of {quoted_subject(presented.to_cryptography())} {why}"
    except Exception:  # as in `Trust.verify`
        return MALFORMED
