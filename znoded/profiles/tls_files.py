"""Builds a client's TLS context from the same file formats that the server accepts: PEM, PKCS12 and JKS.

PEM needs only the standard library. The stores need packages that `znoded-client` leaves out, and load slowly.
"""

from __future__ import annotations

import os
import secrets
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from znoded.common.input_files import MAX_STORE_BYTES, read_text
from znoded.common.key_files import PasswordError, TlsFilesError, is_binary_store


def client_context(ca: str | None, ca_password: str) -> ssl.SSLContext:
    """Create a TLS client context that trusts only `ca`, or the system's CAs if `ca` is None. Raises TlsFilesError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Java, a trusted certificate need not be a root
    if ca is None:
        context.load_default_certs()
    else:
        with _as_file(_trusted_in(ca, ca_password) if is_binary_store(ca) else _read(ca)) as path:
            try:
                context.load_verify_locations(path)
            except ssl.SSLError as error:
                raise TlsFilesError(f"{ca} is not a PEM file of certificates, a PKCS12 or a JKS store") from error
    return context


def load_identity(context: ssl.SSLContext, certificate: str, key: str | None, password: str) -> None:
    """Load the client's certificate and private key into the context. Raises TlsFilesError."""
    if is_binary_store(certificate):
        chain, private, password = _identity_in(certificate, password)
    else:
        chain = _read(certificate)
        private = _read(key) if key else chain
    try:
        with _as_file(chain) as chain_path, _as_file(private) as key_path:
            context.load_cert_chain(chain_path, key_path, password)
    except (ssl.SSLError, ValueError) as error:
        if b"-----BEGIN CERTIFICATE" not in chain:
            cause = f"{certificate} has no certificate as PEM, and is not a PKCS12 or JKS store"
        elif b"PRIVATE KEY-----" not in private:
            cause = f"{key or certificate} has no private key as PEM"
        elif getattr(error, "reason", "") in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH"):
            cause = f"the key in {key or certificate} does not belong to {certificate}"
        elif b"ENCRYPTED" in private:
            cause = f"the key in {key or certificate} is encrypted, and its password is missing or wrong"
            raise PasswordError(cause) from error
        else:
            cause = f"{certificate} or the key in {key or certificate} is cut short, damaged or too weak"
        raise TlsFilesError(cause) from error


def _read(path: str) -> bytes:
    try:
        text = read_text(path, strict=False, max_bytes=MAX_STORE_BYTES)
    except OSError as error:
        raise TlsFilesError(f"{path} cannot be read: {error.strerror}") from error
    return b"".join(line.strip() + b"\n" for line in text.encode(errors="surrogateescape").splitlines())


def _trusted_in(store: str, password: str) -> bytes:
    """Return the trusted certificates of a PKCS12 or JKS store as PEM."""
    with _needing_packages(store):
        from cryptography.hazmat.primitives.serialization import Encoding

        from znoded.common.key_stores import load_trusted

        return b"".join(each.public_bytes(Encoding.PEM) for each in load_trusted(store, password))


def _identity_in(store: str, password: str) -> tuple[bytes, bytes, str]:
    """Return the client's chain and encrypted key in a PKCS12 or JKS store as PEM, and that key's new password."""
    with _needing_packages(store):
        from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

        from znoded.common.key_stores import AS_CLIENT, choose_keys, load_keys

        entry = choose_keys(load_keys(store, password), AS_CLIENT, datetime.now(UTC))[0]
    password = secrets.token_hex(32)
    key = entry.private_key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(password.encode()))
    return b"".join(each.public_bytes(Encoding.PEM) for each in entry.chain), key, password


@contextmanager
def _needing_packages(store: str) -> Iterator[None]:
    try:
        yield
    except ModuleNotFoundError as error:
        advice = "use PEM files, or pip install cryptography pyasn1"
        raise TlsFilesError(f"{store} is a PKCS12 or JKS store: {advice}") from error


@contextmanager
def _as_file(content: bytes) -> Iterator[str]:
    """Yield the path of a temporary file with `content`, since `ssl` loads keys only from paths.

    With /dev/fd the file has no name, so nothing is left behind. Read it only once: macOS does not rewind it on open.
    """
    if os.path.isdir("/dev/fd"):
        with tempfile.TemporaryFile() as file:
            file.write(content)
            file.seek(0)
            yield f"/dev/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory(prefix="znoded-") as directory:
            path = Path(directory, "content.pem")
            path.write_bytes(content)
            yield str(path)
