"""The Raft core's limits and timeouts. Time is counted in ticks, whose length the driver chooses."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Options:
    """The limits and timeouts of one Raft node. Raises ValueError for invalid values.

    - `election_ticks`: an election starts when the leader has been silent for one to two times this long.
    - `snapshot_ticks`: a snapshot transfer fails after this long without progress.
    - `message_bytes`: the approximate maximum size of one append.
    - `window_messages`, `window_bytes`: the limits on appends in flight to one follower.
    - `tail_bytes`: the limit on entries that are proposed but not committed.
    - `applying_bytes`: the limit on committed entries that were handed to the caller and still wait to be applied.
    - `ahead_bytes`: the limit on committed entries that are applied before they are durable on the local disk.
    - `applied_bytes`: the limit on applied entries that stay in memory.
    - `reads`: the limit on queued reads.
    """

    election_ticks: int = 10
    heartbeat_ticks: int = 1
    snapshot_ticks: int = 100
    message_bytes: int = 1 << 20
    window_messages: int = 4096
    window_bytes: int = 8 << 20
    tail_bytes: int = 64 << 20
    applying_bytes: int = 64 << 20
    ahead_bytes: int = 8 << 20
    applied_bytes: int = 256 << 20
    reads: int = 100_000

    def __post_init__(self) -> None:
        for name in self.__slots__:
            if getattr(self, name) < 1:
                raise ValueError(f"{name} is {getattr(self, name)}; it has to be at least 1")
        if self.heartbeat_ticks * 2 > self.election_ticks:
            raise ValueError(
                f"the election timeout is {self.election_ticks} ticks; it must be at least twice the heartbeat "
                f"interval of {self.heartbeat_ticks} ticks"
            )
