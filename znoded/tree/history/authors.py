"""The author of a change: the client or the server event that caused it.

An author is encoded as a byte for the cause, the session id or 0, and an optional vector of identities. Empty bytes
mean that it is unknown, as for changes from before the cluster was upgraded to store authors (feature level 5). From
level 8, the end of a session has two more fields: the session's timeout (int), and its `Ending` without identities.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import NamedTuple

from znoded.common.login_schemes import IP, scheme_of
from znoded.jute.primitives import JuteError, Reader, encode_int
from znoded.tree.acl import login_texts, public_id
from znoded.tree.commands import cached_by_identities, decode_identities, encode_identities, read_identities
from znoded.tree.history.endings import Ending, ending_in

UNKNOWN = b""
#: The limits on the identities stored for an author in addition to its address: their number, and the bytes of each.
MAX_LOGINS = 4
MAX_LOGIN_BYTES = 256

_HEAD = struct.Struct(">Bq")


class Cause(IntEnum):
    """The reason for a change. The numbers are stored, so they must not change."""

    #: A request over ZooKeeper's protocol, or through the HTTP API.
    CLIENT = 1
    API = 2
    #: The end of a session: its client closed it, or it expired.
    CLOSE = 3
    EXPIRY = 4
    #: A deletion by the sweep: an expired TTL node, an emptied container, or the end of a lock-delay.
    TTL = 5
    CONTAINER = 6
    LOCK_DELAY = 7
    #: A write that ZooKeeper ordered, during a migration.
    ZOOKEEPER = 8
    #: A change of the membership, or a tenant's move.
    SERVER = 9


class Author(NamedTuple):
    """Who made a change. `logins` are `scheme:name` texts; a digest name is unverified, as any client can claim it."""

    cause: Cause
    session_id: int
    address: str | None
    logins: list[str]
    #: At the end of a session, if they were recorded.
    ending: Ending | None = None
    timeout_ms: int | None = None

    def silent_from_ms(self, time_ms: int) -> int | None:
        """If this is a session's timeout at `time_ms`, return a time after which its client was never answered."""
        return time_ms - self.timeout_ms if self.timeout_ms and self.ending and self.ending.reason.is_timeout else None


encode_author = _HEAD.pack


def with_cause(author: bytes, cause: Cause, session_id: int) -> bytes:
    """Return `author`, the encoded record of who made a change, with another reason and session but the same logins."""
    return _HEAD.pack(cause, session_id) + author[_HEAD.size :]


def client_author(session_id: int, identities: bytes) -> bytes:
    """Encode who sent a client's command, for the change history: its session, and its identities without secrets."""
    return encode_author(Cause.CLIENT, session_id) + without_secrets(identities)


def ending_author(cause: Cause, session_id: int, timeout_ms: int, ending: Ending) -> bytes:
    """Encode the end of a session, as the author of the deletions of its ephemerals."""
    identities = without_secrets(ending.identities) or encode_identities(())
    return (
        _HEAD.pack(cause, session_id) + identities + encode_int(timeout_ms) + ending._replace(identities=b"").encode()
    )


@cached_by_identities
def without_secrets(identities: bytes) -> bytes:
    """Re-encode a command's identities for the history: without secrets, and limited in number and length."""
    try:
        decoded = decode_identities(identities)
    except JuteError:
        return b""
    addresses = [each for each in decoded if each[0] == IP.name]
    logins = sorted((each for each in decoded if each[0] != IP.name), key=lambda each: scheme_of(each[0]).has_hash)
    kept = ((scheme, public_id(scheme, name) or b"") for scheme, name in addresses[:1] + logins[:MAX_LOGINS])
    return encode_identities((scheme[:MAX_LOGIN_BYTES], name[:MAX_LOGIN_BYTES]) for scheme, name in kept)


def decode_author(author: bytes) -> Author | None:
    """Decode a stored author. Returns None if the author is unknown."""
    if not author:
        return None
    cause, session_id = _HEAD.unpack_from(author)
    reader = Reader(author, _HEAD.size)
    identities = read_identities(reader) if reader.remaining else ()
    address = next((name.decode(errors="replace") for scheme, name in identities if scheme == IP.name), None)
    timeout_ms = reader.int() if reader.remaining else None
    ending = ending_in(author[reader.position :]) if reader.remaining else None
    return Author(Cause(cause), session_id, address, login_texts(identities), ending, timeout_ms)
