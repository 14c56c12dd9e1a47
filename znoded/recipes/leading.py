"""Runs a task whenever this process leads an election."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from znoded.library_core.config_cache import normalized
from znoded.library_core.leading import identifier_or_default
from znoded.library_core.tenure import GRACE_S
from znoded.recipes.candidate import Candidate, check_thread_task
from znoded.recipes.election import Candidacy
from znoded.recipes.lease import Lease, OnStanding
from znoded.recipes.runner import Run, Runner

_CONNECT_POLL_S = 0.01


class FencedLeader(Runner):
    """Campaigns in the election at `path`, and runs `task(lease, stop)` on a thread whenever it leads.

    `stop` is an event that is set at a loss and at `close`. The task must then return, after which the lock is
    released. If it returns or raises earlier, the leader resigns. A second later it queues again, until `close`.
    `identifier` is "HOST:PID" by default. `timeout_s` limits `start`. The other arguments are those of FencedLock.
    After a fork, the candidate stays with the parent.
    """

    def __init__(
        self,
        client: Any,
        path: str,
        task: Callable[[Lease, Any], object],
        identifier: str = "",
        *,
        grace_s: float = GRACE_S,
        on_standing: OnStanding | None = None,
        survive_outage: bool = False,
        timeout_s: float = 10.0,
    ) -> None:
        check_thread_task(task, "lease", "stop")
        super().__init__(client, normalized(path), identifier, timeout_s)
        self._task = task
        self._new_lock = partial(Candidacy, grace_s=grace_s, on_standing=on_standing, survive_outage=survive_outage)
        self._candidate: Candidate | None = None

    @property
    def lease(self) -> Lease | None:
        """The lease of the running task; None if none runs."""
        return self._candidate.lease if self._candidate else None

    def _prepare(self, run: Run) -> Callable[[], None]:
        lock = self._new_lock(run.client, self.path, identifier_or_default(self._identifier))
        self._candidate = candidate = Candidate(run, lock, self._task)
        run.on_stop = candidate.stop

        def campaign() -> None:
            while not (run.client.connected or run.connection.refusal or run.is_inherited):
                if run.stopping.wait(_CONNECT_POLL_S):
                    return
            candidate.loop(tries_first=True)

        return campaign
