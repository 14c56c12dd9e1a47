"""Names the certificate that made a TLS handshake fail, and the option that gives it."""

from __future__ import annotations

#: By a part of OpenSSL's name for the server's alert. The first that fits counts.
_ALERTS = {
    "CERTIFICATE_EXPIRED": "your client certificate has expired, or its CA has",
    "CERTIFICATE_REVOKED": "your client certificate was revoked",
    "CERTIFICATE_REQUIRED": "it requires a client certificate",
    "BAD_CERTIFICATE": "your client certificate is not valid yet by the server's clock, or is malformed",
    "UNKNOWN_CA": "your client certificate is not from a CA that it trusts",
    "DECRYPT_ERROR": "your client certificate is not from a CA that it trusts",
    # pyOpenSSL cannot choose the alert for a check of znoded's own.
    "ALERT_INTERNAL_ERROR": "your client certificate was revoked, or the server cannot check that; its log says which",
    "CERTIFICATE": "it refuses your client certificate",
}


def refused_certificate(message: str, option: str) -> str:
    """Why a server refused the certificate of `option`, from the message of an error; empty for any other error."""
    causes = (f"{cause} ({option})" for alert, cause in _ALERTS.items() if alert in message)
    return "" if "CERTIFICATE_VERIFY_FAILED" in message else next(causes, "")
