"""Detects that this process runs on a copy of a data directory while the original member is still running.

The check ends once this process has seen a leader: the cluster has then accepted it as the holder of its raft id.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable
from math import ceil

from twisted.logger import Logger

from znoded.zab_raft.causes import Cause
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.options import ReplicaOptions

_log = Logger()

PROBE_MS = 1000
#: The number of probe periods with refusals that proves a copy. Late packets of a previous process explain fewer.
MAX_REFUSED_PERIODS = 10


class CopyCheck:
    """Detects that the data directory is a copy of a running member's, and then calls `on_copy(evidence)`."""

    def __init__(self, peers: Peers, options: ReplicaOptions, on_copy: Callable[[str], None]) -> None:
        self._peers = peers
        self._options = options
        self._on_copy = on_copy
        self._period_ticks = ceil(PROBE_MS / options.heartbeat_ms)
        self._ticks = 0
        self._has_warned = False
        self._refused_periods: set[int] = set()

    def tick(self) -> None:
        """Look for another process that runs as this member, and call `on_copy` if the peers keep reporting one.

        Called every heartbeat until a leader is seen.
        """
        placement = self._peers.placement
        if not placement.is_confirmed and self._ticks % self._period_ticks == 0:
            self._peers.probe_own_address()
        self._ticks += 1
        if len(self._refused_periods) >= MAX_REFUSED_PERIODS:
            self._on_copy("the other members are connected to its original")
        elif not (self._has_warned or placement.awaits_probe) and placement.avoided:
            self._has_warned = True
            _log.warn(
                "the cluster has moved, or this data directory is a copy: the membership has {avoided}, which this "
                "member does not dial. It needs a quorum at the addresses in its file; to reach members that have not "
                "moved, list them where they are. {advice}",
                event="moved_or_copied",
                avoided=", ".join(sorted(placement.avoided)),
                advice=advice_for_copy(self._options),
            )

    def original_answers(self, address: str) -> None:
        self._on_copy(f"its original answers at {address}")

    def refused(self, cause: Cause | None) -> None:
        """Count a refusal in which a peer says that another process has this raft id. Many mean that this is a copy.

        A plain "already connected" (`HELD`) is not counted if this process is the one at the member's address in the
        membership. It is then the original, and waits for the other process to exit.
        """
        if cause is Cause.HELD_ELSEWHERE or (cause is Cause.HELD and not self._peers.placement.is_confirmed):
            self._refused_periods.add(self._ticks // self._period_ticks)


def advice_for_copy(options: ReplicaOptions) -> str:
    """Return advice on turning a copied data directory into a separate cluster.

    The suggested command only reads the copy, and opens no connection.
    """
    source, member = shlex.quote(options.storage.data_dir), options.storage.member
    if options.storage.log_dir:
        source += f" --log-dir {shlex.quote(options.storage.log_dir)}"
    return (
        f"To make copies a cluster of their own, run `znoded restore {source} --data-dir NEW --member {member}` and "
        "start this member on NEW, and do the same for the other copies"
    )
