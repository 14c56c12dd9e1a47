"""The protocol between a proxy and its upstream server, after the peer handshake. `Kind` explains the frames.

    proxy                                   upstream
                                        <-  WELCOME, once it has confirmed a read
    SUBSCRIBE                           ->
                                        <-  the COMMANDS that the proxy lacks, or SNAPSHOT and ROWS; then STARTED
    PROPOSE, ATTACH, CHANGE, OPEN, TELL ->
    READ                                ->
                                        <-  COMMANDS, ASSIGNED, CONFIRMED, RETELL, DIGEST_REQUEST, DIGEST

The upstream sends in the order in which things happen. So a proxy that reads CONFIRMED has applied all that the read
has to see, and it knows the id of a new session before the command that creates it.

A connection that does not subscribe may carry TELL, READ, CONFIRMED and RETELL.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from enum import IntEnum, unique
from io import BytesIO
from struct import Struct, pack, unpack_from
from typing import Any, NamedTuple

from znoded.config.schema import MAX_FRAME_BYTES, MIB
from znoded.jute.primitives import INT, LONG, JuteError, Reader
from znoded.tree.tree import Tree
from znoded.zab_raft.replica.fitness.ranking import FIT

#: A list is continued in a new frame once the current frame has this many bytes.
CHUNK_BYTES = MIB
#: The maximum frame size. A history row contains a znode's data twice: before and after a change.
FRAME_BYTES_LIMIT = 2 * MAX_FRAME_BYTES + 16 * MIB
MAX_TEXT_CHARACTERS = 200
#: The prefix of `host` on a worker's connection to its parent.
WORKER = "worker "
#: The leader invites proxies until it has this many. Each takes a little of its CPU time, which limits all writes.
FEW_PROXIES = 3

_HEAD = Struct(">iB")
#: The read's number, whether the upstream accepts writes, and the `summary` of its tree. `HEALTH` follows.
CONFIRMED = Struct(">q?qqq")
#: The upstream's health grade, the cluster's fsync time in ms, and `Backend.sessions_only`.
HEALTH = Struct(">BI?")
#: A CONFIRMED with this number confirms no read: it says that the proxy's frame is still arriving.
NO_READ = 0
#: The cluster id, zero for a new or diverged copy; the `Position`; how many bytes of history the proxy keeps.
#: A long follows: for how many ms it keeps them. Release 0.10 neither sends nor reads that.
SUBSCRIBE = Struct(">16sqqq")
#: The request number, the attach (the session's ownership token) and the session timeout in ms.
OPEN = Struct(">qqi")
#: The request number and the new session's id; 0 if the session was rejected.
ASSIGNED = Struct(">qq")
#: The log index and the digest.
DIGEST = Struct(">qQ")


@unique
class Kind(IntEnum):
    """The type of a frame. A list is encoded as a count, the items' lengths, and then the items."""

    #: A `Welcome`.
    WELCOME = 1
    SUBSCRIBE = 2
    #: Long: the checksum of the `Position` of the snapshot that follows. Later COMMANDS come between its ROWS.
    SNAPSHOT = 3
    #: A flat list of (table, key, value) triples. The proxy acknowledges each frame with TAKEN.
    ROWS = 4
    TAKEN = 5
    #: The proxy has caught up with the upstream, and may now send requests.
    STARTED = 6
    #: Long: the log index of the first command; then a list of committed commands.
    COMMANDS = 7
    #: Lists of commands for `Backend.propose`, `propose_attach` and `propose_change`.
    PROPOSE = 8
    ATTACH = 9
    CHANGE = 10
    OPEN = 11
    ASSIGNED = 12
    #: Long: an increasing read number. CONFIRMED answers it and all lower numbers, but only while there is a leader.
    READ = 13
    CONFIRMED = 14
    #: TELL frames may have been lost: the proxy reports its sessions again, and repeats its reads after that.
    RETELL = 16
    #: A tenant usage report, in either direction.
    USAGE = 17
    #: JSON: a `ProxyStatus` for the proxy and for each of its downstream proxies.
    STATUS = 18
    #: Text: why the upstream closes the connection.
    CLOSE = 19
    #: Long: the log index that the proxy has reached. Asks the proxy to compute the digest of its copy.
    DIGEST_REQUEST = 30
    #: The cluster's digest at the index of a DIGEST_REQUEST. The upstream's own digest may differ.
    DIGEST = 31
    #: In either direction: a message of a `ClusterSurvey`.
    SURVEY = 32
    #: A session report, for `Backend.send_to_leader`. An empty one is a keep-alive.
    TELL = 33


class Position(NamedTuple):
    """A position in the log: the last applied command's index, and its CRC (`UNKNOWN` after loading a checkpoint).

    The CRC detects different commands at one index, as after a cluster was restored from old data directories.
    """

    log_index: int
    checksum: int


UNKNOWN = -1


def index_of(tree: Tree) -> int:
    """Return the log index of the last command applied to `tree`."""
    return tree.zxid - tree.base


def summary(tree: Tree) -> tuple[int, int, int]:
    """Return (zxid, znode count, session count), as a cheap check that two copies of a tree agree."""
    return tree.zxid, len(tree.nodes), len(tree.sessions)


class Welcome(NamedTuple):
    """The first frame that a server sends to a proxy. It lets the proxy decide whether to use that server.

    A proxy that has applied `oldest_index` needs no snapshot. `settings` is the configuration that proxies inherit.
    """

    cluster: str
    oldest_index: int
    writable: bool
    settings: dict[str, Any]
    #: The upstream's random id, which distinguishes proxies that share an address; 0 if it is a member.
    proxy_id: int
    #: The numbers of all members, if the upstream is a member of a cluster.
    members: Sequence[int] = ()
    grade: int = FIT
    zone: str = ""
    #: Member addresses not to dial: this cluster is a copy, and they may still belong to the original.
    left_behind: Sequence[str] = ()
    #: The last term that the upstream has applied, and whether it is the leader.
    term: int = 0
    leads: bool = False
    #: How many other proxies follow the upstream, or may be about to.
    proxies: int = FEW_PROXIES
    #: Whether the upstream is the leader, and has the capacity for a proxy that works well elsewhere.
    invites: bool = False


#: The JSON type of each field.
_WELCOME_TYPES = dict(
    zip(Welcome._fields, (str, int, bool, dict, int, list, int, str, list, int, bool, int, bool), strict=True)
)


class ProxyStatus(NamedTuple):
    """A proxy's status report. `via` names its upstream proxy; empty if it connects directly to the recipient."""

    name: str
    address: str
    version: str
    connections: int
    lag_ms: int
    via: str
    #: A description of the settings in which the proxy is less strict than its upstream.
    laxer: str = ""
    #: A description of any risk that the proxy is left without an upstream.
    warning: str = ""


def encode(kind: Kind, *parts: bytes) -> bytes:
    """Encode a frame, including its length prefix."""
    return b"".join((_HEAD.pack(1 + sum(map(len, parts)), kind), *parts))


def decode(payload: bytes) -> tuple[int, Reader]:
    """Return a frame's kind and a reader for its body. Raises JuteError."""
    if not payload:
        raise JuteError("an empty frame")
    return payload[0], Reader(payload, 1)


def rest(reader: Reader) -> bytes:
    """Return the reader's unread bytes."""
    return reader.data[reader.position :]


def encode_list(kind: Kind, items: Sequence[bytes], head: bytes = b"") -> bytes:
    """Encode a frame that contains `head` followed by a list of `items`."""
    return encode(kind, head, pack(f">{len(items) + 1}I", len(items), *map(len, items)), *items)


def decode_list(reader: Reader) -> list[bytes]:
    """Decode the rest of a frame as a list of byte strings, as `encode_list` wrote it. Raises JuteError."""
    count = reader.int()
    if not 0 <= count <= reader.remaining // INT.size:
        raise JuteError(f"a list of {count} items in {reader.remaining} bytes")
    lengths = unpack_from(f">{count}I", reader.data, reader.position)
    start = reader.position + count * INT.size
    if sum(lengths) != reader.end - start:
        raise JuteError("the lengths of a list do not add up to its frame")
    items = BytesIO(reader.data)
    items.seek(start)
    return list(map(items.read, lengths))


def chunks(items: Sequence[bytes]) -> Iterator[Sequence[bytes]]:
    """Split `items` into consecutive groups of about `CHUNK_BYTES`, one per frame."""
    start = size_bytes = 0
    if sum(map(len, items)) > CHUNK_BYTES:
        for end, item in enumerate(items, 1):
            size_bytes += len(item)
            if size_bytes >= CHUNK_BYTES:
                yield items[start:end]
                start, size_bytes = end, 0
    if start < len(items):
        yield items[start:] if start else items


def command_frames(first_index: int, commands: Sequence[bytes]) -> Iterator[bytes]:
    """Encode a committed batch as one or more COMMANDS frames."""
    for chunk in chunks(commands):
        yield encode_list(Kind.COMMANDS, chunk, LONG.pack(first_index))
        first_index += len(chunk)


def encode_welcome(welcome: Welcome) -> bytes:
    return encode(Kind.WELCOME, json.dumps(welcome._asdict()).encode())


def decode_welcome(reader: Reader) -> Welcome:
    """Decode a WELCOME frame, ignoring fields from later versions. Raises JuteError."""
    fields = _json(reader)
    if isinstance(fields, dict) and all(type(fields.get(name)) is kind for name, kind in _WELCOME_TYPES.items()):
        welcome = Welcome._make(map(fields.get, Welcome._fields))
        if {*map(type, welcome.members)} <= {int} and {*map(type, welcome.left_behind)} <= {str}:
            return welcome
    raise JuteError("invalid welcome frame")


def encode_statuses(statuses: Sequence[ProxyStatus]) -> bytes:
    return encode(Kind.STATUS, json.dumps(statuses).encode())


def decode_statuses(reader: Reader) -> list[ProxyStatus]:
    """Decode a STATUS frame, ignoring fields from later versions. Raises JuteError."""
    rows = _json(reader)
    if not isinstance(rows, list):
        raise JuteError("invalid status frame")
    return list(map(_status, rows))


def _status(row: object) -> ProxyStatus:
    match row:
        case [str(), str(), str(), int(), int(), str(), str(), str(), *_]:
            fields = row[: len(ProxyStatus._fields)]
            return ProxyStatus._make(each[:MAX_TEXT_CHARACTERS] if isinstance(each, str) else each for each in fields)
    raise JuteError("invalid status frame")


def _json(reader: Reader) -> Any:
    try:
        return json.loads(rest(reader))
    except (ValueError, RecursionError) as error:
        raise JuteError("a frame that should be JSON is not") from error
