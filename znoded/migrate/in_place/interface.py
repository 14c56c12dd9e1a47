"""What `znoded migrate run` gets from the command line: its options, a console, and a client of the admin listener."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from znoded.migrate.in_place.plan import Plan

POLL_S = 0.25
#: A wait is reported again, with what the member knows about it, after this time.
REMINDER_S = 20.0


@dataclass(frozen=True, slots=True)
class Options:
    """The options that the plan does not keep."""

    restart_command: str
    stop_command: str
    start_command: str | None
    timeout_s: float
    waive: tuple[str, ...]
    is_confirmed: bool
    is_undo: bool

    @property
    def after_timeout(self) -> str:
        return f"within {self.timeout_s:g} s (--command-timeout)"

    def until(self, condition: Callable[[], object]) -> bool:
        """False if the timeout comes first."""
        deadline_s = time.monotonic() + self.timeout_s
        while not condition():
            if time.monotonic() > deadline_s:
                return False
            time.sleep(POLL_S / 2)
        return True


class Admin(Protocol):
    """The admin listener of this machine's member. Its methods raise RequestFailed."""

    def json(self, method: str, path: str) -> Any:
        """A request that is answered at once."""

    def request(self, method: str, step: str = "", *, waive: Sequence[str] = ()) -> Any:
        """A request to /migration/STEP, which may take long."""

    def take_step(self, step: str, waive: Sequence[str]) -> Any:
        """A POST to /migration/STEP. The operator is shown the problems that were waived."""

    def snapshot(self, zxid: int) -> AbstractContextManager[Iterator[bytes]]:
        """The frozen tree in ZooKeeper's format. Reading it raises OSError or HTTPException."""


class Console(Protocol):
    """The operator's terminal, or a supervisor's log. `is_lost`: the terminal was closed."""

    has_terminal: bool
    is_lost: bool

    def say(self, text: str) -> None: ...

    def warn(self, text: str) -> None: ...

    def confirm(self, question: str) -> bool:
        """Raises KeyboardInterrupt without an answer."""

    def was_terminated(self) -> bool:
        """Whether a KeyboardInterrupt came from SIGTERM."""

    def show_verdict(self, verdict: dict[str, Any]) -> None: ...

    def show_done(self, plan: Plan, unused: list[str], *, is_supervised: bool, is_finished: bool) -> None:
        """`unused` are the options whose commands were not run."""

    def show_undone(self, plan: Plan, work_dir: Path, renamed: Path) -> None: ...


class Progress:
    """Prints each step once, and a long wait now and then."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._text, self._printed_s = "", 0.0

    def show(self, text: str, details: Callable[[], list[str]] = list) -> None:
        if text == self._text and time.monotonic() < self._printed_s + REMINDER_S:
            return
        lines = [f"{time.strftime('%X %Z')} {text}", *(details() if text == self._text else ())]
        self._text, self._printed_s = text, time.monotonic()
        self._console.say("\n  ".join(lines))
