"""Extracts from certificates and key stores what `cryptography` does not expose. Functions raise ValueError."""

from __future__ import annotations

from functools import lru_cache
from typing import Any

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
_BAG = _sequence(ObjectIdentifier(), Encoded().subtype(explicitTag=_TAG_0), optional=SetOf(componentType=Encoded()))
_DATA, _KEY_BAG, _ENCRYPTED_KEY_BAG = (f"1.2.840.113549.1.{end}" for end in ("7.1", "12.10.1.1", "12.10.1.2"))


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
    safes = _decode(_decode(store, _PFX)[1][1], SequenceOf(componentType=_SAFE))
    plain = (safe[1]["plain"] for safe in safes if str(safe[0]) == _DATA)  # keys are in unencrypted containers
    bags = (bag for content in plain for bag in _decode(content, SequenceOf(componentType=_BAG)))
    return [(bytes(bag[1]), str(bag[0]) != _KEY_BAG) for bag in bags if str(bag[0]) in (_KEY_BAG, _ENCRYPTED_KEY_BAG)]
