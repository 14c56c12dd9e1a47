"""The objects that the CLI passes to `znoded migrate run`: its options, a console, and an admin client."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, TypeVar

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.migration import Verification, Waivers
from znoded.migrate.in_place.plan import Plan

POLL_S = 0.25
#: The interval at which an unchanged progress message is repeated, with details.
REMINDER_S = 20.0


@dataclass(frozen=True, slots=True)
class Options:
    """The options of `znoded migrate run` that apply to one invocation, and are not saved for the next."""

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

    def wait_until(self, condition: Callable[[], object]) -> bool:
        """Poll until `condition` holds, and return True. Return False after `timeout_s`."""
        deadline_s = time.monotonic() + self.timeout_s
        while not condition():
            if time.monotonic() > deadline_s:
                return False
            time.sleep(POLL_S / 2)
        return True


T = TypeVar("T")
W = TypeVar("W", bound=Waivers)


class Admin(Protocol):
    """A client for the admin listener of the local member. Its methods raise RequestFailed."""

    def json(self, endpoint: Endpoint[T]) -> T:
        """Send a request that the member answers at once, and return the JSON response."""

    def request(self, endpoint: Endpoint[T], *, waive: Sequence[str] = ()) -> T:
        """Send a request with a long timeout, and return the JSON response."""

    def take_step(self, step: Endpoint[W], waive: Sequence[str]) -> W:
        """POST a migration `step`, ignoring the checks in `waive`. Print ignored problems, and return the reply."""

    def snapshot(self, zxid: int) -> AbstractContextManager[Iterator[bytes]]:
        """Stream the tree, stopped at `zxid`, as a ZooKeeper snapshot. Reading raises OSError or HTTPException."""


class Console(Protocol):
    """The output and prompts of `znoded migrate run`, on a terminal or in a log. `is_lost`: the terminal was closed."""

    has_terminal: bool
    is_lost: bool

    def echo(self, text: str) -> None: ...

    def warn(self, text: str) -> None: ...

    def confirm(self, question: str) -> bool:
        """Ask the operator a yes/no question. Raises KeyboardInterrupt on Ctrl-C or end of input."""

    def was_terminated(self) -> bool:
        """Return whether the KeyboardInterrupt was caused by SIGTERM."""

    def show_verdict(self, verdict: Verification) -> None: ...

    def show_done(self, plan: Plan, unused: list[str], *, is_supervised: bool, is_finished: bool) -> None:
        """Print what to do after a migration. `unused` names the flags, like --stop-command, that were never run."""

    def show_undone(self, plan: Plan, work_dir: Path, renamed: Path) -> None: ...


class Progress:
    """Prints progress messages. An unchanged message is repeated only every `REMINDER_S`, with details."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._text, self._printed_s = "", 0.0

    def show(self, text: str, details: Callable[[], list[str]] = list) -> None:
        if text == self._text and time.monotonic() < self._printed_s + REMINDER_S:
            return
        lines = [f"{time.strftime('%X %Z')} {text}", *(details() if text == self._text else ())]
        self._text, self._printed_s = text, time.monotonic()
        self._console.echo("\n  ".join(lines))
