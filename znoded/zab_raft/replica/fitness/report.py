"""What each member tells all others about itself."""

from __future__ import annotations

from struct import Struct
from typing import NamedTuple

from znoded.zab_raft.core.quorum import EVERYTHING

UNLIMITED = UNREACHABLE = EVERYTHING
NO_LOSS, SOME_LOSS, SEVERE_LOSS = range(3)
#: Measurements cover the first period, and a difference counts when it has lasted for the second. Both grow with an
#: election timeout above one second.
WINDOW_S, LASTING_S = 2, 5
#: Between two reports while all is well. znoded 0.6 forgets a report after `WINDOW_S`.
QUIET_MS = 1000
#: A fault that needs no measuring counts after this. The others' next reports may show that they have it too.
PROMPT_S = 0.25
#: The pause between two moves doubles from `LASTING_S` up to this.
MAX_PAUSE_S = 120

#: All that znoded 0.5 sends and reads of a report.
RATES = Struct(">3q")
#: The last field is the length of the zone, which follows. A later release may add more.
_FIELDS = Struct(">13q2B5?B")


class Report(NamedTuple):
    #: See `Backpressure`: the own rate, and from a leader the quorum's and the index from which it needs a voter.
    write_rate: int = UNLIMITED
    quorum_rate: int = UNLIMITED
    needed_from_index: int = EVERYTHING
    committed_index: int = 0
    #: The median of its latest log writes (0: not measured), and the commit latency that it sees.
    fsync_ms: int = 0
    commit_ms: int = 0
    #: How late its reactor runs timers, at the median and at the third quartile; and the process' share of a core.
    lag_ms: int = 0
    high_lag_ms: int = 0
    cpu_percent: int = 0
    #: The round trip to the nearest quorum.
    distance_ms: int = 0
    #: The sender's clock; and the receiver's in its last report, plus the time since that came, or 0.
    sent_ms: int = 0
    echo_ms: int = 0
    #: The term for which an operator has made the receiver the leader.
    chosen_term: int = 0
    priority: int = 0
    #: Packet loss on the way to the best quorum.
    loss: int = NO_LOSS
    is_full: bool = False
    #: A write hangs, and a quorum has gone on without it.
    hangs: bool = False
    cannot_checkpoint: bool = False
    lacks_memory: bool = False
    #: It applies commits late, or is about to.
    is_behind: bool = False
    zone: str = ""

    def encode(self) -> bytes:
        zone = self.zone.encode()
        return _FIELDS.pack(*self[:-1], len(zone)) + zone

    @classmethod
    def decode(cls, payload: bytes) -> Report | None:
        """None if it is too short."""
        if len(payload) < _FIELDS.size:
            return None
        *fields, zone_bytes = _FIELDS.unpack_from(payload)
        return cls._make([*fields, payload[_FIELDS.size :][:zone_bytes].decode(errors="replace")])
