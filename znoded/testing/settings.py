"""Defaults for a test server's configuration, and helpers to merge settings and to find or set the API's address."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from typing import Any, NamedTuple

from znoded.common.addresses import Address, host_of
from znoded.testing.ports import HOST, endpoint

#: A configuration, as TOML text or as a dict of its tables.
Settings = str | Mapping[str, Any]

#: Defaults that allow short and long session timeouts, many clients from one address, and a quick failover.
TEST_DEFAULTS = {
    "tick_ms": 500,
    "limits": {"connections_per_address": 0, "api_connections_per_address": 0, "session_timeout_max_ms": 600_000},
    "words": {"allow": ["*"]},
}
TEST_CLUSTER_DEFAULTS = {"cluster": {"heartbeat_ms": 50, "election_ms": 500}}
_WILDCARDS = {"": HOST, "0.0.0.0": HOST, "::": "::1"}


def merged(*layers: Settings) -> dict[str, Any]:
    """Deep-merge configurations, with later layers overriding earlier ones. Raises ValueError for invalid TOML."""
    result: dict[str, Any] = {}
    for layer in layers:
        try:
            table = tomllib.loads(layer) if isinstance(layer, str) else layer
        except tomllib.TOMLDecodeError as error:
            raise ValueError(f"config is not valid TOML: {error}") from None
        if not isinstance(table, Mapping):
            raise TypeError(f"config must be TOML text or a dict, not {type(layer).__name__}")
        _merge(result, table)
    return result


def _merge(target: dict[str, Any], source: Mapping[str, Any]) -> None:
    for key, value in source.items():
        if isinstance(value, Mapping):
            if not isinstance(target.get(key), dict):
                target[key] = {}
            _merge(target[key], value)
        else:
            target[key] = value


class ApiAddress(NamedTuple):
    scheme: str
    address: Address


def api_address(settings: Mapping[str, Any]) -> ApiAddress | None:
    """Parse `api.listen`, which is `HOST:PORT`, `:PORT` or a Twisted endpoint. Return None if it has no TCP port."""
    api = settings.get("api")
    if not isinstance(api, Mapping):
        return None
    listen = str(api.get("listen", ""))
    if re.match(r"(tcp6?|ssl):", listen):
        port = re.search(r"^\w+:(\d+)", listen)
        interface = re.search(r":interface=((?:\\.|[^:])*)", listen)
        host = interface[1].replace("\\", "") if interface else ""
    else:
        port = re.search(r":(\d+)$", listen)
        host = host_of(listen) if port and port.start() else ""
    if port is None:
        return None
    scheme = "https" if "tls" in api or listen.startswith("ssl:") else "http"
    return ApiAddress(scheme, Address(_WILDCARDS.get(host, host), int(port[1])))


def with_api(settings: Mapping[str, Any], port: int) -> dict[str, Any]:
    """Return the settings with the API listening on `port`, if `api.listen` is unset or has port 0."""
    ours = {"api": {"listen": endpoint(port)}}
    theirs = api_address(settings)
    return merged(settings, ours) if theirs and not theirs.address.port else merged(ours, settings)
