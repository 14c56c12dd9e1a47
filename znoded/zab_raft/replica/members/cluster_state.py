"""What the checkpoint of a cluster's member knows of the cluster beside the machine's state.

It is a table of the checkpoint like any of the state machine's, and becomes durable with the state it belongs to.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from struct import Struct
from typing import NamedTuple

from znoded.jute.primitives import (
    JuteError,
    Reader,
    encode_boolean,
    encode_int,
    encode_long,
    encode_ustring,
    encode_vector,
)
from znoded.zab_raft.core.conf_change import encode_bindings, read_bindings
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.bootstrap import HISTORY_BYTES, NO_INCARNATIONS, Found, SeedMark
from znoded.zab_raft.replica.members.lineage import TermStart, encode_starts, read_starts
from znoded.zab_raft.storage.checkpoint import ReadTable
from znoded.zab_raft.storage.increment import Changes

CLUSTER_TABLE = b"cell"
_CONFIGURATION = b"configuration"
_FOUNDING_MEMBERSHIP = b"founding roster"
_ADDRESSES = b"addresses"
_BINDINGS = b"bindings"
_FOUNDATION = b"foundation"
_TERM_STARTS = b"term starts"
_LEFT_BEHIND = b"left behind"
_FOUNDATION_FIELDS = Struct(f">{HISTORY_BYTES}sqQQ")
_LONG_BYTES = 8
_LEAST_ADDRESS_BYTES = 16

#: Raft id -> (member number, "host:port" of its peers).
Addresses = Mapping[int, tuple[int, str]]


class Foundation(NamedTuple):
    """A cluster began with this seed, at log index `at`, and with the raft ids up to `highest_id`."""

    seed: SeedMark
    at: int
    highest_id: int

    def encode(self) -> bytes:
        return _FOUNDATION_FIELDS.pack(*self.seed, self.at, self.highest_id)

    @classmethod
    def decode(cls, data: bytes) -> Foundation:
        history, zxid, at, highest_id = _FOUNDATION_FIELDS.unpack(data)
        return cls(SeedMark(history, zxid), at, highest_id)


class ClusterState(NamedTuple):
    """The configuration at the checkpoint's index, and the members with which the cluster was founded.

    A member that joins later knows neither before its first snapshot, but the `addresses` of those who welcomed it.
    `bindings` is raft id -> incarnation, until the id is removed. It and `foundation` need feature level 4.
    `term_starts` may have gaps, since versions before 0.6 leave them as they are. For `left_behind` see `Placement`.
    """

    configuration: Configuration
    founding_membership: Membership
    addresses: Addresses
    bindings: Mapping[int, bytes] = NO_INCARNATIONS
    foundation: Foundation | None = None
    term_starts: tuple[TermStart, ...] = ()
    left_behind: frozenset[str] = frozenset()

    @classmethod
    def founding(cls, membership: Membership) -> ClusterState:
        """How a cluster with these members begins."""
        return cls(membership.configuration, membership, {})

    @classmethod
    def joining(cls, addresses: Addresses) -> ClusterState:
        """How a member begins that joins later."""
        return cls(Configuration(), Membership(), addresses)

    def bound(self, bindings: Iterable[tuple[int, bytes]]) -> ClusterState:
        """The state with these bindings too. An id that has one keeps it."""
        return self._replace(bindings={**dict(bindings), **self.bindings})

    def reconfigured(self, configuration: Configuration) -> ClusterState:
        """The state with this configuration, and without the bindings of ids that it has removed."""
        bindings = {raft_id: each for raft_id, each in self.bindings.items() if not configuration.has_left(raft_id)}
        return self._replace(configuration=configuration, bindings=bindings)

    def would_lose(self, raft_id: int, seed: SeedMark) -> bool:
        """Whether a member that was listed at the founding has a seed with more than the cluster began with."""
        if self.foundation is None:
            return raft_id in self.founding_membership.members
        return raft_id <= self.foundation.highest_id and not seed.is_within(self.foundation.seed)

    def changes(self) -> Changes:
        """What puts it into a checkpoint."""
        return {
            CLUSTER_TABLE: {
                _CONFIGURATION: encode_configuration(self.configuration),
                _FOUNDING_MEMBERSHIP: self.founding_membership.encode(),
                _ADDRESSES: encode_vector(sorted(self.addresses.items()), _encode_address),
                _BINDINGS: encode_bindings(self.bindings.items()) if self.bindings else None,
                _FOUNDATION: self.foundation.encode() if self.foundation else None,
                _TERM_STARTS: encode_starts(self.term_starts) if self.term_starts else None,
                _LEFT_BEHIND: " ".join(sorted(self.left_behind)).encode() or None,
            }
        }

    @classmethod
    def read(cls, read_table: ReadTable) -> ClusterState | None:
        """What is in a checkpoint, None if it is none of a cluster."""
        stored = dict(read_table(CLUSTER_TABLE))
        if not stored:
            return None
        return cls(
            decode_configuration(stored[_CONFIGURATION]),
            Membership.decode(stored[_FOUNDING_MEMBERSHIP]),
            dict(Reader(stored[_ADDRESSES]).vector(_read_address, _LEAST_ADDRESS_BYTES) or ()),
            dict(read_bindings(Reader(stored[_BINDINGS]))) if _BINDINGS in stored else {},
            Foundation.decode(stored[_FOUNDATION]) if _FOUNDATION in stored else None,
            read_starts(Reader(stored[_TERM_STARTS])) if _TERM_STARTS in stored else (),
            frozenset(stored.get(_LEFT_BEHIND, b"").decode().split()),
        )


def read_cluster_state(read_table: ReadTable) -> ClusterState:
    """What is in a checkpoint of a cluster's member. Raises LogDamaged if it is none."""
    cluster = ClusterState.read(read_table)
    if cluster is None:
        raise LogDamaged("the checkpoint is damaged or missing: it has no cluster metadata")
    return cluster


def encode_configuration(configuration: Configuration) -> bytes:
    """As jute: the four groups of ids as vectors of longs in order, a boolean, a long."""
    return b"".join(
        (
            _encode_ids(configuration.voters),
            _encode_ids(configuration.outgoing),
            _encode_ids(configuration.learners),
            _encode_ids(configuration.learners_next),
            encode_boolean(configuration.auto_leave),
            encode_long(configuration.highest_id),
        )
    )


def decode_configuration(data: bytes) -> Configuration:
    """Raises ValueError for bytes that are no configuration."""
    reader = Reader(data)
    voters, outgoing, learners, learners_next = [_decode_ids(reader) for _ in range(4)]
    return Configuration(voters, outgoing, learners, learners_next, reader.boolean(), reader.long())


def _encode_ids(ids: Iterable[int]) -> bytes:
    return encode_vector(sorted(ids), encode_long)


def _decode_ids(reader: Reader) -> frozenset[int]:
    ids = reader.vector(Reader.long, _LONG_BYTES)
    if ids is None:
        raise JuteError("not a configuration")
    return frozenset(ids)


def _encode_address(item: tuple[int, tuple[int, str]]) -> bytes:
    raft_id, (number, address) = item
    return encode_long(raft_id) + encode_int(number) + encode_ustring(address.encode())


def _read_address(reader: Reader) -> tuple[int, tuple[int, str]]:
    return reader.long(), (reader.int(), (reader.ustring() or b"").decode())


def founding_bindings(membership: Membership, found: Found) -> Iterator[tuple[int, bytes]]:
    """The raft id and the incarnation of each member that took part in the founding."""
    for raft_id, member in membership.members.items():
        if member.number in found.incarnations:
            yield raft_id, found.incarnations[member.number]
