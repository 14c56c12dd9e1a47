"""The settings that a proxy inherits from its upstream by default, so that the same rules apply to all clients."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping
from operator import attrgetter
from typing import Any

from znoded.config.checks import contradictions
from znoded.config.fields import OnProxy, declared_as
from znoded.config.laxness import EXPOSURE, exposure_of
from znoded.config.loading import ConfigError
from znoded.config.schema import Config
from znoded.config.values import Problem

#: Inherited key -> its attribute path in `Config`. Every release uses that path as the key's name in the proxy feed.
INHERITED = dict(declared_as(Config, OnProxy.INHERITED, OnProxy.CAPPED))
_CAPPED = dict(declared_as(Config, OnProxy.CAPPED))


def settings_of(config: Config) -> dict[str, Any]:
    """Return the settings to send to proxies: the values that they inherit, by attribute path.

    The entry `EXPOSURE` describes the security of this server's listeners, for a proxy to compare with its own.
    """
    keys = {path: value for path in INHERITED.values() if (value := attrgetter(path)(config)) is not None}
    return keys | {EXPOSURE: exposure_of(config)}


def inherit(config: Config, own_keys: Collection[str], settings: Mapping[str, Any]) -> Config:
    """Return a proxy's `config` with its upstream's `settings` (decoded JSON) applied. Raises ConfigError.

    `own_keys` are the keys that the proxy's operator has set, and they keep their values. The exceptions are limits on
    the size of a command (`OnProxy.CAPPED`), which are lowered to the upstream's if they exceed it.
    """
    problems: list[Problem] = []
    for key, path in INHERITED.items():
        if path not in settings:
            continue
        value = settings[path]
        if key not in own_keys or (key in _CAPPED and isinstance(value, int) and value < attrgetter(path)(config)):
            config = _with_value(config, path.split("."), key, value, problems)
    if problems := problems or list(contradictions(config)):
        raise ConfigError("the proxy's configuration with the settings of its cluster", problems)
    return config


def _with_value(table: Any, names: list[str], key: str, value: object, problems: list[Problem]) -> Any:
    """Return a copy of `table` with `value` at the attribute path `names`. Report a bad value under the name `key`."""
    name, *inner = names
    if inner:
        value = _with_value(getattr(table, name), inner, key, value, problems)
    else:
        (field,) = (field for field in dataclasses.fields(table) if field.name == name)
        value = field.metadata["read"](value, key, problems)
    return dataclasses.replace(table, **{name: value})
