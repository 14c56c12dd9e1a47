"""The znodes of service discovery, and the rule for who may write one.

A service is a znode, and each instance is an ephemeral child of it. The child's name is the instance's id, and
`znoded.library_core.instance_format` describes its data. The recipes and the HTTP API client both use this.
"""

from __future__ import annotations

import hashlib
import json
import logging
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from types import EllipsisType
from typing import NamedTuple

from znoded.library_core.config_cache import Znodes, normalized
from znoded.library_core.instance_format import Instance as Instance
from znoded.library_core.instance_format import Stored, decode, encode

#: How long the end of a registration waits for the cluster. The removal then continues in the background.
LEAVE_TIMEOUT_S = 5.0

#: Spring's metadata. With None, an entry has no payload of Spring's class.
Metadata = Mapping[str, str] | None


class InstanceParser:
    """Turns the children of the service at `path` into its instances. It parses and reports each value only once."""

    def __init__(self, path: str, log: logging.Logger) -> None:
        self._path = path
        self._log = log
        self._parsed: dict[tuple[str, bytes], Instance | None] = {}

    def __call__(self, znodes: Znodes) -> tuple[Instance, ...]:
        """Return the instances in service by their ids. A malformed one is left out, so that it hides no other."""
        known = self._parsed
        self._parsed = {each: known[each] if each in known else self._parse(*each) for each in sorted(znodes.items())}
        return tuple(filter(None, self._parsed.values()))

    def _parse(self, name: str, data: bytes) -> Instance | None:
        try:
            stored = decode(name, data)
        except ValueError as error:
            self._log.warning("%s: ignoring %r, which is not a service instance: %s", self._path, name, error)
            return None
        return stored.instance if stored.is_in_service else None


@dataclass(frozen=True, slots=True, eq=False)
class Content:
    """What a registration shows, from one change to the next."""

    instance: Instance
    has_metadata: bool
    is_drained: bool
    data: bytes


class Found(NamedTuple):
    """The znode that has a registration's name."""

    owner: int
    czxid: int
    version: int
    #: Return its data, which is empty if an ACL hides it. This may ask the server, so it is called only if needed.
    read: Callable[[], bytes]


class Action(Enum):
    #: Create the znode. If one was found, delete that in the same transaction, so that the instance is never absent.
    CREATE = auto()
    SET = auto()
    DELETE = auto()


class Write(NamedTuple):
    action: Action
    content: Content


class Entry:
    """The znode of one registration, and the decision how to write it. Raises ValueError for a bad argument.

    A new registration replaces the znode that has its id, which a crashed predecessor leaves until its session expires.
    Later it never replaces another instance's, or two live instances with one id would take turns without end.

    Registrations that began with equal entries are one instance, as the workers of a web server are. One owns the
    znode, and any may change it. The others create it again when it goes, or when its owner has drained.
    """

    def __init__(
        self,
        path: str,
        address: str,
        port: int | None,
        *,
        id: str | None,
        ssl_port: int | None,
        payload: object,
        metadata: Metadata,
        log: logging.Logger,
    ) -> None:
        if not address or not isinstance(address, str):
            raise ValueError(f"address is {address!r}; it must be a host name or an IP address")
        for name, number in (("port", port), ("ssl_port", ssl_port)):
            if number is not None and not (type(number) is int and 0 <= number < 1 << 16):
                raise ValueError(f"{name} is {number!r}; it must be an integer from 0 to 65535")
        if id is None:
            id = address if (port or ssl_port) is None else f"{address}:{port or ssl_port}"
        if not isinstance(id, str) or id in ("", ".", "..") or "/" in id or not id.isprintable():
            raise ValueError(f"id is {id!r}; it must be the name of a znode, without a slash (default: address:port)")
        self.service = normalized(path)
        if self.service == "/":
            raise ValueError("path is '/'; it must end in the name of the service, as /services/billing does")
        self.path = f"{self.service}/{id}"
        self._time_ms = int(time.time() * 1000)
        self._content = self._encoded(Instance(id, address, port, ssl_port, payload), metadata, None, False)
        self._origin = _digest(self.instance)
        self._changing = threading.Lock()
        self._log = log
        self._reset()

    @property
    def instance(self) -> Instance:
        return self._content.instance

    def renewed(self) -> Entry:
        """Return the entry for a new start, which ends a drain. This one may still be needed to remove its znode."""
        entry = copy(self)
        entry._reset()
        if entry._content.is_drained:
            entry.change(is_drained=False)
        return entry

    def _reset(self) -> None:
        #: Whether the znode showed this instance at the last look, and the registration has not drained.
        self.is_listed = False
        self.error: Exception | None = None
        #: The sessions in which this registration may have created the znode.
        self.sessions: set[int] = set()
        #: The czxid of that znode, once it is known. Several registrations may share a session.
        self._czxid: int | None = None
        #: The last content that has reached the cluster. None while the registration is new.
        self._written: Content | None = None

    def change(
        self,
        payload: object = ...,
        metadata: Metadata | EllipsisType = ...,
        is_drained: bool | EllipsisType = ...,
    ) -> Callable[[], None]:
        """Change what is given, and return a function that takes the change back. Raises ValueError."""
        with self._changing:
            old = self._content
            instance = old.instance if payload is ... else replace(old.instance, payload=payload)
            if isinstance(metadata, EllipsisType):
                metadata = old.instance.metadata if old.has_metadata else None
            is_drained = is_drained if isinstance(is_drained, bool) else old.is_drained
            self._content = self._encoded(instance, metadata, self._origin, is_drained)
            return partial(self._take_back, self._content, old)

    def _take_back(self, new: Content, old: Content) -> None:
        with self._changing:
            if self._content is new:
                self._content = old

    def _encoded(self, instance: Instance, metadata: Metadata, origin: str | None, is_drained: bool) -> Content:
        name, has_metadata = self.service.rpartition("/")[2], metadata is not None
        instance = instance if metadata is None else replace(instance, metadata=metadata)
        encoded = partial(encode, name, instance, self._time_ms, has_metadata=has_metadata, origin=origin)
        data = encoded(is_drained=False)
        instance = decode(instance.id, data).instance  # as its readers get it
        return Content(instance, has_metadata, is_drained, encoded(is_drained=True) if is_drained else data)

    def is_own(self, owner: int, czxid: int) -> bool:
        """Return whether this registration created the znode that has this session and czxid."""
        return owner in self.sessions and self._czxid in (None, czxid)

    def next_write(self, found: Found | None, session: int) -> Write | None:
        """Return what to do in `session`, if anything. Call `written` after that, and then look again.

        `found` is None if the znode does not exist. Raises ValueError if it is persistent.
        """
        content = self._content
        if found and self.is_own(found.owner, found.czxid):
            action = self._action_on_own(content, found, session)
        elif content.is_drained:
            action = None
        elif found and not found.owner:
            self.is_listed = False
            raise ValueError(f"{self.path} is persistent, and so is not replaced: delete it, or choose another id")
        elif not found or self._written is None:
            action = Action.CREATE
        elif (stored := self._decoded(found.read())) and self._is_same_instance(stored):
            is_due = content is not self._written and _digest(stored.instance) != _digest(content.instance)
            action = Action.CREATE if stored.is_drained else Action.SET if is_due else None
        else:
            self.fail(ValueError("another instance has registered with this id; waiting until it leaves"))
            return None
        if action is None:
            self.is_listed, self.error, self._written = not content.is_drained, None, content
            return None
        if action is Action.CREATE:
            self.sessions.add(session)
            self.is_listed, self._czxid = False, None
        return Write(action, content)

    def _action_on_own(self, content: Content, found: Found, session: int) -> Action | None:
        if found.owner == session:
            self.sessions, self._czxid = {session}, found.czxid
        elif not content.is_drained:
            return Action.CREATE
        if content.is_drained and not content.has_metadata:  # Spring would ignore any other mark
            return Action.DELETE
        is_due = content is not self._written
        if not (is_due or found.version) or (data := found.read()) == content.data:
            return None
        if is_due or content.is_drained:
            return Action.SET
        # ZooKeeper cannot tie a write to a czxid, so the last write of the replaced registration may have hit this one.
        stored = self._decoded(data)
        is_stray = stored and stored.origin and (stored.is_drained or not self._is_same_instance(stored))
        return Action.SET if is_stray else None

    def _decoded(self, data: bytes) -> Stored | None:
        with suppress(ValueError):
            return decode(self.instance.id, data)
        return None

    def _is_same_instance(self, stored: Stored) -> bool:
        return stored.origin == self._origin or _digest(stored.instance) in (self._origin, _digest(self.instance))

    def written(self, write: Write) -> None:
        """Note that a write has succeeded, after which no other instance is replaced."""
        self._written = write.content

    def fail(self, error: Exception) -> None:
        """Note why the instance may not be listed, and log it unless that was the reason already."""
        if repr(error) != repr(self.error):
            self._log.warning("%s: the registration is not confirmed: %r", self.path, error)
        self.is_listed, self.error = False, error


def _digest(instance: Instance) -> str:
    """Return a text that is the same for equal decoded instances. Other processes read it as an entry's origin."""
    fields = instance.address, instance.port, instance.ssl_port, instance.payload, instance.metadata
    return hashlib.sha256(json.dumps(fields, sort_keys=True).encode()).hexdigest()[:16]
