"""Declares configuration keys and tables as dataclass fields, and parses TOML tables into those dataclasses."""

from __future__ import annotations

import dataclasses
import difflib
from collections.abc import Iterator, Mapping
from dataclasses import field
from enum import Enum, auto
from functools import partial
from typing import Any, TypeVar

from znoded.config.values import Problem, Reader, shown, wrong

Section = TypeVar("Section")


class OnProxy(Enum):
    """Whether a proxy uses its own value of a configuration key, takes that of the server it follows, or ignores it."""

    OWN = auto()
    #: From its upstream unless the proxy sets the key itself, so that the same rules apply to all clients.
    INHERITED = auto()
    #: Like INHERITED, but the proxy's own value applies only if it is lower: the key limits the size of a command.
    CAPPED = auto()
    #: Not used by a proxy: the key is for members only, or the leader decides it for the whole cluster.
    IGNORED = auto()


def key(read: Reader, default: Any = dataclasses.MISSING, *, proxy: OnProxy = OnProxy.OWN, **options: Any) -> Any:
    """Declare a configuration key as a dataclass field, parsed by `read`. A key without a default is required."""
    return field(default=default, metadata={"read": read, "proxy": proxy}, **options)


def section(kind: type[Any], *, optional: bool = False, proxy: OnProxy = OnProxy.OWN) -> Any:
    """Declare a configuration table, parsed into the dataclass `kind`, as a field. An absent `optional` one is None.

    `proxy` says whether a proxy inherits the table.
    """
    metadata = {"read": partial(read_section, kind), "proxy": proxy, "kind": kind}
    if optional:
        return field(default=None, metadata=metadata)
    return field(default_factory=kind, metadata=metadata)


def declared_as(kind: type[Any], *traits: OnProxy) -> Iterator[str]:
    """Yield the configuration keys and tables that a proxy treats in one of the given ways, such as INHERITED.

    Each is a dotted key. The configuration dataclass `kind` is searched with its nested tables.
    """
    for declared in dataclasses.fields(kind):
        if declared.metadata["proxy"] in traits:
            yield declared.name
        elif inner := declared.metadata.get("kind"):
            yield from (f"{declared.name}.{key}" for key in declared_as(inner, *traits))


def read_section(kind: type[Section], table: object, at: str, problems: list[Problem]) -> Section | None:
    """Parse the table named `at` into the dataclass `kind`. If it is invalid, add to `problems` and return None."""
    if not isinstance(table, dict):
        problems.append(wrong(at, shown(table), f"a table [{at}]"))
        return None
    known_before = len(problems)
    prefix = f"{at}." if at else ""
    keys = {key.name: key for key in dataclasses.fields(kind)}  # type: ignore[arg-type]
    problems.extend(Problem(f"{prefix}{name}", _unknown_key_message(name, keys)) for name in table if name not in keys)
    values = {}
    for name, key in keys.items():
        if name in table:
            values[key.name] = key.metadata["read"](table[name], f"{prefix}{name}", problems)
        elif key.default is dataclasses.MISSING and key.default_factory is dataclasses.MISSING:
            problems.append(Problem(f"{prefix}{name}", f"is missing, [{at}] needs it"))
    return kind(**values) if len(problems) == known_before else None


def _unknown_key_message(name: str, keys: Mapping[str, object]) -> str:
    near = difflib.get_close_matches(name, keys, n=1)
    return "unknown key" + (f"; did you mean {near[0]}?" if near else f"; the keys are {', '.join(keys)}")
