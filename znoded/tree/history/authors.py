"""Who or what made a change.

An author is stored as a byte for the cause, the session id or 0, and a vector of identities or nothing. It is empty
where it is unknown: none is stored below feature level 5.
"""

from __future__ import annotations

import hmac
import struct
from enum import IntEnum
from functools import lru_cache
from typing import NamedTuple

from znoded.jute.primitives import JuteError
from znoded.tree.acl import Identity, digest_id
from znoded.tree.commands import decode_identities, encode_identities

UNKNOWN = b""
#: Beside its address, so many identities of a client are kept, and so many bytes of each.
MAX_LOGINS = 4
MAX_LOGIN_BYTES = 256

_HEAD = struct.Struct(">Bq")


class Cause(IntEnum):
    """The numbers are stored."""

    #: A request over ZooKeeper's protocol, or through the native API.
    CLIENT = 1
    API = 2
    #: The end of a session: its client closed it, or it expired.
    CLOSE = 3
    EXPIRY = 4
    #: A sweep.
    TTL = 5
    CONTAINER = 6
    LOCK_DELAY = 7
    #: A write that ZooKeeper ordered, during a migration.
    ZOOKEEPER = 8
    #: A change of the membership, or a tenant's move.
    SERVER = 9


class Author(NamedTuple):
    """`logins` are `scheme:name`. A digest name is what the client claimed: no server checks its password."""

    cause: Cause
    session_id: int
    address: str | None
    logins: list[str]


encode_author = _HEAD.pack


def with_cause(author: bytes, cause: Cause, session_id: int) -> bytes:
    """The same identities, with another cause and session."""
    return _HEAD.pack(cause, session_id) + author[_HEAD.size :]


@lru_cache(maxsize=4096)
def without_secrets(identities: bytes) -> bytes:
    """What follows `encode_author` for a command with these encoded identities."""
    try:
        decoded = decode_identities(identities)
    except JuteError:
        return b""
    addresses = [each for each in decoded if each[0] == b"ip"]
    logins = sorted((each for each in decoded if each[0] != b"ip"), key=lambda each: each[0] == b"digest")
    return encode_identities(map(_public, addresses[:1] + logins[:MAX_LOGINS]))


def _public(identity: Identity) -> Identity:
    scheme, name = identity
    if scheme == b"digest":
        user = name.partition(b":")[0]
        name = b"" if hmac.compare_digest(digest_id(user), name) else user  # without a colon, all of it is the secret
    return scheme[:MAX_LOGIN_BYTES], name[:MAX_LOGIN_BYTES]


def decode_author(author: bytes) -> Author | None:
    """None if it is unknown."""
    if not author:
        return None
    cause, session_id = _HEAD.unpack_from(author)
    address, logins = None, []
    for scheme, name in decode_identities(author[_HEAD.size :]):
        if scheme == b"ip":
            address = name.decode(errors="replace")
        else:
            logins.append((scheme + b":" + name if name else scheme).decode(errors="replace"))
    return Author(Cause(cause), session_id, address, logins)
