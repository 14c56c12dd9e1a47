"""Rebuilds dataclasses from the JSON that the Ansible playbook passes from one `znoded rollout` command to the next."""

from __future__ import annotations

from dataclasses import is_dataclass
from types import UnionType
from typing import Any, TypeVar, cast, get_args, get_origin, get_type_hints

T = TypeVar("T")


def decode(kind: type[T], fields: Any) -> T:
    """Rebuild a dataclass from its `asdict` form. Fields may be dataclasses, tuples, optional or plain values.

    A missing field gets its default, since a hand-edited playbook or install.sh may be from an earlier release.
    """
    return cast(T, _decode(kind, fields))


def _decode(kind: Any, value: Any) -> Any:
    if get_origin(kind) is UnionType:
        return None if value is None else _decode(get_args(kind)[0], value)
    if get_origin(kind) is tuple:
        return tuple(_decode(get_args(kind)[0], each) for each in value)
    if isinstance(kind, type) and is_dataclass(kind):
        hints = get_type_hints(kind)
        return kind(**{name: _decode(each, value[name]) for name, each in hints.items() if name in value})
    return kind(value)
