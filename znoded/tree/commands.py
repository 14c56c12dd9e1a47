"""Commands: what the log carries and the tree applies: a request and all that was decided when it was proposed.

    head {time, session, attach, sequence, op, length of the identities} · vector<{scheme, id}> · the request record

The record is as the client sent it, without the request header. Beside the clients' own ops there are internal ones,
which the server never takes from a client:

    createSession     int timeout_ms, buffer password or null (then the cell's secret makes it)
    ATTACH            int timeout_ms: from here on the session takes commands of this attach only
    closeSession      of sequence EXPIRY_SEQUENCE: long term; attach and term are those it was decided under
    deleteContainer   ustring path, long mzxid, long pzxid: those it was decided on
    NEW_TERM          long term, buffer cell secret (kept if there is none yet), buffer options (in force from here on);
                      from feature level 2 also int level, ustring the leader's version, long keyspace limit
    DECIDED_RECONFIG  int error or 0, buffer roster, buffer configuration text, buffer the client's own command
    SET_ROSTER        long time_ms, buffer roster, buffer configuration text
    TXN               of a member's own session: see `txn_records`
    RECEIPTS          from feature level 2: pairs of long session, long zxid, up to the end; see `receipts`
    -40 to -59        of a live migration: see `migration.commands`
    -60 to -69        from feature level 3, of a tenant's move: see `moves.commands`
    -70, -71          from feature level 4: see `alarms`
    SET_MEMORY        from feature level 5: see `memory`
"""

from __future__ import annotations

import struct
from collections.abc import Iterable

from znoded.jute.primitives import LONG, Reader, encode_ustring, encode_vector
from znoded.tree.acl import Identity

#: Time in ms since the epoch, session id, attach, sequence, op, length of the identities in bytes.
HEAD = struct.Struct(">qqqqii")
HEAD_BYTES = HEAD.size
TIME_BYTES = LONG.size
#: Where the session id lies in a command.
SESSION_SLICE = slice(8, 16)
#: `HEAD` in two steps: time, session id and attach are packed once for the commands that come together.
HEAD_PREFIX = struct.Struct(">qqq")
HEAD_FROM_PREFIX = struct.Struct(f">{HEAD_PREFIX.size}sqii")
#: Session id and attach. Clients' commands that agree in these must stay in order.
FLOW_KEY = slice(TIME_BYTES, HEAD_PREFIX.size)

#: The op that begins a leader's term; no number of ZooKeeper's.
NEW_TERM = -20
#: A client's reconfig with what its leader made of it, and a leader's own word on who the members are.
DECIDED_RECONFIG = -21
SET_ROSTER = -22
#: A connection takes a session over.
ATTACH = -23
#: A write that came by the native API.
TXN = -24
#: Which watch events clients have received.
RECEIPTS = -33
#: How much memory each voter has for the tree.
SET_MEMORY = -80
#: The sequence of a closeSession that its client did not ask for.
EXPIRY_SEQUENCE = -1

_CACHED_IDENTITIES = 4096


def encode_command(
    time_ms: int, session: int, attach: int, sequence: int, op: int, identities: bytes, record: bytes
) -> bytes:
    """A command. `time_ms` is a wall clock time, `identities` an encoded vector, empty for internal ops."""
    return HEAD.pack(time_ms, session, attach, sequence, op, len(identities)) + identities + record


def with_time(commands: Iterable[bytes], time_ms: int) -> list[bytes]:
    """The commands with another time."""
    stamp = LONG.pack(time_ms)
    return [stamp + command[TIME_BYTES:] for command in commands]


def encode_identities(identities: Iterable[Identity]) -> bytes:
    """The identities of a connection, as its commands carry them."""
    return encode_vector(list(identities), lambda identity: encode_ustring(identity[0]) + encode_ustring(identity[1]))


def _read_identity(reader: Reader) -> Identity:
    return reader.ustring() or b"", reader.ustring() or b""


def decode_identities(identities: bytes) -> tuple[Identity, ...]:
    """The opposite of `encode_identities`; no bytes are no identities. Raises JuteError."""
    return tuple(Reader(identities).vector(_read_identity, least_item_bytes=8) or ()) if identities else ()


class IdentityCache:
    """Decodes the identities of commands; connections send the same ones over and over."""

    def __init__(self) -> None:
        self._known: dict[bytes, tuple[Identity, ...]] = {}

    def decode(self, identities: bytes) -> tuple[Identity, ...]:
        """The identities of a command. Raises JuteError."""
        known = self._known.get(identities)
        if known is None:
            known = decode_identities(identities)
            if len(self._known) >= _CACHED_IDENTITIES:
                self._known.clear()
            self._known[identities] = known
        return known
