"""The state of a zoo.cfg translation, and parsers for the values of ZooKeeper's settings."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from znoded.common.addresses import MAX_PORT
from znoded.config.values import Problem, shown
from znoded.config.zoo_cfg.shell import UNKNOWN

Value = TypeVar("Value")


@dataclass(frozen=True, slots=True)
class Setting:
    """One key of zoo.cfg, or one system property without its prefix `zookeeper.`."""

    key: str
    value: str
    #: The file or environment variable with the JVM flag that sets it; empty for a key of zoo.cfg.
    source: str = ""
    #: The value as written in zoo.cfg, with its escapes.
    raw: str = ""

    @property
    def name(self) -> str:
        """The setting's name in messages: its key and, for a JVM flag, the file or variable that sets it."""
        key = self.key if self.key.isprintable() and 0 < len(self.key) <= 80 else shown(self.key)
        return f"{key} (in {self.source})" if self.source else key


@dataclass(frozen=True, slots=True)
class Jvm:
    """The flags and working directory of a running ZooKeeper's JVM. The defaults mean that no process was found."""

    #: The process's name in messages.
    name: str = ""
    #: The JVM's flags, in order. The last flag for a property wins.
    flags: tuple[str, ...] = field(default=(), repr=False)
    #: The JVM's working directory; empty to use the current directory.
    directory: str = ""
    #: Why `flags` may be incomplete; empty if they are complete.
    gap: str = "no Java process that this user can see runs ZooKeeper with this zoo.cfg"


NO_JVM = Jvm()


class Ignored(ValueError):
    """Raised by a converter for a value that ZooKeeper ignores too. The message gives the reason."""


@dataclass(slots=True)
class Translation:
    """A zoo.cfg being translated: ZooKeeper's settings, and the znoded tables, notes and problems produced so far."""

    path: str
    overrides: Mapping[str, object]
    #: Whether to skip settings that ZooKeeper ignores. Otherwise they are applied as the user intended.
    as_zookeeper: bool = False
    jvm: Jvm = NO_JVM
    settings: dict[str, Setting] = field(default_factory=dict)
    #: JVM flags that a shell script sets only conditionally.
    conditional: list[Setting] = field(default_factory=list)
    #: The output: nested tables, as if read from TOML.
    table: dict[str, Any] = field(default_factory=dict)
    #: Dotted key of the table -> the name of the setting that it came from.
    origins: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    #: The keys that a step has dealt with.
    handled: set[str] = field(default_factory=set)

    def text(self, key: str) -> str | None:
        """Return a ZooKeeper setting's value, and note its use. None if it is absent or set by a shell's `$(...)`."""
        self.handled.add(key)
        setting = self.settings.get(key)
        if setting and setting.source and UNKNOWN in setting.value:
            self.refuse(key, "its value comes from a shell command, which znoded does not run; write the value itself")
            return None
        return setting.value if setting else None

    def get(self, key: str, convert: Callable[[str], Value]) -> Value | None:
        """Return a setting's value parsed by `convert`, or None if it is absent or unusable. Mark it handled.

        `convert` raises `Ignored`, which adds a note, or ValueError with the expected form, which adds a problem.
        """
        text = self.text(key)
        try:
            return None if text is None else convert(text)
        except Ignored as why:
            self.note(key, f"{shown(text)} has no effect, {why}")
        except ValueError as expected:
            hint = "; a comment needs a line of its own" if "#" in str(text) else ""
            self.refuse(key, f"{shown(text)} is invalid: it must be {expected}{hint}")
        return None

    def locate(self, path: str) -> str:
        """Resolve `path` against ZooKeeper's working directory; if not found there, against zoo.cfg's directory."""
        found = os.path.join(self.jvm.directory, path)
        return found if os.path.exists(found) else os.path.join(os.path.dirname(self.path), path)

    def matching(self, pattern: str) -> list[str]:
        """Return the sorted keys of the settings that fully match a regular expression."""
        return sorted(key for key in self.settings if re.fullmatch(pattern, key, re.DOTALL))

    def put(self, dotted: str, value: object, key: str) -> None:
        """Set a dotted key in the output table, and record that it came from the ZooKeeper setting `key`."""
        *tables, name = dotted.split(".")
        inner = self.table
        for table in tables:
            inner = inner.setdefault(table, {})
        inner[name] = value
        self.origins[dotted] = self._name(key)

    def result(self, dotted: str) -> Any:
        """Return the value that a dotted znoded key has so far, from the command line or from zoo.cfg, or None."""
        if dotted in self.overrides:
            return self.overrides[dotted]
        inner: Any = self.table
        for name in dotted.split("."):
            inner = inner.get(name) if isinstance(inner, dict) else None
        return inner

    def note(self, key: str, message: str) -> None:
        """Add a note about a setting for the operator, and mark the setting handled."""
        self.handled.add(key)
        self.notes.append(f"{self._name(key)}: {message}")

    def refuse(self, key: str, message: str, cause: Exception | None = None) -> None:
        """Record a problem with a setting, which prevents startup. `cause` is any error from reading its file."""
        self.handled.add(key)
        self.problems.append(Problem(self._name(key), message, isinstance(cause, FileNotFoundError)))

    def _name(self, key: str) -> str:
        return self.settings[key].name if key in self.settings else key


def integer(text: str) -> int:
    """Parse a decimal integer, as ZooKeeper does for its own zoo.cfg keys. Raises ValueError."""
    if re.fullmatch(r"[+-]?[0-9]{1,18}", text):
        return int(text)
    raise ValueError("a whole number")


def property_integer(text: str) -> int:
    """Parse a decimal, hex or octal system property. Raises `Ignored` otherwise, as Java then uses the default."""
    for pattern, base in ((r"(?:0[xX]|#)([0-9A-Fa-f]{1,15})", 16), (r"0([0-7]{1,18})", 8), (r"(0|[1-9]\d{0,17})", 10)):
        if match := re.fullmatch(f"([+-]?){pattern}", text):
            return int(match[1] + match[2], base)
    raise Ignored("as in ZooKeeper: it is not a whole number")


def port(text: str) -> int:
    """Parse a port number. Raises ValueError."""
    if re.fullmatch(r"\+?[0-9]{1,18}", text) and int(text) <= MAX_PORT:
        return int(text)
    raise ValueError(f"a port, a whole number from 0 to {MAX_PORT}")


def boolean(text: str) -> bool:
    """Parse `true` or `false`, ignoring case, as ZooKeeper does for its own zoo.cfg keys. Raises ValueError."""
    if text.lower() in ("true", "false"):
        return text.lower() == "true"
    raise ValueError("true or false")


def property_boolean(text: str) -> bool:
    """Parse a boolean system property. As in Java, anything but `true` is false."""
    return text.lower() == "true"


def is_on(text: str) -> bool:
    """Return whether a security flag is meant to be on. Unlike ZooKeeper, also accept `yes` or `true # comment`."""
    return re.match(r"""["']?(true|yes|on|1)\b""", text, re.IGNORECASE) is not None


def names(text: str) -> list[str]:
    """Split a comma-separated list, dropping empty items."""
    return [name.strip() for name in text.split(",") if name.strip()]
