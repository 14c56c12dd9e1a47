"""Loads and validates a server's configuration, from TOML or from ZooKeeper's zoo.cfg.

`loading.py` reads a file into nested tables (`zoo_cfg/` translates a zoo.cfg). `fields.py` and `values.py` convert the
tables to a `Config`, with defaults and absolute paths, and `checks.py` looks for conflicting keys. One `ConfigError`
lists all problems, each with the key, its value and what is expected. Start at `schema.py`, which declares every key.

docs/reference/configuration.md and docs/reference/limits.md describe the keys for operators.
"""

from znoded.config.loading import ConfigError, load_toml, load_zoo_cfg, parse
from znoded.config.schema import HARMLESS_WORDS, AuthConfig, Config, Limits
from znoded.config.zookeeper_data import data_warnings

__all__ = [
    "HARMLESS_WORDS",
    "AuthConfig",
    "Config",
    "ConfigError",
    "Limits",
    "data_warnings",
    "load_toml",
    "load_zoo_cfg",
    "parse",
]
