"""`znoded tenant` names what is wrong. test_pages_on_an_init_cluster.py runs docs/operate/tenants.md."""

from __future__ import annotations

import json
import re

import pytest

from tests.cli.running import Znoded, connected
from tests.support.server_process import ROOT
from tests.tenants.harness import identity
from znoded.tree.tenants.policy import parse_policy

pytestmark = pytest.mark.tier("servers")


SUPER = "--auth", "digest:super:pw"


@pytest.fixture
def server(start_server):
    return start_server(f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n')


def test_the_example_policy_is_valid():
    (text,) = re.findall(r"```json\n(.*?)```", (ROOT / "docs/reference/tenant-policies.md").read_text(), re.S)
    assert parse_policy(b"billing", text.encode()).writes_per_second == 50


def test_mistakes_get_one_line_and_change_nothing(server):
    znoded = Znoded(server.address)
    assert "permission denied" in znoded.fails("tenant", "set", "t")
    policy = znoded.json("tenant", "set", "/t", "--grant", "admin", identity("ops"), *SUPER)
    for arguments, message in (
        (("--max-bytes", "-1"), "max_bytes must be a whole number"),
        (("--grant", "reader", "digest:bob:secret"), "not a password"),
        (("--grant", "reader", "bob"), "must be digest:USER:HASH"),
        (("--revoke", "reader", "sasl:bob"), "is not a reader"),
        (("--prefix", "/u/x", "--grant", "reader", "sasl:bob"), "a full path in /t"),
        (("--file", "-"), "not valid JSON"),
    ):
        assert message in znoded.fails("tenant", "set", "t", *arguments, *SUPER, stdin=b"{")
    assert "permission denied" in znoded.fails("tenant", "set", "t", "--max-znodes", 1, "--auth", "digest:ops:pw")
    assert "is empty" in znoded.fails("tenant", "set", "t", "--file", "-", *SUPER)
    assert "top-level" in znoded.fails("tenant", "show", "a/b")
    assert "no such znode" in znoded.fails("tenant", "remove", "u", *SUPER)
    assert znoded.json("tenant", "list", *SUPER) == {"t": policy}
    assert "1 of 1 are not shown" in znoded("tenant", "list").err
    assert znoded.json("tenant", "set", "t", "--revoke", "admin", identity("ops"), *SUPER)["roles"] == {"admin": []}
    assert znoded.json("tenant", "set", "u", "--file", "-", *SUPER, stdin=b'{"max_value_bytes": null}') == {}


def test_kazoo_keeps_its_connection_while_a_write_waits_longer_than_its_session_timeout(start_server):
    server = start_server(f'tick_ms = 500\n[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n')
    with connected(server.address, auth_data=[("digest", "super:pw")]) as client:
        client.create("/t")
        client.create("/zookeeper/tenants/t", json.dumps({"writes_per_second": 1 / 11}).encode(), makepath=True)
        states = []
        client.add_listener(states.append)
        assert [client.set("/t", b"").version for _ in range(2)] == [1, 2]
        assert states == []
