"""One typed configuration: read from TOML or from a ZooKeeper's zoo.cfg, checked as a whole, complete with defaults.

`load_toml`, `load_zoo_cfg` and `parse` give a `Config` or raise one `ConfigError` that lists everything wrong at once,
each line with the key, the value and what would be right. Relative paths are taken from the working directory.
docs/reference/configuration.md and docs/reference/limits.md describe every key for operators.
"""

from znoded.config.loading import ConfigError, load_toml, load_zoo_cfg, parse
from znoded.config.schema import (
    CELL_COMMAND_BYTES_MOST,
    HARMLESS_WORDS,
    AdminConfig,
    ApiConfig,
    AuthConfig,
    CellConfig,
    ClientConfig,
    Config,
    HistoryConfig,
    Limits,
    LogConfig,
    MemberConfig,
    MetricsConfig,
    TreeConfig,
    WordsConfig,
)
from znoded.config.tls_tables import CellTlsConfig, TlsConfig
from znoded.config.zookeeper_data import data_warnings

__all__ = [
    "CELL_COMMAND_BYTES_MOST",
    "HARMLESS_WORDS",
    "AdminConfig",
    "ApiConfig",
    "AuthConfig",
    "CellConfig",
    "CellTlsConfig",
    "ClientConfig",
    "Config",
    "ConfigError",
    "HistoryConfig",
    "Limits",
    "LogConfig",
    "MemberConfig",
    "MetricsConfig",
    "TlsConfig",
    "TreeConfig",
    "WordsConfig",
    "data_warnings",
    "load_toml",
    "load_zoo_cfg",
    "parse",
]
