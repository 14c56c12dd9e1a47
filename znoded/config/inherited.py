"""The keys that a proxy takes from its upstream unless it sets them itself, so that clients meet the same rules."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping
from operator import attrgetter
from typing import Any

from znoded.config.checks import contradictions
from znoded.config.loading import ConfigError
from znoded.config.schema import Config
from znoded.config.values import Problem

INHERITED = (
    "tick_ms",
    "cell.heartbeat_ms",
    "cell.election_ms",
    "client.reads",
    "auth.super_digest",
    "auth.skip_acl",
    "auth.ensemble_names",
    "auth.require",
    "auth.superusers",
    "audit.enabled",
    "words.allow",
    "words.read_only_mode",
    "limits.frame_bytes",
    "limits.sessions",
    "limits.session_timeout_min_ms",
    "limits.session_timeout_max_ms",
    "limits.watches_per_session",
    "limits.watch_bytes_per_session",
    "limits.identity_bytes_per_connection",
    "limits.multi_read_bytes",
)
#: They bound the size of a command, so a proxy's own value can only lower them.
ONLY_LOWER = ("limits.frame_bytes", "limits.identity_bytes_per_connection")


def settings_of(config: Config) -> dict[str, Any]:
    """The inherited keys that have a value."""
    return {key: value for key in INHERITED if (value := attrgetter(key)(config)) is not None}


def inherit(config: Config, own_keys: Collection[str], settings: Mapping[str, Any]) -> Config:
    """`config` with the values of `settings`, as they come from JSON, but for `own_keys`. Raises ConfigError."""
    problems: list[Problem] = []
    for key in INHERITED:
        if key not in settings:
            continue
        value = settings[key]
        if key not in own_keys or (key in ONLY_LOWER and isinstance(value, int) and value < attrgetter(key)(config)):
            config = _replaced(config, key.split("."), key, value, problems)
    if problems := problems or list(contradictions(config)):
        raise ConfigError("the proxy's configuration with the settings of its cluster", problems)
    return config


def _replaced(table: Any, names: list[str], key: str, value: object, problems: list[Problem]) -> Any:
    name, *inner = names
    if inner:
        value = _replaced(getattr(table, name), inner, key, value, problems)
    else:
        (field,) = (field for field in dataclasses.fields(table) if field.name == name)
        value = field.metadata["read"](value, key, problems)
    return dataclasses.replace(table, **{name: value})
