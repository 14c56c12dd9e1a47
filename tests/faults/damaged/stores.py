"""Builds key stores field by field, so that a test can choose what no tool would write."""

import hashlib
import struct

from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

from tests.support.pki import PASSWORD


def der(tag, *parts):
    content = b"".join(parts)
    length = len(content).to_bytes(4).lstrip(b"\0")
    return (
        bytes([tag]) + (bytes([len(content)]) if len(content) < 128 else bytes([128 + len(length)]) + length) + content
    )


def jks(issued, ca):
    """With a key and a trusted entry, and an empty password: then the file's checksum is not compared."""

    def sized(size_bytes, data):
        return len(data).to_bytes(size_bytes) + data

    def certificate(each):
        return sized(2, b"X.509") + sized(4, each.public_bytes(Encoding.DER))

    key = issued.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    blocks = [bytes(20)]
    while 20 * len(blocks) < len(key) + 20:
        blocks.append(hashlib.sha1(blocks[-1]).digest())
    masked = bytes(byte ^ mask for byte, mask in zip(key, b"".join(blocks[1:]), strict=False))
    protected = der(0x30, der(0x30), der(4, blocks[0], masked, hashlib.sha1(key).digest()))
    return b"".join(
        (
            struct.pack(">4I", 0xFEEDFEED, 2, 2, 1) + sized(2, b"own") + bytes(8) + sized(4, protected),
            (2).to_bytes(4) + certificate(issued.certificate) + certificate(ca),
            (2).to_bytes(4) + sized(2, b"ca") + bytes(8) + certificate(ca) + bytes(20),
        )
    )


def p12(issued, ca, cipher):
    """`cipher` is a `pkcs12.PBES`."""
    encryption = PrivateFormat.PKCS12.encryption_builder().kdf_rounds(1).key_cert_algorithm(cipher)
    return pkcs12.serialize_key_and_certificates(
        b"own", issued.key, issued.certificate, [ca], encryption.build(PASSWORD.encode())
    )
