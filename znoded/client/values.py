"""The data types that the client returns, and their decoding from JSON."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

import msgspec

Fields = Mapping[str, Any]


def encoded(value: bytes) -> str:
    """Encode a value as base64, for JSON."""
    return base64.b64encode(value).decode()


def decoded(value: str | None) -> bytes:
    """Decode a base64 value from JSON. None becomes empty bytes."""
    return binascii.a2b_base64(value or "")


@dataclass(frozen=True, slots=True)
class Item:
    """A znode (key) with its value and metadata. `session` is the id, not the secret, of an ephemeral's session."""

    key: str
    value: bytes
    version: int
    create_revision: int
    mod_revision: int
    create_time_ms: int
    mod_time_ms: int
    session: str | None

    @classmethod
    def of(cls, fields: Fields) -> Item:
        return items_of([fields])[0]


def items_of(items: Iterable[Fields]) -> tuple[Item, ...]:
    """Decode the JSON objects of keys. A value that was not asked for becomes empty bytes."""
    return msgspec.convert([each if each["value"] else {**each, "value": ""} for each in items], tuple[Item, ...])


@dataclass(frozen=True, slots=True)
class Page:
    """One page of a range read at `revision`. `more` says whether further pages follow."""

    items: tuple[Item, ...]
    more: bool
    revision: int


@dataclass(frozen=True, slots=True)
class Child:
    """A child of a key. Without the READ permission on it, `child_count` and `item` are None."""

    name: str
    key: str
    child_count: int | None
    item: Item | None

    @classmethod
    def of(cls, fields: Fields) -> Child:
        item = fields["item"]
        return cls(fields["name"], fields["key"], fields["child_count"], None if item is None else Item.of(item))


@dataclass(frozen=True, slots=True)
class Children:
    """One page of a listing of a znode's children at `revision`. `child_count` counts the children on all pages."""

    children: tuple[Child, ...]
    child_count: int
    more: bool
    revision: int


@dataclass(frozen=True, slots=True)
class Event:
    """A change of a key: `event` is created, changed or deleted; the value of a deleted one is None."""

    event: str
    key: str
    value: bytes | None
    version: int
    create_revision: int
    time_ms: int

    @classmethod
    def of(cls, fields: Fields) -> Event:
        value = fields["value"]
        return cls(**{**fields, "value": None if value is None else decoded(value)})


@dataclass(frozen=True, slots=True)
class Events:
    """All changes that one revision made to the watched keys."""

    revision: int
    events: tuple[Event, ...]


@dataclass(frozen=True, slots=True)
class Progress:
    """A watch's progress notification: all changes up to `revision` have been delivered."""

    revision: int


@dataclass(frozen=True, slots=True)
class Leader:
    """The leader of an election at `revision`. `epoch` is the leader's fencing token, or None if there is no leader."""

    revision: int
    epoch: int | None
    value: bytes
    key: str | None
    session: str | None
