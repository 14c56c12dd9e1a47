"""Explains failed TLS handshakes, and decides when they are a refusal by the cluster and no outage."""

from __future__ import annotations

import re
from collections.abc import Collection, Hashable
from contextlib import suppress

NEEDS_TLS = "it requires TLS; pass a profile that has the certificates, such as app.toml from `znoded init`"
#: How long a port may take to show that it uses TLS.
PROBE_TIMEOUT_S = 1.0
#: The first byte of a TLS record with an alert, or with a part of the handshake.
TLS_RECORDS = (b"\x15", b"\x16")

#: Explanations, keyed by a substring of OpenSSL's name for the alert. The first match wins.
_ALERTS = {
    "CERTIFICATE_EXPIRED": "your client certificate has expired, or its CA has",
    "CERTIFICATE_REVOKED": "your client certificate was revoked",
    "CERTIFICATE_REQUIRED": "it requires a client certificate",
    "BAD_CERTIFICATE": "your client certificate is not valid yet by the server's clock, or is malformed",
    "UNKNOWN_CA": "your client certificate is not from a CA that it trusts",
    "DECRYPT_ERROR": "your client certificate is not from a CA that it trusts",
    # znoded's own certificate checks cause this alert, since pyOpenSSL cannot choose another.
    "ALERT_INTERNAL_ERROR": "your client certificate was revoked, or the server cannot check that; its log says which",
    "CERTIFICATE": "it refuses your client certificate",
}


def refused_certificate(message: str, option: str) -> str:
    """Return why the server rejected the client certificate, naming `option`; "" if `message` is another error."""
    causes = (f"{cause} ({option})" for alert, cause in _ALERTS.items() if alert in message)
    return "" if "CERTIFICATE_VERIFY_FAILED" in message else next(causes, "")


def lasting_cause(error: BaseException) -> str:
    """Return why a library's TLS handshake failed, if repeating it cannot help; else "".

    `error` comes from `ssl` or from pyOpenSSL, which spell OpenSSL's reasons differently.
    """
    text = re.sub(r" \(_ssl\.c:\d+\)", "", str(error))
    reason = text.upper().replace(" ", "_")
    if "CERTIFICATE_VERIFY_FAILED" in reason or "VERIFICATIONERROR" in reason:
        cause = "its certificate is not accepted" + ("" if "MISMATCH" in reason else " (tls_ca names its CA)")
    elif "WRONG_VERSION_NUMBER" in reason or "RECORD_LAYER_FAILURE" in reason:
        cause = "it does not use TLS"
    elif "_ALERT_" in reason:
        cause = refused_certificate(reason, "tls_cert") or "it refuses the TLS handshake"
    else:
        return ""
    return f"{cause}: {text}"


def client_hello() -> bytes:
    """Return the start of a TLS handshake. Only a port with TLS answers it with one of TLS_RECORDS."""
    import ssl  # most commands do not need it

    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, False, "localhost").do_handshake()
    return outgoing.read()


class Handshakes:
    """Collects the failed connections of one client since its last good one.

    A server with a bad certificate must not end a wait that the others would answer after their election. So the
    cluster refuses the client only when all servers have been tried, and most of them refuse it.
    """

    def __init__(self) -> None:
        #: Whether any connection has worked.
        self.has_connected = False
        self._causes: dict[Hashable, str] = {}

    def succeeded(self) -> None:
        self.has_connected, self._causes = True, {}

    def failed(self, server: Hashable, cause: str) -> None:
        """Note a failed connection. `cause` is "" if waiting may cure it."""
        self._causes = {**self._causes, server: cause}  # a copy, since other threads read it

    @property
    def cause(self) -> str:
        """Why one of the servers refuses the client; "" if none does."""
        return max(self._causes.values(), default="")

    def are_refused(self, servers: Collection[Hashable]) -> bool:
        causes = self._causes
        return all(each in causes for each in servers) and 2 * sum(bool(causes[each]) for each in servers) > len(
            servers
        )
