"""The cluster metadata that a member stores in its checkpoint, such as the Raft configuration.

It is a checkpoint table like those of the state machine, so it becomes durable together with the state.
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
from znoded.zab_raft.peers.bootstrap import HISTORY_BYTES, NO_INCARNATIONS, Bootstrap, SeedMark
from znoded.zab_raft.replica.members.lineage import TermStart, encode_starts, read_starts
from znoded.zab_raft.storage.checkpoint import ReadTable
from znoded.zab_raft.storage.increment import Changes

CLUSTER_TABLE = b"cell"
_CONFIGURATION = b"configuration"
_INITIAL_MEMBERSHIP = b"founding roster"
_ADDRESSES = b"addresses"
_BINDINGS = b"bindings"
_FOUNDATION = b"foundation"
_TERM_STARTS = b"term starts"
_LEFT_BEHIND = b"left behind"
_FOUNDATION_FIELDS = Struct(f">{HISTORY_BYTES}sqQQ")
_LONG_BYTES = 8
_MIN_ADDRESS_BYTES = 16

#: Raft id -> (member number, peer address as "host:port").
Addresses = Mapping[int, tuple[int, str]]


class BootstrapRecord(NamedTuple):
    """Describes a bootstrap from existing data: its version, and the new cluster's first index and highest raft id."""

    seed: SeedMark
    at: int
    highest_id: int

    def encode(self) -> bytes:
        return _FOUNDATION_FIELDS.pack(*self.seed, self.at, self.highest_id)

    @classmethod
    def decode(cls, data: bytes) -> BootstrapRecord:
        history, zxid, at, highest_id = _FOUNDATION_FIELDS.unpack(data)
        return cls(SeedMark(history, zxid), at, highest_id)


class ClusterState(NamedTuple):
    """The cluster metadata in a checkpoint: the Raft configuration at its index, and the initial membership.

    Until its first snapshot, a member that joined later knows only its peers' `addresses`.
    `bindings` maps each raft id to the id of the data directory that owns it (from feature level 4).
    `foundation` is set if the cluster began with restored, imported or standalone data (from feature level 4).
    `term_starts` has the log indexes at which recent terms began, with gaps if a version before 0.6 ran.
    `left_behind` has addresses not to dial, because they came with data that was copied from another cluster.
    """

    configuration: Configuration
    initial_membership: Membership
    addresses: Addresses
    bindings: Mapping[int, bytes] = NO_INCARNATIONS
    foundation: BootstrapRecord | None = None
    term_starts: tuple[TermStart, ...] = ()
    left_behind: frozenset[str] = frozenset()

    @classmethod
    def initial(cls, membership: Membership) -> ClusterState:
        """Return the initial state of a cluster that is bootstrapped with `membership`."""
        return cls(membership.configuration, membership, {})

    @classmethod
    def joining(cls, addresses: Addresses) -> ClusterState:
        """Return the initial state of a member that joins an existing cluster: only its peers' addresses."""
        return cls(Configuration(), Membership(), addresses)

    def with_bindings(self, bindings: Iterable[tuple[int, bytes]]) -> ClusterState:
        """Return a copy with these (raft id, data directory id) pairs added. Existing pairs take precedence."""
        return self._replace(bindings={**dict(bindings), **self.bindings})

    def reconfigured(self, configuration: Configuration) -> ClusterState:
        """Return a copy with this Raft configuration, forgetting the data directory ids of removed members."""
        bindings = {raft_id: each for raft_id, each in self.bindings.items() if not configuration.has_left(raft_id)}
        return self._replace(configuration=configuration, bindings=bindings)

    def would_lose(self, raft_id: int, seed: SeedMark) -> bool:
        """Return whether an initial member would lose writes by joining: its data, at version `seed`, was not used."""
        if self.foundation is None:
            return raft_id in self.initial_membership.members
        return raft_id <= self.foundation.highest_id and not seed.is_within(self.foundation.seed)

    def changes(self) -> Changes:
        """Encode this cluster metadata as key-value pairs to write to the checkpoint."""
        return {
            CLUSTER_TABLE: {
                _CONFIGURATION: encode_configuration(self.configuration),
                _INITIAL_MEMBERSHIP: self.initial_membership.encode(),
                _ADDRESSES: encode_vector(sorted(self.addresses.items()), _encode_address),
                _BINDINGS: encode_bindings(self.bindings.items()) if self.bindings else None,
                _FOUNDATION: self.foundation.encode() if self.foundation else None,
                _TERM_STARTS: encode_starts(self.term_starts) if self.term_starts else None,
                _LEFT_BEHIND: " ".join(sorted(self.left_behind)).encode() or None,
            }
        }

    @classmethod
    def read(cls, read_table: ReadTable) -> ClusterState | None:
        """Read the cluster metadata from a checkpoint. Return None if it has none."""
        stored = dict(read_table(CLUSTER_TABLE))
        if not stored:
            return None
        return cls(
            decode_configuration(stored[_CONFIGURATION]),
            Membership.decode(stored[_INITIAL_MEMBERSHIP]),
            dict(Reader(stored[_ADDRESSES]).vector(_read_address, _MIN_ADDRESS_BYTES) or ()),
            dict(read_bindings(Reader(stored[_BINDINGS]))) if _BINDINGS in stored else {},
            BootstrapRecord.decode(stored[_FOUNDATION]) if _FOUNDATION in stored else None,
            read_starts(Reader(stored[_TERM_STARTS])) if _TERM_STARTS in stored else (),
            frozenset(stored.get(_LEFT_BEHIND, b"").decode().split()),
        )


def read_cluster_state(read_table: ReadTable) -> ClusterState:
    """Read the cluster metadata from a member's checkpoint. Raises LogDamaged if it is missing."""
    cluster = ClusterState.read(read_table)
    if cluster is None:
        raise LogDamaged("the checkpoint is damaged or missing: it has no cluster metadata")
    return cluster


def encode_configuration(configuration: Configuration) -> bytes:
    """Encode a Raft configuration in jute: four sorted vectors of ids, `auto_leave` and `highest_id`."""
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
    """Decode the output of `encode_configuration`. Raises ValueError if it is malformed."""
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


def initial_bindings(membership: Membership, decision: Bootstrap) -> Iterator[tuple[int, bytes]]:
    """Yield the raft id and incarnation (data directory id) of each member that took part in the bootstrap."""
    for raft_id, member in membership.members.items():
        if member.number in decision.incarnations:
            yield raft_id, decision.incarnations[member.number]
