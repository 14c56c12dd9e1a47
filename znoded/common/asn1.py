"""Extracts from certificates and key stores what `cryptography` does not expose. Functions raise ValueError."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from hashlib import pbkdf2_hmac
from typing import Any

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from pyasn1.codec.ber import decoder
from pyasn1.error import PyAsn1Error
from pyasn1.type.namedtype import NamedType, NamedTypes, OptionalNamedType
from pyasn1.type.tag import Tag, tagClassContext, tagClassUniversal, tagFormatConstructed, tagFormatSimple
from pyasn1.type.univ import Any as Encoded
from pyasn1.type.univ import Choice, Integer, ObjectIdentifier, OctetString, Sequence, SequenceOf, SetOf


def _sequence(*fields: Any, optional: Any = None) -> Any:
    last = [] if optional is None else [OptionalNamedType("optional", optional)]
    return Sequence(componentType=NamedTypes(*(NamedType(str(at), each) for at, each in enumerate(fields)), *last))


_TAG_0 = Tag(tagClassContext, tagFormatConstructed, 0)
_FIELDS = SequenceOf(componentType=Encoded())
# RFC 5280
_NAME = SequenceOf(componentType=SetOf(componentType=_sequence(ObjectIdentifier(), Encoded())))
_VERSION = b"\xa0"
# RFC 7292. Some stores have BER's indefinite lengths, which pyasn1 cannot skip as `Encoded`: hence the full layout.
_CHECKSUM = _sequence(_sequence(Encoded(), OctetString()), OctetString(), optional=Integer())
_ENVELOPE = _sequence(ObjectIdentifier(), OctetString().subtype(explicitTag=_TAG_0))
_PFX = _sequence(Integer(), _ENVELOPE, optional=_CHECKSUM)
_ENCRYPTED = _sequence(Integer(), _sequence(ObjectIdentifier(), Encoded(), OctetString().subtype(implicitTag=_TAG_0)))
_CONTENT = Choice(componentType=NamedTypes(NamedType("plain", OctetString()), NamedType("encrypted", _ENCRYPTED)))
_SAFE = _sequence(ObjectIdentifier(), _CONTENT.subtype(explicitTag=_TAG_0))
_ATTRIBUTE = _sequence(ObjectIdentifier(), SetOf(componentType=Encoded()))
_BAG = _sequence(ObjectIdentifier(), Encoded().subtype(explicitTag=_TAG_0), optional=SetOf(componentType=_ATTRIBUTE))
_DATA, _KEY_BAG, _ENCRYPTED_KEY_BAG = (f"1.2.840.113549.1.{end}" for end in ("7.1", "12.10.1.1", "12.10.1.2"))
_CERTIFICATE_BAG, _TRUSTED_BY_JAVA = "1.2.840.113549.1.12.10.1.3", "2.16.840.1.113894.746875.1.1"
# RFC 8018
_ALGORITHM = _sequence(ObjectIdentifier(), optional=Encoded())
_PBKDF2_LAYOUT = Sequence(
    componentType=NamedTypes(
        NamedType("salt", OctetString()),
        NamedType("iterations", Integer()),
        OptionalNamedType("key size", Integer()),
        OptionalNamedType("hash", _ALGORITHM),
    )
)
_PBES2_LAYOUT = _sequence(_sequence(ObjectIdentifier(), _PBKDF2_LAYOUT), _sequence(ObjectIdentifier(), OctetString()))
_PBES2 = "1.2.840.113549.1.5.13"
_AES_KEY_BYTES = {f"2.16.840.1.101.3.4.1.{number}": size for number, size in ((2, 16), (22, 24), (42, 32))}
_HASHES = {f"1.2.840.113549.2.{number}": f"sha{bits}" for number, bits in enumerate((1, 224, 256, 384, 512), 7)}


def _decode(data: Any, kind: Any) -> Any:
    try:
        return decoder.decode(bytes(data), asn1Spec=kind)[0]
    except PyAsn1Error as error:
        raise ValueError("it is cut short or damaged") from error


def subject_of(tbs_certificate: bytes) -> bytes:
    """The DER of the subject's name, from the signed part of a certificate (RFC 5280, 4.1)."""
    fields = [field for field in map(bytes, _decode(tbs_certificate, _FIELDS)) if not field.startswith(_VERSION)]
    _serial_number, _signature, _issuer, _validity, subject, *_ = fields
    return subject


@lru_cache(maxsize=1024)
def name_parts(name: bytes) -> tuple[tuple[tuple[str, bytes], ...], ...]:
    """Return the parts (RDNs) of a DER-encoded name in their order, as (dotted attribute type, DER of the value)."""
    return tuple(tuple((str(each[0]), bytes(each[1])) for each in part) for part in _decode(name, _NAME))


@lru_cache(maxsize=1024)
def string_bytes(value: bytes) -> bytes:
    """Return the content of a DER-encoded string of any type."""
    return bytes(_decode(value, OctetString().subtype(implicitTag=Tag(tagClassUniversal, tagFormatSimple, value[0]))))


def encrypted_data(encrypted_key: bytes) -> bytes:
    """Return the ciphertext of an EncryptedPrivateKeyInfo (RFC 5208)."""
    return bytes(_decode(encrypted_key, _sequence(Encoded(), OctetString()))[1])


def pkcs12_keys(store: bytes) -> list[tuple[bytes, bool]]:
    """Return (PKCS8 data, is encrypted) for each private key of a PKCS12 store. `cryptography` reads only the first."""
    plain = (safe[1]["plain"] for safe in _safes(store) if str(safe[0]) == _DATA)  # keys are in unencrypted containers
    bags = (bag for content in plain for bag in _decode(content, SequenceOf(componentType=_BAG)))
    return [(bytes(bag[1]), str(bag[0]) != _KEY_BAG) for bag in bags if str(bag[0]) in (_KEY_BAG, _ENCRYPTED_KEY_BAG)]


def pkcs12_trusted(store: bytes, password: str) -> Iterator[bytes]:
    """Yield the DER of each certificate that Java has marked as trusted. The caller has checked the password."""
    for kind, content in (safe.values() for safe in _safes(store)):
        plain = content["plain"] if str(kind) == _DATA else _decrypt(content["encrypted"][1], password)
        for bag in _decode(plain, SequenceOf(componentType=_BAG)):
            if str(bag[0]) == _CERTIFICATE_BAG and _TRUSTED_BY_JAVA in (str(each[0]) for each in bag[2]):
                yield bytes(_decode(bag[1], _ENVELOPE)[1])


def _safes(store: bytes) -> Any:
    return _decode(_decode(store, _PFX)[1][1], SequenceOf(componentType=_SAFE))


def _decrypt(encrypted: Any, password: str) -> bytes:
    """Decrypt a container that has AES and PBKDF2, the default of keytool and openssl. The result keeps its padding."""
    scheme, parameters = _decode(encrypted[1], _ALGORITHM).values()
    if str(scheme) == _PBES2:
        (_, options), (cipher, iv) = (each.values() for each in _decode(parameters, _PBES2_LAYOUT).values())
        digest = _HASHES.get(str(options["hash"][0])) if options["hash"].isValue else "sha1"
        if digest and (key_bytes := _AES_KEY_BYTES.get(str(cipher))):
            key = pbkdf2_hmac(digest, password.encode(), bytes(options["salt"]), int(options["iterations"]), key_bytes)
            return Cipher(algorithms.AES(key), modes.CBC(bytes(iv))).decryptor().update(bytes(encrypted[2]))
    raise ValueError(
        "a PKCS12 trust store that also holds a private key must be encrypted with AES; use a PEM file of the CAs, or "
        "convert it with `keytool -importkeystore -srckeystore THIS_FILE -destkeystore trust.jks -deststoretype JKS`"
    )
