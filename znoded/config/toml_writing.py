"""Writes a configuration as TOML."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any

from znoded.config.schema import Config


def to_toml(config: Config) -> str:
    """Serialize `config` as TOML, with every key that differs from its default or whose default varies."""
    import tomlkit  # slow to import, and systemd runs `check-config` before each start

    table = {"data_dir": config.data_dir} | _table(config)
    table["client"] = {"listen": list(config.client.listen)} | _table(config.client)
    return tomlkit.dumps(table)


def _table(section: Any) -> dict[str, Any]:
    table = {}
    for field in dataclasses.fields(section):
        value = getattr(section, field.name)
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        if value != default:
            table[field.name] = _value(value)
    return table


def _value(value: object) -> object:
    if dataclasses.is_dataclass(value):
        return _table(value)
    if isinstance(value, Mapping):
        return {str(name): _value(item) for name, item in value.items()}
    if isinstance(value, tuple):
        return [_value(item) for item in value]
    return "" if value is None else value  # a listener that is switched off
