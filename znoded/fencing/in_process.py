"""An in-memory fencing guard, for a resource that one process owns."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from znoded.fencing.errors import StaleToken
from znoded.fencing.tokens import Token, token_number
from znoded.library_core.forks import Origin


class InProcessGuard:
    """Remembers the highest token per object for as long as the process lives; a few dozen bytes for each.

    In a forked process its methods raise ForkError, since a copy would not see the tokens of the other processes.
    """

    def __init__(self) -> None:
        self._highest: dict[str, int] = {}
        self._users: dict[str, int] = {}  # the id of the thread that is inside `holding`, by object
        self._changed = threading.Condition()
        self._origin = Origin()

    @contextmanager
    def holding(self, object_name: str, token: Token) -> Iterator[None]:
        """Check `token`, and lock the object for the `with` block. Lower tokens are rejected from then on.

        Blocks for different objects may nest, if all threads take the objects in the same order. Raises StaleToken if a
        higher token was seen, and RuntimeError if nested for the same object, which would deadlock. Raises TypeError or
        ValueError if the token is neither a whole number nor its decimal text.
        """
        self._check_process()
        token = token_number(token)
        thread = threading.get_ident()
        with self._changed:
            if self._users.get(object_name) == thread:
                raise RuntimeError(f"this thread is already inside a guarded block of {object_name}")
            self._changed.wait_for(lambda: object_name not in self._users)
            highest = self._highest.get(object_name, token)
            if token < highest:
                raise StaleToken(object_name, token, highest)
            self._highest[object_name] = token
            self._users[object_name] = thread
        try:
            yield
        finally:
            if not self._origin.is_inherited:  # in a child, a thread that no longer exists may hold the lock
                with self._changed:
                    del self._users[object_name]
                    self._changed.notify_all()

    def highest(self, object_name: str) -> int | None:
        """Return the highest token accepted for the object, or None if there was none."""
        self._check_process()
        return self._highest.get(object_name)

    def _check_process(self) -> None:
        self._origin.check(
            "this InProcessGuard",
            "a copy in each process fences nothing. Use FencingGuard, or make it in the one process that writes",
        )
