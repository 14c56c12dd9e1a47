"""ZooKeeper's settings from all their sources, and what has been made of them so far."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from znoded.common.addresses import PORT_MOST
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
    #: The value with its escapes, as it stands in zoo.cfg.
    raw: str = ""

    @property
    def name(self) -> str:
        """How messages call it."""
        key = self.key if self.key.isprintable() and 0 < len(self.key) <= 80 else shown(self.key)
        return f"{key} (in {self.source})" if self.source else key


@dataclass(frozen=True, slots=True)
class Jvm:
    """What is known of a running ZooKeeper's process. The default is for none."""

    #: How messages call it.
    name: str = ""
    #: Of two for one property the later counts.
    flags: tuple[str, ...] = field(default=(), repr=False)
    #: Its working directory; empty for ours.
    directory: str = ""
    #: Why it may have more flags; empty if these are all.
    gap: str = "no Java process that this user can see runs ZooKeeper with this zoo.cfg"


NO_JVM = Jvm()


class Ignored(ValueError):
    """Raised by a converter for a value that ZooKeeper passes over too. Its text says why."""


@dataclass(slots=True)
class Translation:
    """What a zoo.cfg says, in the terms of `znoded.config.schema`."""

    path: str
    overrides: Mapping[str, object]
    #: Whether a setting that ZooKeeper ignores is left out. Otherwise it counts as its author meant it.
    as_zookeeper: bool = False
    jvm: Jvm = NO_JVM
    settings: dict[str, Setting] = field(default_factory=dict)
    #: JVM flags that hold or not, depending on conditions in a shell script.
    conditional: list[Setting] = field(default_factory=list)
    #: Nested tables, as from TOML.
    table: dict[str, Any] = field(default_factory=dict)
    #: Dotted key of the table -> the name of the setting that it came from.
    origins: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    #: The keys that a step has dealt with.
    handled: set[str] = field(default_factory=set)

    def text(self, key: str) -> str | None:
        """The value of a setting, which counts as handled from now on; None if it is absent or cannot be known."""
        self.handled.add(key)
        setting = self.settings.get(key)
        if setting and setting.source and UNKNOWN in setting.value:
            self.refuse(key, "its value comes from a shell command, which znoded does not run; write the value itself")
            return None
        return setting.value if setting else None

    def get(self, key: str, convert: Callable[[str], Value]) -> Value | None:
        """As `text`, converted. `convert` raises `Ignored`, or ValueError with what it expects."""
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
        """Find a file in ZooKeeper's working directory. That may not be known, so else it is beside zoo.cfg."""
        found = os.path.join(self.jvm.directory, path)
        return found if os.path.exists(found) else os.path.join(os.path.dirname(self.path), path)

    def matching(self, pattern: str) -> list[str]:
        """The keys that match a regular expression."""
        return sorted(key for key in self.settings if re.fullmatch(pattern, key, re.DOTALL))

    def put(self, dotted: str, value: object, key: str) -> None:
        """Set a dotted key of the table, and remember which setting it came from."""
        *tables, name = dotted.split(".")
        inner = self.table
        for table in tables:
            inner = inner.setdefault(table, {})
        inner[name] = value
        self.origins[dotted] = self._name(key)

    def result(self, dotted: str) -> Any:
        """What the command line or an earlier step gave a dotted key; None if neither did."""
        if dotted in self.overrides:
            return self.overrides[dotted]
        inner: Any = self.table
        for name in dotted.split("."):
            inner = inner.get(name) if isinstance(inner, dict) else None
        return inner

    def note(self, key: str, message: str) -> None:
        """Tell the operator something about a setting."""
        self.handled.add(key)
        self.notes.append(f"{self._name(key)}: {message}")

    def refuse(self, key: str, message: str, cause: Exception | None = None) -> None:
        """Refuse the start because of a setting. `cause` is the error from reading a file that it names."""
        self.handled.add(key)
        self.problems.append(Problem(self._name(key), message, isinstance(cause, FileNotFoundError)))

    def _name(self, key: str) -> str:
        return self.settings[key].name if key in self.settings else key


def integer(text: str) -> int:
    """A number in a key that ZooKeeper parses itself: decimal, and anything else is an error."""
    if re.fullmatch(r"[+-]?[0-9]{1,18}", text):
        return int(text)
    raise ValueError("a whole number")


def property_integer(text: str) -> int:
    """A number in a system property: decimal, hexadecimal or octal. Java uses the default for anything else."""
    for pattern, base in ((r"(?:0[xX]|#)([0-9A-Fa-f]{1,15})", 16), (r"0([0-7]{1,18})", 8), (r"(0|[1-9]\d{0,17})", 10)):
        if match := re.fullmatch(f"([+-]?){pattern}", text):
            return int(match[1] + match[2], base)
    raise Ignored("as in ZooKeeper: it is not a whole number")


def port(text: str) -> int:
    """A port to listen on."""
    if re.fullmatch(r"\+?[0-9]{1,18}", text) and int(text) <= PORT_MOST:
        return int(text)
    raise ValueError(f"a port, a whole number from 0 to {PORT_MOST}")


def boolean(text: str) -> bool:
    """A switch that ZooKeeper parses itself: true or false in any case, and anything else is an error."""
    if text.lower() in ("true", "false"):
        return text.lower() == "true"
    raise ValueError("true or false")


def property_boolean(text: str) -> bool:
    """A switch in a system property. Java takes anything but `true` for false."""
    return text.lower() == "true"


def is_on(text: str) -> bool:
    """A protection's switch. ZooKeeper takes only `true`, but whoever wrote `yes` or `true # why` wanted it too."""
    return re.match(r"""["']?(true|yes|on|1)\b""", text, re.IGNORECASE) is not None


def names(text: str) -> list[str]:
    """A list with commas between its items."""
    return [name.strip() for name in text.split(",") if name.strip()]
