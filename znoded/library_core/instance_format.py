"""The JSON of a service's instance, as Curator's ServiceDiscovery and Spring Cloud Zookeeper read and write it.

A Java client that cannot read one instance throws for the whole service. So these rules hold for what we write:

- Curator casts `payload` to the reader's class, and only null fits every class. That field is null unless the program
  names a class, by `metadata` or by the key "@class".
- Old releases of Curator refuse an unknown field. So our own fields are JSON in the name of a variable of the
  `uriSpec`. Curator expands an unknown variable to nothing.
- Spring needs a port, and a URI that Java can parse.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv6Address
from typing import Any, NamedTuple
from urllib.parse import quote

_CLASS = "@class"
_SPRING_CLASS = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"
_STATUS = "instance_status"
#: Begins the name of the variable that has our own fields.
_PREFIX = "znoded:"
#: Spring then uses the default port of the scheme.
_NO_PORT = -1


@dataclass(frozen=True, slots=True)
class Instance:
    """One registered instance of a service. Curator may leave out all but the `id`.

    `payload` is decoded JSON, and `metadata` is that of Spring Cloud Zookeeper.
    """

    id: str
    address: str | None
    port: int | None
    ssl_port: int | None = None
    payload: Any = field(default=None, hash=False)
    metadata: Mapping[str, str] = field(default_factory=dict, hash=False)


class Stored(NamedTuple):
    """A decoded znode."""

    instance: Instance
    #: Whether Curator's providers and Spring's load balancer use the instance.
    is_in_service: bool
    #: If a registration has changed its entry, the digest of the instance with which it began.
    origin: str | None
    is_drained: bool


def encode(
    service: str, instance: Instance, time_ms: int, *, has_metadata: bool, origin: str | None, is_drained: bool
) -> bytes:
    """Return the znode of an instance of the service with this name. Raises ValueError for its payload or metadata.

    Only an instance that `has_metadata` can be marked as drained, since Spring looks nowhere else.
    """
    own: dict[str, object] = {"origin": origin} if origin else {}
    java_payload = None
    if isinstance(instance.payload, dict) and _CLASS in instance.payload:
        if has_metadata or not isinstance(instance.payload[_CLASS], str):
            raise ValueError(f"payload has the key {_CLASS}, which must name a Java class, and excludes metadata")
        java_payload = instance.payload
    elif has_metadata or instance.payload is not None:
        own["payload"] = instance.payload
    if has_metadata:
        metadata = _checked_metadata(instance.metadata) | ({_STATUS: "OUT_OF_SERVICE"} if is_drained else {})
        java_payload = {_CLASS: _SPRING_CLASS, "id": instance.id, "name": service, "metadata": metadata}
    fields: dict[str, object] = {
        "name": service,
        "id": instance.id,
        "address": instance.address,
        "port": _NO_PORT if instance.port is None and instance.ssl_port is None else instance.port,
        "sslPort": instance.ssl_port,
        "payload": java_payload,
        "registrationTimeUTC": time_ms,
        "serviceType": "DYNAMIC",
    }
    if is_drained:
        fields["enabled"], own["drained"] = False, True
    try:
        parts = _uri_parts(instance) + ([(_PREFIX + json.dumps(own, allow_nan=False), True)] if own else [])
        fields["uriSpec"] = {"parts": [{"value": value, "variable": is_variable} for value, is_variable in parts]}
        return json.dumps(fields, allow_nan=False).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise ValueError(f"payload cannot be written as JSON: {error}") from None


def _checked_metadata(metadata: object) -> dict[str, str]:
    if not isinstance(metadata, Mapping) or not all(isinstance(each, str) for each in (*metadata, *metadata.values())):
        raise ValueError(f"metadata is {metadata!r}; it must be a dict whose keys and values are strings")
    return dict(metadata)


def _uri_parts(instance: Instance) -> list[tuple[str, bool]]:
    """Return each part of the URI, and whether it is a variable. Curator's scheme is https if there is an SSL port."""
    parts = [("scheme", True), (f"://{_uri_host(instance.address or '')}", False)]
    if instance.ssl_port is not None:
        return [*parts, (":", False), ("ssl-port", True)]
    return parts if instance.port is None else [*parts, (":", False), ("port", True)]


def _uri_host(address: str) -> str:
    with suppress(ValueError):  # the scope of an IPv6 address means nothing on another machine
        return f"[{IPv6Address(address.strip('[]').partition('%')[0])}]"
    return quote(address, safe="", errors="replace")


def decode(name: str, data: bytes) -> Stored:
    """Decode the znode with this name, and convert its fields as Curator does. Raises ValueError if Curator would."""
    try:
        fields = json.loads(data)
        if not isinstance(fields, dict):
            raise ValueError("it is not a JSON object")
        own = _own_fields(fields.get("uriSpec"))
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    address, java_payload = fields.get("address"), fields.get("payload")
    if isinstance(address, dict | list):
        raise ValueError(f"address is {address!r}; it must be a host name or an IP address")
    if not isinstance(address, str | None):
        address = json.dumps(address)
    metadata = _spring_metadata(java_payload)
    ports = _port(fields, "port"), _port(fields, "sslPort")
    instance = Instance(name, address, *ports, own.get("payload", java_payload), metadata)
    is_enabled = fields.get("enabled", True) not in (None, False, "", "false", "False", "FALSE")
    is_up = not (status := metadata.get(_STATUS, "")).strip() or status.upper() == "UP"
    return Stored(instance, is_enabled and is_up, own.get("origin"), "drained" in own)


def _own_fields(uri_spec: Any) -> dict[str, Any]:
    match uri_spec:
        case {"parts": [*_, {"value": str(name), "variable": True}]} if name.startswith(_PREFIX + "{"):
            with suppress(ValueError):
                return dict(json.loads(name.removeprefix(_PREFIX)))
    return {}


def _spring_metadata(java_payload: Any) -> dict[str, str]:
    """Return the metadata of Spring's payload class, or of a subclass, whose name can be any."""
    match java_payload:
        case {"@class": str(), "metadata": dict(metadata)}:
            return {key: value for key, value in metadata.items() if isinstance(value, str)}
    return {}


def _port(fields: dict[str, Any], name: str) -> int | None:
    """Return a port, or None for one that is off. Some programs, such as Druid, write -1 for that."""
    value = fields.get(name)
    if value in (None, ""):
        return None
    try:
        port = int(value)
    except (TypeError, ValueError, OverflowError):
        raise ValueError(f"{name} is {value!r}; it must be a number") from None
    return port if port >= 0 else None
