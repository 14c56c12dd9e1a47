"""Marks the data directory of a member that is catching up after its start."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress

from znoded.common.volume import CATCHING_UP_FILE
from znoded.member.empty_tree_guard import EmptyTreeGuard
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files

MARKER_CHECK_S = 0.1
#: How long a member tries to reach its cluster before it assumes that the cluster is down.
SEARCH_S = 3.0


class StartMarker:
    """Keeps the marker file `DATA/.catching-up` while a starting member catches up with a reachable cluster.

    The file is for schedulers that use one health check for both readiness and liveness. That check fails while the
    file exists, which delays a rolling update. The file is removed if no leader is found, and for good once the member
    has its configured role and a linearizable read succeeds. Otherwise the scheduler would restart the member.
    """

    def __init__(
        self, data_dir: str, replica: Replica, reactor: Reactor, guard: EmptyTreeGuard, on_waiting: Callable[[], None]
    ) -> None:
        """`on_waiting` is called once if the member's startup can go no further until other members have started."""
        self._on_waiting = on_waiting
        self._guard = guard
        self._path = os.path.join(data_dir, CATCHING_UP_FILE)
        self._replica = replica
        self._reactor = reactor
        self._search_end_s = 0.0
        self._is_marked: bool | None = None
        self._is_confirming = False
        self._timer = Periodic(reactor, self._check)

    def start(self) -> None:
        self._mark(True)
        self._timer.start(MARKER_CHECK_S, now=False)

    def stop(self) -> None:
        self._timer.stop()
        if self._is_marked:
            self._mark(False)

    def _check(self) -> None:
        replica, now_s = self._replica, self._reactor.seconds()
        if not (replica.has_joined or replica.waits_for_peers):
            return
        if not self._search_end_s and (replica.waits_for_peers or self._guard.why_waiting):
            self._on_waiting()
        if not self._search_end_s or replica.has_leader or (replica.lacks_role and not replica.has_joined):
            self._search_end_s = now_s + SEARCH_S
        self._mark(now_s < self._search_end_s)
        if replica.has_leader and not replica.lacks_role and not self._is_confirming:
            self._is_confirming = True
            replica.confirm_reads(self._read_confirmed)

    def _read_confirmed(self, is_confirmed: bool) -> None:
        self._is_confirming = False
        if is_confirmed and not self._replica.lacks_role:
            self.stop()

    def _mark(self, is_marked: bool) -> None:
        if is_marked != self._is_marked:
            with suppress(OSError):  # tried again at the next check
                if is_marked:
                    Files().make_directory(os.path.dirname(self._path))
                    open(self._path, "wb").close()
                elif os.path.exists(self._path):
                    os.remove(self._path)
                self._is_marked = is_marked
