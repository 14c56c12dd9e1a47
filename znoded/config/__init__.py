"""One typed configuration: read from TOML or from a ZooKeeper's zoo.cfg, checked as a whole, complete with defaults.

`load_toml`, `load_zoo_cfg` and `parse` give a `Config` or raise one `ConfigError` that lists everything wrong at once,
each line with the key, the value and what would be right. Paths are made absolute.
docs/reference/configuration.md and docs/reference/limits.md describe every key for operators.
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
