"""The health report that each member sends to all other members, and its encoding."""

from __future__ import annotations

from struct import Struct
from typing import NamedTuple

from znoded.zab_raft.core.quorum import MAX_INDEX

UNLIMITED = UNREACHABLE = MAX_INDEX
NO_LOSS, SOME_LOSS, SEVERE_LOSS = range(3)
#: The measurement window, and how long a difference must persist before it counts. Both scale with an
#: election timeout above one second.
WINDOW_S, LASTING_S = 2, 5
#: The report interval while all members are healthy. It must be shorter than `WINDOW_S`.
QUIET_MS = 1000
#: How long a definite fault, such as a full disk, must persist. The next reports may show that other members share it.
PROMPT_S = 0.25
#: The maximum backoff between two moves of the leadership or of clients. It doubles from `LASTING_S`.
MAX_PAUSE_S = 120

#: The last field is the length of the zone, which follows. Then come the `_FLAGS` on files; more may be added.
_FIELDS = Struct(">13q2B5?B")
_FLAGS = Struct("2?")


class Report(NamedTuple):
    """One member's measurements of its own health."""

    #: See `Backpressure`. The sender's write rate limit; from a leader also the quorum's limit, and the log index from
    #: which a voter is needed for the quorum.
    write_rate: int = UNLIMITED
    quorum_rate: int = UNLIMITED
    needed_from_index: int = MAX_INDEX
    committed_index: int = 0
    #: The median duration of recent log writes (0: not measured), and the commit latency at the sender.
    fsync_ms: int = 0
    commit_ms: int = 0
    #: The reactor's timer lag (median and third quartile), and the process' CPU use in percent of a core.
    lag_ms: int = 0
    high_lag_ms: int = 0
    cpu_percent: int = 0
    #: The round trip to the nearest quorum.
    distance_ms: int = 0
    #: For round-trip times: the sender's clock, and the receiver's last `sent_ms` plus the time since it arrived, or 0.
    sent_ms: int = 0
    echo_ms: int = 0
    #: The term for which an operator has made the receiver the leader.
    chosen_term: int = 0
    priority: int = 0
    #: Packet loss on the way to the best quorum.
    loss: int = NO_LOSS
    is_full: bool = False
    #: Whether a log write hangs while a quorum has committed without it.
    hangs: bool = False
    cannot_checkpoint: bool = False
    lacks_memory: bool = False
    #: Whether the sender applies commits late, or is about to.
    is_behind: bool = False
    zone: str = ""
    #: Whether the sender has just seen that its data files are in place.
    has_files: bool = False
    #: Whether a start would not find the sender's data.
    has_lost_files: bool = False

    def encode(self) -> bytes:
        zone = self.zone.encode()
        return _FIELDS.pack(*self[:-3], len(zone)) + zone + _FLAGS.pack(*self[-2:])

    @classmethod
    def decode(cls, payload: bytes) -> Report | None:
        """Decode a member's health report. Return None if the payload is too short."""
        if len(payload) < _FIELDS.size:
            return None
        *fields, zone_bytes = _FIELDS.unpack_from(payload)
        zone_end = _FIELDS.size + zone_bytes
        if len(payload) < zone_end + _FLAGS.size:
            return None
        zone = payload[_FIELDS.size : zone_end].decode(errors="replace")
        return cls._make([*fields, zone, *_FLAGS.unpack_from(payload, zone_end)])
