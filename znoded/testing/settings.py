"""The configuration of a local server: tables that are merged and written as TOML."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from typing import Any

#: TOML text, or its tables.
Settings = str | Mapping[str, Any]

#: Sessions may be short or long, all clients come from one address, and a failover is quick.
TEST_DEFAULTS = {
    "tick_ms": 500,
    "limits": {"connections_per_address": 0, "api_connections_per_address": 0, "session_timeout_max_ms": 600_000},
    "words": {"allow": ["*"]},
}
TEST_CLUSTER_DEFAULTS = {"cluster": {"heartbeat_ms": 50, "election_ms": 500}}


def merged(*layers: Settings) -> dict[str, Any]:
    """The keys of all layers; a later one wins. Raises ValueError for text that is not TOML."""
    result: dict[str, Any] = {}
    for layer in layers:
        try:
            table = tomllib.loads(layer) if isinstance(layer, str) else layer
        except tomllib.TOMLDecodeError as error:
            raise ValueError(f"config is not valid TOML: {error}") from None
        if not isinstance(table, Mapping):
            raise TypeError(f"config must be TOML text or a dict, not {type(layer).__name__}")
        _merge(result, {"cluster" if key == "cell" else key: value for key, value in table.items()})
    return result


def _merge(target: dict[str, Any], source: Mapping[str, Any]) -> None:
    for key, value in source.items():
        if isinstance(value, Mapping):
            if not isinstance(target.get(key), dict):
                target[key] = {}
            _merge(target[key], value)
        else:
            target[key] = value
