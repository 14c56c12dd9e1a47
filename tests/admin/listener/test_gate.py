"""Host names, and which callers may read znodes."""

import socket
from types import SimpleNamespace

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHarness
from znoded.member.backup.routes import Backup
from znoded.tree.acl import digest_id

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


def test_a_required_address_keeps_nobody_out_as_on_the_client_port():
    assert Admin.of(ApiHarness(**{"auth.require": ["ip"]})).ask("/znode?path=/").status == 200


def test_without_anonymous_reads_znodes_need_a_login_that_cannot_be_made_up():
    keys = {"admin.anonymous_reads": False, "auth.sasl_users.app": "pw", "auth.skip_acl": True, "words.allow": ["*"]}
    admin = Admin.of(ApiHarness(**keys))
    for path, refusal in ("/znode?path=/", 403), ("/znode/subtree?path=/", 403), ("/ui/api/znode?path=/", 401):
        logins = {}, {"user": "any:password"}, {"user": "app:pw"}, {"user": SUPER}
        assert [admin.ask(path, **each).status for each in logins] == [refusal, refusal, 200, 200]
    assert "anonymousReads" in admin.json("/znode?path=/")[1]["error"]
    assert {admin.ask(path).status for path in ("/healthz", "/commands/ruok", "/commands/dump")} == {200}
    listed = {"admin.require": ["digest"], "admin.digest_users": [digest_id(b"ann:pw").decode()]}
    assert Admin.of(ApiHarness(**keys, **listed)).ask("/znode?path=/", user="ann:pw").status == 200


def test_a_user_name_cannot_forge_a_log_line():
    async def to_directory(**_options):
        return "/backup"

    with capturedLogs() as events:
        Admin(Backup(SimpleNamespace(to_directory=to_directory))).ask("/backup", method="POST", user="a\n{b}:secret")
    assert [*map(formatEvent, events)] == ["admin request POST '/backup' by 'digest:a\\n{b}' at 127.0.0.1"]
