"""Whether a text is a certificate's subject as openssl, keytool or Java prints it.

    CN=ops,O=Acme\\, Inc.,C=DE                    Java's getName(), openssl -nameopt RFC2253: the last part first
    Owner: CN=ops, O="Acme, Inc.", C=DE          keytool: the last part first
    subject=C = DE, O = "Acme, Inc.", CN = ops   openssl, from 3.2 without the blanks around "="
    subject= /C=DE/O=Acme, Inc./CN=ops           openssl 1.0, and the option -subj

Values are compared exactly, as ZooKeeper compares them.
"""

from __future__ import annotations

import re
from functools import lru_cache

from znoded.net.tls.der import Element, elements
from znoded.net.tls.distinguished_name import KEYWORDS

#: A distinguished name: its parts (RDNs) in certificate order, each a set of (attribute type, value) pairs.
Name = tuple[frozenset[tuple[str, str]], ...]

_MORE_KEYWORDS = {
    "2.5.4.4": "SN SURNAME",
    "2.5.4.5": "SERIALNUMBER",
    "2.5.4.8": "S",
    "2.5.4.12": "T TITLE",
    "2.5.4.13": "DESCRIPTION",
    "2.5.4.15": "BUSINESSCATEGORY",
    "2.5.4.17": "POSTALCODE",
    "2.5.4.41": "NAME",
    "2.5.4.42": "GN GIVENNAME",
    "2.5.4.43": "INITIALS",
    "2.5.4.44": "GENERATION GENERATIONQUALIFIER",
    "2.5.4.46": "DNQ DNQUALIFIER",
    "2.5.4.65": "PSEUDONYM",
    "2.5.4.72": "ROLE",
    "2.5.4.97": "ORGANIZATIONIDENTIFIER",
    "1.2.840.113549.1.9.1": "E EMAIL EMAILADDRESS",
    "1.2.840.113549.1.9.2": "UNSTRUCTUREDNAME",
    "1.3.6.1.4.1.311.60.2.1.1": "JURISDICTIONL",
    "1.3.6.1.4.1.311.60.2.1.2": "JURISDICTIONST",
    "1.3.6.1.4.1.311.60.2.1.3": "JURISDICTIONC",
}
_OIDS = {word: oid for table in (KEYWORDS, _MORE_KEYWORDS) for oid, words in table.items() for word in words.split()}
#: T61String, UniversalString and BMPString; the other strings are UTF-8.
_ENCODINGS = {0x14: "latin-1", 0x1C: "utf-32-be", 0x1E: "utf-16-be"}

_LABEL = re.compile(r"\s*(?:(?P<openssl>subject\s*=|Subject:)|(?P<keytool>Owner:))?\s*")
_TYPE = r"(?P<before>\s*)(?:OID\.)?(?P<type>[A-Za-z0-9.]+)(?P<padding>\s*)="
_WITH_COMMAS = re.compile(
    _TYPE + r'\s*(?:"(?P<quoted>(?:\\.|[^\\"])*)"|(?P<plain>(?:\\.|[^\\,+])*?))\s*(?P<end>[,+]|$)'
)
_WITH_SLASHES = re.compile(_TYPE + r"(?P<quoted>(?:\\.|[^\\])*?)(?P<end>[/+](?=[A-Za-z0-9.]+=)|$)")
_ESCAPE = re.compile(rb"\\(?:x?([0-9A-Fa-f]{2})|(.))", re.DOTALL)


def is_printed_as(subject: bytes, text: str) -> bool:
    """Return whether `text` is a printed form of the DER-encoded distinguished name `subject`."""
    return decode_name(subject) in parse_names(text)


def decode_name(der: bytes) -> Name:
    """Decode a distinguished name from DER. A value that is not valid text is represented by its hex encoding."""
    parts = next(elements(der)).parts
    return tuple(frozenset((each.parts[0].oid, _text(each.parts[1])) for each in part.parts) for part in parts)


def attributes_of(name: Name) -> list[tuple[str, str]]:
    """Return the (attribute type, value) pairs of a distinguished name, last part first."""
    return [attribute for part in reversed(name) for attribute in sorted(part)]


@lru_cache(maxsize=1024)
def parse_names(text: str) -> tuple[Name, ...]:
    """Parse a distinguished name from text. Return one name, none if invalid, or two if its parts may be reversed."""
    label = _LABEL.match(text)
    assert label is not None
    rest = text[label.end() :]
    has_slashes = rest.startswith("/")
    pattern, position = (_WITH_SLASHES, 1) if has_slashes else (_WITH_COMMAS, 0)
    parts: list[set[tuple[str, str]]] = [set()]
    is_padded = is_spaced = False
    while found := pattern.match(rest, position):
        try:
            parts[-1].add((_OIDS.get(found["type"].upper(), found["type"]), _value(found)))
        except ValueError:
            break
        is_padded, is_spaced = is_padded or bool(found["padding"]), is_spaced or bool(found["before"])
        if not found["end"]:
            name = tuple(map(frozenset, parts))
            if has_slashes or is_padded or (is_spaced and label["openssl"]):
                return (name,)
            return (name[::-1], name) if is_spaced and not label["keytool"] else (name[::-1],)
        if found["end"] != "+":
            parts.append(set())
        position = found.end()
    return ()


def _value(found: re.Match[str]) -> str:
    text = found["plain"] if found["quoted"] is None else found["quoted"]
    if found["quoted"] is None and text.startswith("#"):
        (encoded,) = elements(bytes.fromhex(text[1:]))
        return _text(encoded)
    return _ESCAPE.sub(lambda each: each[2] or bytes.fromhex(each[1].decode()), text.encode()).decode()


def _text(value: Element) -> str:
    try:
        return value.content.decode(_ENCODINGS.get(value.tag, "utf-8"))
    except UnicodeDecodeError:
        return f"\0#{value.whole.hex()}"
