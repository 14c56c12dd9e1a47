"""Runs a task whenever this process leads an election."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

from znoded.client.candidate import Candidate
from znoded.client.locks import Held
from znoded.client.runner import Options, Run, Runner
from znoded.library_core.config_cache import normalized
from znoded.library_core.leading import check_task

if TYPE_CHECKING:
    from znoded.client.client import Client


class FencedLeader(Runner):
    """Campaigns in an election, and runs a task whenever it leads. `Client.lead` makes one.

    The task is cancelled at a loss and at `close`, and the lock is released when it has ended. If it returns or raises
    earlier, the leader resigns. A second later it queues again, until `close`.
    """

    def __init__(self, client: Client, path: str, task: Callable[[Held], Awaitable[object]], options: Options) -> None:
        check_task(task, "held")
        super().__init__(client, normalized(path), options)
        self._task = task
        self._candidate: Candidate | None = None

    @property
    def lease(self) -> Held | None:
        """The lock of the running task; None if none runs."""
        return self._candidate.lease if self._candidate else None

    def _prepare(self, run: Run) -> Callable[[], Awaitable[None]]:
        self._candidate = candidate = Candidate(run, self.path, self._task)
        run.on_stop = candidate.stop
        return partial(candidate.loop, tries_first=True)
