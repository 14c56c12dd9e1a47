"""Explains the TLS alerts with which a server rejects a client certificate."""

from __future__ import annotations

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
