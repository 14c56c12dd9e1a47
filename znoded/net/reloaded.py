"""Reloads a value when its files change, so that certificates, keys and secrets can be renewed in place."""

from __future__ import annotations

import time
from collections.abc import Callable, Hashable, Sequence
from typing import Any, Generic, TypeVar, cast

from twisted.logger import Logger

from znoded.common.input_files import Stamp, stamp_of
from znoded.net.blocking import BlockingCall, uses_threads, wait_at_start

CHECK_INTERVAL_S = 1.0

log = Logger()

Value = TypeVar("Value")

_shared: dict[Hashable, Any] = {}


class Reloaded(Generic[Value]):
    """A value that is loaded from files and reloaded when they change.

    A server checks the files in a thread, twice a second. Elsewhere an access checks them, at most once a second.
    Each check follows symbolic links, so it detects the swap of `..data` in a Kubernetes volume. While the files are
    unusable or hang, the last good value is kept. An error is logged once.
    """

    def __init__(
        self,
        paths: Sequence[str],
        load: Callable[[], Value],
        clock: Callable[[], float] = time.monotonic,
        is_outdated: Callable[[Value], bool] = lambda value: False,
        subject: str = "",
        fallback: Value | None = None,
    ) -> None:
        """Load the first value. If `load` raises ValueError (unusable files), use `fallback`, or re-raise without one.

        If `is_outdated(value)` is true, the value is reloaded even if its files are unchanged. `subject` names the
        value in log messages; the default is the list of `paths`.
        """
        self._is_outdated = is_outdated
        self._paths = paths
        self._subject = subject or ", ".join(dict.fromkeys(paths))
        self._load = load
        self._clock = clock
        self._loaded: list[Stamp] | None = wait_at_start(self._subject, self._stamps)
        self._reported: list[Stamp] | None = None
        #: Whether the last reload found the files unusable.
        self.has_failed = False
        try:
            self._value = wait_at_start(self._subject, load)
        except ValueError:
            if fallback is None:
                raise
            self._value, self._loaded = fallback, None
        self._checked_s = clock()
        self._check = BlockingCall(self._subject, self._reload_if_changed)
        self._check.poll()

    def current(self) -> Value:
        """Return the last value that loaded successfully."""
        now_s = self._clock()
        if not uses_threads() and now_s - self._checked_s >= CHECK_INTERVAL_S:
            self._checked_s = now_s
            self._reload_if_changed()
        return self._value

    def _reload_if_changed(self) -> None:
        stamps = self._stamps()  # stat before reading, so that the next check sees a concurrent change
        if stamps == self._loaded and not self._is_outdated(self._value):
            self.has_failed = False
            return
        try:
            self._value = self._load()
        except ValueError as error:
            if stamps != self._reported:
                log.error("cannot reload: {error}; the previous content stays in force", error=error)
            self._reported, self.has_failed = stamps, True
        else:
            self._loaded, self.has_failed = stamps, False
            log.info("reloaded {subject}", subject=self._subject)

    def _stamps(self) -> list[Stamp]:
        return [stamp_of(path) for path in self._paths]


class ReloadedSecret(Reloaded[bytes]):
    """A secret in a file; `bytes(secret)` is its current content."""

    def __bytes__(self) -> bytes:
        return self.current()


def shared(key: Hashable, make: Callable[[], Value]) -> Value:
    """Return `make()`. A server makes one value for each `key`, so that a later user need not wait for the files."""
    if not uses_threads():
        return make()
    if key not in _shared:
        _shared[key] = make()
    return cast(Value, _shared[key])
