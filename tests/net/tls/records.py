"""TLS 1.3 records, encrypted by hand."""

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA384
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

HANDSHAKE, APPLICATION_DATA = b"\x16", b"\x17"
KEY_UPDATE_REQUESTED = b"\x18\0\0\x01\x01"


def expand(secret, label, size_bytes):
    info = size_bytes.to_bytes(2) + bytes([6 + len(label)]) + b"tls13 " + label + b"\0"
    return HKDFExpand(SHA384(), size_bytes, info).derive(secret)


def sealed(secret, number, kind, content):
    """A record of TLS 1.3, made by hand: pyOpenSSL cannot send a KeyUpdate."""
    header = APPLICATION_DATA + b"\x03\x03" + (len(content) + 17).to_bytes(2)
    nonce = (int.from_bytes(expand(secret, b"iv", 12)) ^ number).to_bytes(12)
    return header + AESGCM(expand(secret, b"key", 32)).encrypt(nonce, content + kind, header)
