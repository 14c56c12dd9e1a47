"""When a request goes on to the next admin listener, and what a failure advises."""

import ssl

import click
import pytest

from znoded.admin.responses.cluster import ALARMS
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.connection import admin_listener
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.admin_listener import Listener
from znoded.cli.connection.credentials import authorization_of


def client_of(*servers, authorization=None, option="--admin"):
    listeners = [(Listener(each.admin_url, authorization, (), option), "") for each in servers]
    return AdminClient(lambda *_: listeners)


def test_only_a_request_that_is_safe_to_repeat_goes_to_the_next_listener(memory_network):
    first, second = memory_network.start(), memory_network.start()
    second.rewrite("/cluster/id", lambda answer: answer | {"member": 7})
    for method, route, status, settings, goes_on in [
        ("GET", "/members", 0, {}, True),
        ("POST", "/members", 0, {}, False),
        ("POST", "/rebalance/move", 0, {}, False),
        ("POST", "/rebalance/count", 0, {}, True),
        ("POST", "/tenant-move/load", 0, {}, True),
        ("POST", "/members", 503, {}, True),
        ("POST", "/members", 504, {}, False),
        ("GET", "/members", 302, {}, False),
        ("GET", "/members", 421, {}, False),
        ("GET", "/members", 421, {"option": ""}, True),
        ("GET", "/members", 401, {"option": "", "authorization": "Bearer x"}, True),
        ("GET", "/members", 403, {"option": "", "authorization": "Bearer x"}, True),
        ("GET", "/members", 403, {"option": "", "authorization": "Basic eDp5"}, False),
        ("GET", "/members", 403, {"authorization": "Bearer x"}, False),
    ]:
        first.clear_hooks()
        first.before(route, TimeoutError, times=int(not status))
        first.refuse(route, status)
        second.rewrite(route, lambda _: {"by": "second"})
        try:
            result = client_of(first, second, **settings).json(Endpoint(method, route))["by"]
        except AdminError as error:
            result = error.status
        assert result == ("second" if goes_on else status), (method, route, status, settings)


def test_a_failure_names_the_option_that_mends_it(memory_server):
    plain, other = ssl.SSLError(), ssl.SSLError()
    plain.reason, other.reason = "WRONG_VERSION_NUMBER", "OTHER"
    hints = {"--to-ca": ssl.SSLCertVerificationError(), "http://": plain, "--to-cert": other}
    hints["https://"] = ConnectionResetError()
    for hint, error in hints.items():
        memory_server.before("/alarms", lambda error=error: error)
        with pytest.raises(AdminError) as raised:
            client_of(memory_server, option="--to").json(ALARMS)
        assert [each for each in hints if each in raised.value.message.partition(";")[2]] == [hint]
        memory_server.clear_hooks()


@pytest.mark.parametrize(("error", "waited_s"), [(TimeoutError, 7.5), (ConnectionResetError, 32.5)])
def test_a_long_wait_ends_early_only_if_the_server_hangs(memory_server, monkeypatch, error, waited_s):
    clock = memory_server.network.clock
    monkeypatch.setattr(admin_listener, "time", clock)
    monkeypatch.setattr(admin_listener, "_becomes_readable", lambda _stream, timeout_s: clock.sleep(timeout_s))
    memory_server.before("/cluster/id", error, skip=3)
    began_ms = clock.now_ms
    with pytest.raises(AdminError):
        client_of(memory_server).json(ALARMS, timeout_s=31)
    assert clock.now_ms - began_ms == waited_s * 1000


def test_unusable_credentials_are_refused_and_not_shown(tmp_path):
    for auth in "ann:hunter2", "digest:hunter2", "ip:ann:hunter2":
        with pytest.raises(click.BadParameter) as raised:
            authorization_of(auth, None)
        assert "hunter2" not in raised.value.message
    (tmp_path / "operator-token").touch()
    with pytest.raises(click.ClickException, match="operator-token"):
        authorization_of("digest:ann:hunter2", str(tmp_path))
