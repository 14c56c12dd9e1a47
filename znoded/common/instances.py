"""The znodes of service discovery, in the format of Curator's ServiceDiscovery, and the rule for who may write one.

A service is a znode, and each instance is an ephemeral child of it. The child's name is the instance's id, and its
data is JSON. The recipes and the HTTP API client both use this.
"""

from __future__ import annotations

import json
import logging
import time
from copy import copy
from dataclasses import dataclass, field
from typing import Any

from znoded.common.config_cache import Znodes, normalized

#: How long the end of a registration waits for the cluster. The removal then continues in the background.
LEAVE_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class Instance:
    """One registered instance of a service. `payload` is decoded JSON. Curator may leave out all but the `id`."""

    id: str
    address: str | None
    port: int | None
    ssl_port: int | None = None
    payload: Any = field(default=None, hash=False)


class InstanceParser:
    """Turns the children of the service at `path` into its instances. It parses and reports each value only once."""

    def __init__(self, path: str, log: logging.Logger) -> None:
        self._path = path
        self._log = log
        self._parsed: dict[tuple[str, bytes], Instance | None] = {}

    def __call__(self, znodes: Znodes) -> tuple[Instance, ...]:
        """Return the enabled instances by their ids. A malformed one is left out, so that it hides no other."""
        known = self._parsed
        self._parsed = {each: known[each] if each in known else self._parse(*each) for each in sorted(znodes.items())}
        return tuple(filter(None, self._parsed.values()))

    def _parse(self, name: str, data: bytes) -> Instance | None:
        try:
            fields = json.loads(data)
            if not isinstance(fields, dict) or not isinstance(fields.get("id"), str):
                raise ValueError("it is not a JSON object with an id")
            instance = Instance(name, *map(fields.get, ("address", "port", "sslPort", "payload")))
            _check_endpoint(instance)
        except (ValueError, RecursionError) as error:
            self._log.warning("%s: ignoring %r, which is not a service instance: %s", self._path, name, error)
            return None
        return instance if fields.get("enabled", True) else None


def _check_endpoint(instance: Instance) -> None:
    if not isinstance(instance.address, str | None):
        raise ValueError(f"address is {instance.address!r}; it must be a host name or an IP address")
    for name, port in (("port", instance.port), ("ssl_port", instance.ssl_port)):
        if port is not None and not (type(port) is int and 0 <= port < 1 << 16):
            raise ValueError(f"{name} is {port!r}; it must be an integer from 0 to 65535")


class Entry:
    """The znode of one registration, and the decision whether to write it. Raises ValueError for a bad argument.

    A new registration replaces the znode that has its id, which a crashed predecessor leaves until its session expires.
    Later it never replaces another's, or two live instances with one id would take turns without end.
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
        log: logging.Logger,
    ) -> None:
        if id is None:
            id = address if (port or ssl_port) is None else f"{address}:{port or ssl_port}"
        self.instance = Instance(id, address, port, ssl_port, payload)
        _check_endpoint(self.instance)
        if not address:
            raise ValueError(f"address is {address!r}; it must be a host name or an IP address")
        if not isinstance(id, str) or id in ("", ".", "..") or "/" in id or not id.isprintable():
            raise ValueError(f"id is {id!r}; it must be the name of a znode, without a slash (default: address:port)")
        self.service = normalized(path)
        if self.service == "/":
            raise ValueError("path is '/'; it must end in the name of the service, as /services/billing does")
        self.path = f"{self.service}/{id}"
        self.data = _encode(self.service.rpartition("/")[2], self.instance)
        self._log = log
        self._reset()

    def renewed(self) -> Entry:
        """Return the entry for a new start. This one may still be needed to remove its znode."""
        entry = copy(self)
        entry._reset()
        return entry

    def _reset(self) -> None:
        #: Whether the znode was this registration's at the last look.
        self.is_listed = False
        self.error: Exception | None = None
        #: The sessions in which this registration may have created the znode.
        self.sessions: set[int] = set()
        #: The czxid of that znode, once it is known. Several registrations may share a session.
        self._czxid: int | None = None
        self._is_new = True

    def is_own(self, owner: int, czxid: int) -> bool:
        """Return whether this registration created the znode that has this session and czxid."""
        return owner in self.sessions and self._czxid in (None, czxid)

    def needs_write(self, found: tuple[int, int] | None, session: int) -> bool:
        """Return whether to create or replace the znode in `session`. Raises ValueError if it is persistent.

        `found` is the owner and the czxid of the znode, or None if it does not exist. Call `written` after the write.
        """
        if found and found[0] == session and self.is_own(*found):
            self.written()
            self.is_listed, self.error, self.sessions, self._czxid = True, None, {session}, found[1]
            return False
        self.is_listed = False
        if found and not found[0]:
            raise ValueError(f"{self.path} is persistent, and so is not replaced: delete it, or choose another id")
        if not found or self.is_own(*found) or self._is_new:
            self.sessions.add(session)
            self._czxid = None
            return True
        self.fail(ValueError("another instance has registered with this id; waiting until it leaves"))
        return False

    def written(self) -> None:
        """Note that a write has succeeded, after which no other instance is replaced."""
        self._is_new = False

    def fail(self, error: Exception) -> None:
        """Note why the instance may not be listed, and log it unless that was the reason already."""
        if repr(error) != repr(self.error):
            self._log.warning("%s: the registration is not confirmed: %r", self.path, error)
        self.is_listed, self.error = False, error


def _encode(name: str, instance: Instance) -> bytes:
    # Curator reads an array as a class name with a value. It fails on any other, and then finds no instance at all.
    if isinstance(instance.payload, list | tuple):
        raise ValueError("payload is a list, which Curator cannot read; put it into a dict")
    fields = {
        "name": name,
        "id": instance.id,
        "address": instance.address,
        "port": instance.port,
        "sslPort": instance.ssl_port,
        "payload": instance.payload,
        "registrationTimeUTC": int(time.time() * 1000),
        "serviceType": "DYNAMIC",
        "uriSpec": None,
    }
    try:
        return json.dumps(fields, allow_nan=False).encode()
    except (TypeError, ValueError) as error:
        raise ValueError(f"payload cannot be written as JSON: {error}") from None
