"""Loads a configuration from a TOML file, a zoo.cfg or nested tables, and reports all its problems at once."""

from __future__ import annotations

import contextvars
import dataclasses
import os
from collections.abc import Mapping
from typing import cast

from znoded.common.input_files import read_tables
from znoded.config import zoo_cfg
from znoded.config.checks import contradictions
from znoded.config.default_listener import with_default_listener
from znoded.config.fields import read_section
from znoded.config.schema import Config
from znoded.config.values import BASE_DIRECTORY, Problem, directory

#: With the defaults, a member whose template has failed would serve an empty tree from another directory.
_EMPTY = Problem(
    "the file",
    "has no settings, as after a failed template or copy: restore them, or start without a file for the defaults",
)


class ConfigError(ValueError):
    """Raised for an invalid configuration. Lists all the problems found in `source`."""

    def __init__(self, source: str, problems: list[Problem]) -> None:
        self.source = source
        self.problems = tuple(problems)
        lines = [f"{source} is not a usable configuration:", *(f"  {problem}" for problem in problems)]
        super().__init__("\n".join(lines))


def load_toml(path: str, overrides: Mapping[str, object] | None = None) -> Config:
    """Load a TOML configuration. `overrides` (dotted keys from the command line) win over it. Raises ConfigError."""
    return parse(read_toml(path), overrides, source=path)


def read_toml(path: str) -> dict[str, object]:
    """Read a TOML file into nested tables, without validating the keys. Raises ConfigError, also if it is empty."""
    try:
        tables = read_tables(path)
    except ValueError as error:
        is_zoo_cfg = path.endswith((".cfg", ".properties")) and not isinstance(error.__cause__, OSError)
        fault = str(error).removeprefix("the file ") + ("; a zoo.cfg is read with --zoo-cfg" if is_zoo_cfg else "")
        raise ConfigError(path, [Problem("the file", fault)]) from error
    if not _has_value(tables):
        raise ConfigError(path, [_EMPTY])
    return tables


def _has_value(item: object) -> bool:
    return any(map(_has_value, item.values())) if isinstance(item, dict) else True


def load_zoo_cfg(
    path: str,
    overrides: Mapping[str, object] | None = None,
    *,
    as_zookeeper: bool = False,
    jvm: zoo_cfg.Jvm = zoo_cfg.NO_JVM,
) -> tuple[Config, list[str]]:
    """Load a zoo.cfg with its JVM flags and JAAS file. Return the configuration, and notes for the operator.

    `as_zookeeper` skips the settings that ZooKeeper ignores. `jvm` describes the running ZooKeeper. Raises ConfigError.
    """
    try:
        imported = zoo_cfg.read(path, overrides or {}, os.environ, as_zookeeper=as_zookeeper, jvm=jvm)
    except OSError as error:
        raise ConfigError(path, [Problem("the file", f"cannot be read: {error.strerror}")]) from error
    except zoo_cfg.EmptyFile as error:
        raise ConfigError(path, [_EMPTY]) from error
    except ValueError as error:
        raise ConfigError(path, [Problem("the file", f"is not a Java properties file: {error}")]) from error
    config = parse(imported.table, overrides, source=path, origins=imported.origins, problems=imported.problems)
    return config, imported.notes


def parse(
    table: Mapping[str, object],
    overrides: Mapping[str, object] | None = None,
    *,
    source: str = "the command line",
    origins: Mapping[str, str] | None = None,
    problems: list[Problem] | None = None,
) -> Config:
    """Validate nested tables and build a `Config` from them. Raises ConfigError.

    `origins` maps dotted keys to the names that the user wrote, for messages. `problems` are errors found earlier.
    """
    problems = list(problems or ())
    merged = _with_overrides(table, overrides or {})
    reading = contextvars.copy_context()
    if table.get("paths_relative_to_file") is True:
        reading.run(BASE_DIRECTORY.set, os.path.dirname(source))
        if "data_dir" in (overrides or {}):  # --data-dir stays relative to the working directory
            merged["data_dir"] = directory(merged["data_dir"], "data_dir", []) or merged["data_dir"]
    config = reading.run(read_section, Config, merged, "", problems)
    if config:
        if "listen" not in cast(Mapping[str, object], merged.get("client", {})):
            config = with_default_listener(config, has_file=bool(table))
        problems.extend(contradictions(config))
    if config is None or problems:
        written = (dataclasses.replace(problem, key=_as_written(problem.key, origins or {})) for problem in problems)
        raise ConfigError(source, list(dict.fromkeys(written)))  # two keys may stem from one zoo.cfg setting
    return config


def _as_written(dotted: str, origins: Mapping[str, str]) -> str:
    """Return the name that the user wrote for a dotted key, or for its closest parent in `origins`."""
    part = dotted
    while part:
        if part in origins:
            return origins[part]
        part = part[: max(part.rfind("."), part.rfind("["), 0)]
    return dotted


def _with_overrides(table: Mapping[str, object], overrides: Mapping[str, object]) -> dict[str, object]:
    """Return a copy of the nested tables with the dotted keys of `overrides` applied."""
    merged = dict(table)
    for dotted, value in overrides.items():
        name, _, rest = dotted.partition(".")
        inner = merged.get(name, {})
        if not rest:
            merged[name] = value
        elif isinstance(inner, dict):
            merged[name] = _with_overrides(inner, {rest: value})
    return merged
