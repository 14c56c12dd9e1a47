"""Host names, and which callers the client ports would ask for a certificate."""

import socket
from dataclasses import replace
from types import SimpleNamespace

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHarness
from znoded.access.viewer import needs_certificate
from znoded.backup.routes import Backup
from znoded.config.schema import ClientConfig
from znoded.config.tls_tables import TlsConfig

LOOPBACK, NETWORK = "127.0.0.1", "192.0.2.1"
NAMED = {"admin.hosts": ["zk.example.org"]}


@pytest.mark.parametrize(
    ("keys", "to", "host", "statuses"),
    [
        ({}, LOOPBACK, "evil.example:8080", [403, 403, 403]),
        ({}, LOOPBACK, "localhost:8080", [200, 200, 200]),
        ({}, NETWORK, "evil.example:8080", [200, 200, 403]),
        ({}, NETWORK, "zk.local.evil.example", [200, 200, 403]),
        *(({}, NETWORK, host, [200] * 3) for host in (NETWORK, "[::1]:80", "zk1", "zk.a.svc", "own.example.org")),
        (NAMED, LOOPBACK, "ZK.example.org.:8080", [200, 200, 200]),
        (NAMED, NETWORK, "zk.example.org", [200, 200, 200]),
        (NAMED, NETWORK, "evil.example", [200, 403, 403]),
    ],
)
def test_a_foreign_host_name_gets_no_znode(monkeypatch, keys, to, host, statuses):
    monkeypatch.setattr(socket, "gethostname", lambda: "own.example.org")
    admin = Admin.of(ApiHarness(**keys))
    paths = "/healthz", "/commands", "/znode?path=/"
    assert [admin.ask(path, to=to, headers={"Host": host}).status for path in paths] == statuses


def test_an_operator_may_use_any_name_off_loopback():
    admin, options = Admin.of(ApiHarness()), {"to": NETWORK, "headers": {"Host": "alias.example"}}
    assert admin.ask("/znode?path=/", user=SUPER, **options).status == 200
    assert admin.json("/znode?path=/", user="any:password", **options)[1]["code"] == "wrong_host"


@pytest.mark.parametrize(
    ("plain", "client_auth", "needed"),
    [
        ((), None, [True, True, True]),
        ((), "want", [False, False, False]),
        (("tcp:2181",), None, [False, False, False]),
        (("tcp:2181:interface=127.0.0.1",), None, [False, True, False]),
        (("unix:/run/znoded.sock",), None, [True, True, False]),
    ],
)
def test_a_plain_port_counts_for_callers_who_can_reach_it(plain, client_auth, needed):
    tls = TlsConfig(listen=("tcp:2281",), certificate="a.pem", client_ca="ca.pem", client_auth=client_auth)
    client = ClientConfig(listen=plain, tls=tls)
    addresses = SimpleNamespace(host=LOOPBACK), SimpleNamespace(host=NETWORK), object()
    assert [needs_certificate(client, address) for address in addresses] == needed
    assert not any(needs_certificate(replace(client, tls=None), address) for address in addresses)


def test_a_required_address_keeps_nobody_out_as_on_the_client_port():
    assert Admin.of(ApiHarness(**{"auth.require": ["ip"]})).ask("/znode?path=/").status == 200


def test_a_user_name_cannot_forge_a_log_line():
    async def to_directory(is_limited):
        return "/backup"

    with capturedLogs() as events:
        Admin(Backup(SimpleNamespace(to_directory=to_directory))).ask("/backup", method="POST", user="a\n{b}:secret")
    assert [*map(formatEvent, events)] == ["admin request POST '/backup' by 'digest:a\\n{b}' at 127.0.0.1"]
