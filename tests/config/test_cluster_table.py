"""The table `[cluster]`."""

import tomllib

import pytest

from znoded.config import ConfigError, parse
from znoded.config.proxy_file import parse_proxy
from znoded.config.toml_writing import to_toml

TABLE = {"election_ms": 500, "members": {"1": {"peer": "127.0.0.1:2888"}}}


def test_it_is_read_and_written():
    config = parse({"cluster": TABLE})
    assert (config.cluster.election_ms, list(config.cluster.members)) == (500, [1])
    assert tomllib.loads(to_toml(config))["cluster"] == TABLE


@pytest.mark.parametrize("read", [parse, lambda table: parse_proxy(table, {"proxy.upstream": ["a:1"]}, "a test")])
def test_another_name_is_refused(read):
    """A member that ignored the table would start as a standalone server."""
    with pytest.raises(ConfigError, match="cell: unknown key"):
        read({"cell": TABLE})
