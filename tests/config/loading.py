"""Loads a configuration table or a zoo.cfg, and returns the result or the errors."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.config.deployments import lay_out, servers
from znoded.config import ConfigError, load_zoo_cfg, parse

CLUSTER = servers("zk{}:2888:3888")
JAAS_FLAG = {"java.env": "JVMFLAGS=-Djava.security.auth.login.config=jaas.conf"}


def problems(table: dict[str, object]) -> dict[str, str]:
    """Key -> message of everything that is wrong with `table`."""
    with pytest.raises(ConfigError) as caught:
        parse(table)
    return {problem.key: problem.message for problem in caught.value.problems}


def load(directory: Path, text: str = "", files: dict[str, str] | None = None):
    return load_zoo_cfg(lay_out(directory, f"clientPort=2181\n{text}", files))


def refused(directory: Path, text: str = "", files: dict[str, str] | None = None) -> list[str]:
    with pytest.raises(ConfigError) as caught:
        load(directory, text, files)
    return [str(problem).replace(f"{directory}/", "") for problem in caught.value.problems]
