"""Decides which copy of a subtree an application sees: the last valid one from the cluster, or else the saved one.

The recipes and the HTTP API client both use this. They only read the subtree, and wait.
"""

from __future__ import annotations

import inspect
import logging
import math
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Generic, TypeVar, cast

from znoded.library_core import config_file
from znoded.library_core.following import ConfigUnavailable, is_refusal

T = TypeVar("T")
#: The data of each znode, by its path relative to the root.
Znodes = Mapping[str, bytes]

MAX_ZNODES = 10_000
MAX_BYTES = 16 << 20
#: How long `start` waits for the cluster's value if a saved value is available as a fallback.
SAVED_TIMEOUT_S = 2.0


def check_size(root: str, count: int, size_bytes: int) -> None:
    """Raise ConfigUnavailable if the subtree at `root` is too large to be cached."""
    if count > MAX_ZNODES or size_bytes > MAX_BYTES:
        raise ConfigUnavailable(f"{root} has more than {MAX_ZNODES} znodes or {MAX_BYTES >> 20} MiB")


def normalized(path: str) -> str:
    """Return `path` without empty names, as watch events have it. Raises ValueError unless it is absolute."""
    names = [name for name in path.split("/") if name]
    if not path.startswith("/") or "." in names or ".." in names:
        raise ValueError(f"path is {path!r}; it must start with /, and have no name . or ..")
    return "/" + "/".join(names)


def check_seconds(name: str, time_s: float | None) -> None:
    """Raise ValueError unless the argument `name` is a duration."""
    if time_s is None or not 0 <= time_s < math.inf:
        raise ValueError(f"{name} is {time_s}; it must be a finite number of seconds, 0 or more")


class ConfigOptions(Generic[T]):
    """The checked arguments of a cached configuration. Raises ValueError."""

    def __init__(
        self,
        path: str,
        validate: Callable[[Znodes], T] | None,
        cache_file: str | os.PathLike[str] | None,
        on_change: Callable[[T], object] | None,
        jitter_s: float,
        timeout_s: float,
    ) -> None:
        self.path = normalized(path)
        check_seconds("jitter_s", jitter_s)
        check_seconds("timeout_s", timeout_s)
        for name, callback in (("validate", validate), ("on_change", on_change)):
            if inspect.iscoroutinefunction(callback):
                raise ValueError(f"{name} is an async function, and is not awaited; pass a plain one")
        self.validate = validate
        self.file = None if cache_file is None else Path(cache_file).expanduser().absolute()
        self.on_change = on_change
        self.jitter_s = jitter_s
        self.timeout_s = timeout_s


class ConfigCache(Generic[T]):
    """Holds the last accepted value of a subtree, from one `start` until `close`.

    The file names the path with its `chroot`, so that all clients can share it. A forked process goes on with the value
    of the cache that it has `inherited`.
    """

    def __init__(
        self, options: ConfigOptions[T], log: logging.Logger, chroot: str = "", inherited: ConfigCache[T] | None = None
    ) -> None:
        self.accepted: tuple[Znodes, T] | None = inherited.accepted if inherited else None
        #: Identifies the znode above a service. It is saved with the value.
        self.parent: str | None = inherited.parent if inherited else None
        self.error: Exception | None = None
        self._options = options
        self._log = log
        self._path = options.path
        self._full_path = (chroot + options.path).rstrip("/") or "/"
        self._fallback = self.accepted
        self._saved = (self.accepted[0], self.parent) if self.accepted else None
        #: The last exception of `validate`, which is no refusal whatever its type.
        self._rejection: Exception | None = None

    @property
    def last_good(self) -> Znodes:
        """The znodes that the application has, or would get from the file."""
        valid = self.accepted or self._fallback
        return valid[0] if valid else {}

    @property
    def is_start_decided(self) -> bool:
        """Whether `start` need not wait any longer, now that a read has ended: it has a value, or a refusal."""
        return self.accepted is not None or self._fallback is not None or self._is_refused

    @property
    def _is_refused(self) -> bool:
        return self.error is not None and self.error is not self._rejection and is_refusal(self.error)

    def read_file(self) -> config_file.Saved | Exception | None:
        """Return the znodes in the file, or why they cannot be used; None if there is no file or no need of it."""
        file = self._options.file
        if file is None or self._fallback is not None:
            return None
        try:
            return config_file.load(file, self._full_path)
        except Exception as error:
            return error if os.path.exists(file) else None

    def load(self, saved: config_file.Saved | Exception | None) -> float:
        """Take the result of `read_file` as the fallback if it is valid. Return how long `start` waits for a read.

        Call this before the first read, which may need to know the `last_good` value.
        """
        try:
            if isinstance(saved, Exception):
                raise saved
            if saved is not None:
                self._fallback = self.validated(saved)
                self._saved, self.parent = (saved, saved.parent), saved.parent
        except Exception as error:
            self._log.warning("%s: ignoring %s: %r", self._path, self._options.file, error)
        return min(self._options.timeout_s, SAVED_TIMEOUT_S if self._fallback else math.inf)

    def fall_back(self) -> None:
        """Publish the saved value if none has been read, after the wait of `start`. Raises ConfigUnavailable."""
        if self.accepted is not None:
            return
        cause = repr(self.error) if self.error else "no answer from the cluster"
        if self._fallback is None:
            waited = "" if self._is_refused else f" within {self._options.timeout_s:g} s"
            raise ConfigUnavailable(f"no value of {self._path}{waited}, and none is saved: {cause}") from self.error
        self._log.warning("%s: starting with the value saved in %s: %s", self._path, self._options.file, cause)
        self.publish(self._fallback)

    def validated(self, znodes: Znodes) -> tuple[Znodes, T]:
        """Return `znodes` with their value. Raises whatever `validate` does. Unchanged znodes are not validated."""
        if self.accepted and self.accepted[0] == znodes:
            return self.accepted
        znodes, validate = MappingProxyType(znodes), self._options.validate
        try:
            return znodes, validate(znodes) if validate else cast("T", znodes)
        except Exception as error:
            self._rejection = error
            raise

    def needs_saving(self, znodes: Znodes) -> bool:
        return self._options.file is not None and (znodes, self.parent) != self._saved

    def save(self, znodes: Znodes) -> bool:
        """Write `znodes` to the file, unless it has them. Return False if that failed. Call this before `publish`."""
        file = self._options.file
        if file is not None and self.needs_saving(znodes):
            try:
                config_file.save(file, self._full_path, znodes, self.parent)
            except OSError as error:
                if self.accepted is None or self.accepted[0] != znodes:
                    self._log.warning("%s: cannot save the value in %s: %s", self._path, file, error)
                return False
            self._saved = znodes, self.parent
        return True

    def publish(self, valid: tuple[Znodes, T], on_set: Callable[[], object] = lambda: None) -> None:
        """Make a result of `validated` the value, call `on_set`, and then `on_change` if the value is new."""
        is_new = self.accepted is None or self.accepted[0] != valid[0]
        if is_new:
            self.accepted = valid
        on_set()
        if is_new and self._options.on_change is not None:
            try:
                self._options.on_change(valid[1])
            except Exception:
                self._log.exception("on_change failed for %s", self._path)

    def fail(self, error: Exception) -> None:
        """Note why the value cannot be refreshed, and log it unless that was the reason already."""
        if repr(error) != repr(self.error):
            self._log.warning("%s: keeping the last good value: %r", self._path, error)
        self.error = error


def value_of(cache: ConfigCache[T] | None, path: str) -> T:
    """Return the accepted value. Raises ConfigUnavailable if there is none yet."""
    if cache is None or cache.accepted is None:
        raise ConfigUnavailable(f"no value of {path} yet: call start(), or use a with block")
    return cache.accepted[1]
