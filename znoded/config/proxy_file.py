"""Loads a proxy's configuration. It has a member's keys, but some defaults differ or come from the cluster."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from znoded.config.fields import OnProxy, declared_as
from znoded.config.loading import ConfigError, parse, read_toml
from znoded.config.schema import HOUR_MS, MIB, Config, HistoryConfig
from znoded.config.values import Problem

#: A proxy's default history. It is shorter than a member's, because a proxy keeps all its history in memory.
PROXY_HISTORY = HistoryConfig(retention_ms=HOUR_MS, bytes=64 * MIB)
DEFAULTS: Mapping[str, object] = {
    "limits.connections": 0,  # limited only by the open file limit
    "client.drain_ms": 10_000,
    "history.retention_ms": PROXY_HISTORY.retention_ms,
    "history.bytes": PROXY_HISTORY.bytes,
}


class ProxyFile(NamedTuple):
    """A proxy's loaded configuration, with the keys that the user set explicitly and notes for the operator."""

    config: Config
    own_keys: frozenset[str]
    notes: list[str]


def load_proxy(path: str | None, overrides: Mapping[str, object]) -> ProxyFile:
    """Load a proxy's configuration from an optional TOML file; `overrides` win over it. Raises ConfigError."""
    return parse_proxy(read_toml(path) if path else {}, overrides, path or "the command line")


def parse_proxy(table: Mapping[str, object], overrides: Mapping[str, object], source: str) -> ProxyFile:
    """Build a proxy's configuration from parsed TOML. `source` names the file in errors. Raises ConfigError."""
    own_keys = frozenset((*_dotted_keys(table), *overrides))
    defaults = {key: value for key, value in DEFAULTS.items() if key not in own_keys}
    config = parse(table, {**defaults, **overrides}, source=source)
    if not config.is_proxy:
        advice = "is missing: give the peer addresses of the members there, or with --upstream HOST:PORT,HOST:PORT"
        raise ConfigError(source, [Problem("proxy.upstream", advice)])
    if config.admin.listen and set(config.admin.require) == {"token"}:
        advice = "nobody could log in: a proxy has no operator token; add another scheme, such as digest"
        raise ConfigError(source, [Problem("admin.require", advice)])
    ignored = [key for key in declared_as(Config, OnProxy.IGNORED) if key in own_keys]
    notes = [f"a proxy ignores these settings of members: {', '.join(ignored)}"] if ignored else []
    return ProxyFile(config, own_keys, notes)


def history_in_memory(history: HistoryConfig) -> HistoryConfig:
    """Limit a server's history settings to a proxy's defaults, for its workers or for its own time as a proxy."""
    return HistoryConfig(min(history.retention_ms, PROXY_HISTORY.retention_ms), min(history.bytes, PROXY_HISTORY.bytes))


def _dotted_keys(table: Mapping[str, object]) -> Iterator[str]:
    for name, value in table.items():
        yield name
        if isinstance(value, dict):
            yield from (f"{name}.{inner}" for inner in value)
