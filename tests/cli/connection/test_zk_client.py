"""Where a command opens its session, with which login, and how long it waits."""

from types import SimpleNamespace
from unittest.mock import Mock

import click
import pytest
from kazoo.exceptions import AuthFailedError, ConnectionLoss

from tests.cli.running import Znoded
from znoded.cli.connection.admin_access import when_available
from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.repeats import wait_for_reconnect
from znoded.cli.connection.zk_client import WINDOW, Connection, pipelined
from znoded.jute.ops import Op


def test_a_wrong_option_is_named(memory_server):
    for options, named in [
        ("--hosts http://127.0.0.1:1", "--hosts"),
        ("--auth digest:ann", "--auth"),
        ("--auth sasl:ann", "--auth"),
        ("--auth ann", "--auth"),
        ("--auth kerberos --add-auth sasl:ann:secret", "SASL"),
        ("--admin-key k", "--admin-cert"),
    ]:
        done = Znoded(memory_server.address)("whoami", *options.split())
        assert (done.status > 0, named in done.err) == (True, True), done


def test_a_cluster_that_nobody_named_is_read_and_not_written(memory_server):
    connection = Connection(memory_server.address, is_implied=True, profile="installed.toml")
    with connection.open() as client:
        assert client.exists("/")
    with pytest.raises(click.ClickException, match="--profile installed.toml"), connection.open(writes=True):
        pass


def test_an_admin_listener_leads_to_no_plain_port_if_tls_is_asked_for(memory_server):
    server = Znoded().json("whoami", "--admin", memory_server.admin_url)["server"]
    assert server == f"localhost:{memory_server.port}"
    assert "--hosts" in Znoded().fails("ls", "--admin", memory_server.admin_url, "--tls")


def test_the_operator_token_is_tried_at_each_host(memory_server):
    znoded, token = Znoded(f"{memory_server.address},localhost:{memory_server.port}"), memory_server.data_dir
    memory_server.before(Op.AUTH, AuthFailedError, times=2)
    error = znoded.fails("create", "/a", "--data-dir", token)
    assert (error.count(str(memory_server.port)), b"/a" in memory_server.tree.nodes) == (2, False)


def test_whoami_works_without_an_admin_listener(memory_server):
    memory_server.has_admin = False
    assert memory_server.admin_url in Znoded(memory_server.address).ok("whoami").splitlines()[-1]


def test_requests_run_ahead_by_one_window_and_come_back_in_order():
    items, send = range(WINDOW + 9), Mock()
    seen = [(item, send.call_count) for item, _ in pipelined(items, send)]
    assert seen == [(item, min(item + WINDOW, len(items))) for item in items]


def test_the_wait_for_a_connection_ends_at_the_timeout_or_when_none_can_come(memory_network):
    for state, waited_s in ("CONNECTING", 3), ("AUTH_FAILED", 0), ("CLOSED", 0):
        began_ms = memory_network.clock.now_ms
        with pytest.raises(ConnectionLoss):
            wait_for_reconnect(Connection(timeout_s=3), SimpleNamespace(connected=False, client_state=state))
        assert memory_network.clock.now_ms - began_ms == waited_s * 1000


def test_only_an_unavailable_listener_is_asked_again(memory_network):
    assert when_available(Connection(), Mock(side_effect=[AdminError("", 503), "answer"])) == "answer"
    for status, waited_s in (503, 3), (403, 0), (0, 0):
        began_ms = memory_network.clock.now_ms
        with pytest.raises(AdminError):
            when_available(Connection(timeout_s=3), Mock(side_effect=AdminError("", status)))
        assert memory_network.clock.now_ms - began_ms == waited_s * 1000
