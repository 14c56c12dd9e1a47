"""The table `[cluster]`, which releases up to 0.9 also read as `[cell]`."""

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
def test_the_former_name_is_refused_with_the_new_one(read):
    """A member that ignored the table would start as a standalone server."""
    with pytest.raises(ConfigError, match=r"write \[cluster\] for \[cell\]"):
        read({"cell": TABLE})


@pytest.mark.parametrize(
    "key", ["limits.adaptive_outstanding", "limits.shorten_resumed_sessions", "proxy.prefer_leader"]
)
def test_a_removed_key_is_not_taken_for_a_misspelt_one(key):
    with pytest.raises(ConfigError, match=f"{key}: .*remove it"):
        parse({}, {key: False})
