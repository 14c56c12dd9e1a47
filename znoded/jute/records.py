"""The client protocol's records that znoded reads or writes as objects (docs/internals/protocol.md, 1, 2 and 12).

Strings are UTF-8 bytes, and None is null. The records of multi are in `multi.py`.
"""

from __future__ import annotations

import struct
from typing import Annotated, NamedTuple, Self

from znoded.jute.fields import (
    Boolean,
    Buffer,
    Codec,
    Int,
    Long,
    Record,
    StatField,
    Strings,
    TrailingBoolean,
    UString,
    record,
    vector_of,
)
from znoded.jute.primitives import Reader, encode_int, encode_ustring

# ------------------------------------------------------------------------------------------------ handshake and headers


_CONNECT_NUMBERS = struct.Struct(">iqiq")


@record
class ConnectRequest(Record):
    """A client's handshake. `session_id` 0 requests a new session; `read_only` is None if that byte is omitted."""

    protocol_version: Int
    last_zxid_seen: Long
    timeout_ms: Int
    session_id: Long
    password: Buffer
    read_only: TrailingBoolean = None

    @classmethod
    def decode(cls, reader: Reader) -> Self:
        """Read a handshake. Unpacks all numbers at once for speed, since every new connection sends one."""
        version, last_zxid_seen, timeout_ms, session_id = reader.unpack(_CONNECT_NUMBERS)
        password = reader.buffer()
        read_only = reader.boolean() if reader.remaining else None
        return cls(version, last_zxid_seen, timeout_ms, session_id, password, read_only)


@record
class ConnectResponse(Record):
    """A server's handshake reply. `timeout_ms` 0 means that the session is gone; `read_only` None omits that byte."""

    protocol_version: Int
    timeout_ms: Int
    session_id: Long
    password: Buffer
    read_only: TrailingBoolean = None


@record
class ReplyHeader(Record):
    """The header of every reply and notification. A record follows only if `err` is 0."""

    xid: Int
    zxid: Long
    err: Int


@record
class EmptyRecord(Record):
    """The empty body of a request or reply that has only a header."""


# ------------------------------------------------------------------------------------------------------------- ACLs


class Acl(NamedTuple):
    """One entry of an access control list. `perms` holds `Perm` bits, but any int can arrive on the wire."""

    perms: int
    scheme: bytes | None
    id: bytes | None

    def encode(self) -> bytes:
        return encode_int(self.perms) + encode_ustring(self.scheme) + encode_ustring(self.id)

    @classmethod
    def decode(cls, reader: Reader) -> Acl:
        """Read an entry. Raises JuteError."""
        return cls(reader.int(), reader.ustring(), reader.ustring())


ACL_VECTOR = vector_of(Codec(Acl.decode, Acl.encode, 12))
Acls = Annotated[tuple[Acl, ...] | None, ACL_VECTOR]

# --------------------------------------------------------------------------------------------------------- requests


@record
class PathRequest(Record):
    """A request for getACL, sync, getAllChildrenNumber or getEphemerals (where the path is a prefix)."""

    path: UString


@record
class PathWatchRequest(Record):
    """A request for exists, getData, getChildren or getChildren2. `watch` sets a one-shot watch."""

    path: UString
    watch: Boolean


@record
class CreateRequest(Record):
    """A request for create, create2 or createContainer. `flags` should be a `CreateFlags`, but is not validated."""

    path: UString
    data: Buffer
    acl: Acls
    flags: Int


@record
class CreateTtlRequest(Record):
    """A createTTL request. `ttl_ms` is how long the znode lives without being changed."""

    path: UString
    data: Buffer
    acl: Acls
    flags: Int
    ttl_ms: Long


@record
class DeleteRequest(Record):
    """A delete request. `version` -1 matches any version."""

    path: UString
    version: Int


@record
class SetDataRequest(Record):
    """A setData request. `version` -1 matches any version."""

    path: UString
    data: Buffer
    version: Int


@record
class SetAclRequest(Record):
    """A setACL request. `version` is compared with the Stat's aversion; -1 matches any."""

    path: UString
    acl: Acls
    version: Int


@record
class CheckRequest(Record):
    """A version check inside a multi. `version` -1 only checks that the znode exists."""

    path: UString
    version: Int


@record
class ReconfigRequest(Record):
    """A reconfig request. Unused fields are null; `config_id` -1 matches any configuration (protocol.md 12)."""

    joining: UString
    leaving: UString
    new_members: UString
    config_id: Long


@record
class WatchKindRequest(Record):
    """A checkWatches or removeWatches request. `type` is a `WatcherType`."""

    path: UString
    type: Int


@record
class AddWatchRequest(Record):
    """An addWatch request. `mode` is an `AddWatchMode`."""

    path: UString
    mode: Int


@record
class SetWatchesRequest(Record):
    """A setWatches request: the one-shot watches that a reconnecting client holds, and the last zxid that it saw."""

    relative_zxid: Long
    data: Strings
    exist: Strings
    child: Strings


@record
class SetWatches2Request(Record):
    """A setWatches2 request, which restores both one-shot and persistent watches after a reconnect."""

    relative_zxid: Long
    data: Strings
    exist: Strings
    child: Strings
    persistent: Strings
    persistent_recursive: Strings


@record
class AuthRequest(Record):
    """An auth request, which adds credentials to the connection. `type` is 0 and ignored."""

    type: Int
    scheme: UString
    auth: Buffer


@record
class SaslRequest(Record):
    """A client's token for one step of a SASL exchange."""

    token: Buffer


# ---------------------------------------------------------------------------------------------------------- replies


@record
class CreateReply(Record):
    """The reply to create: the new znode's path, including any sequence number."""

    path: UString


@record
class Create2Reply(Record):
    """The reply to create2, createContainer and createTTL."""

    path: UString
    stat: StatField


@record
class StatReply(Record):
    """The reply to exists, setData and setACL."""

    stat: StatField


@record
class GetDataReply(Record):
    """The reply to getData, and to reconfig, where the data is the new configuration text."""

    data: Buffer
    stat: StatField


@record
class GetChildrenReply(Record):
    """The reply to getChildren: the children's names, not their paths, in no particular order."""

    children: Strings


@record
class ErrorReply(Record):
    """An error code as a record: the result of a failed op in a multi, and the reply to addWatch."""

    err: Int


@record
class ClientInfo(Record):
    """One identity of a connection, as whoAmI shows it."""

    scheme: UString
    user: UString


ClientInfos = Annotated[tuple[ClientInfo, ...] | None, vector_of(Codec(ClientInfo.decode, ClientInfo.encode, 8))]


@record
class WhoAmIReply(Record):
    """The reply to whoAmI: the connection's identities."""

    client_infos: ClientInfos
