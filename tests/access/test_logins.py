"""`auth.require` and superusers, on the wire, in the native API and on the admin listener."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from tests.admin.harness import Admin
from tests.api.harness import ApiHarness
from tests.api.streams import events, watch
from tests.jute.factory import i4, request, string
from tests.server.harness import Client, ServerHarness, create, exists, get_data, ping
from znoded.access.logins import with_superuser
from znoded.access.operator import OperatorAccess
from znoded.access.sasl import DIGEST_URI, DigestMd5Client
from znoded.config import AuthConfig
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.tree.acl import SUPER

KEYS = {"auth.require": ["sasl"], "auth.sasl_users": {"app": "a", "ops": "o"}, "auth.superusers": ["sasl:ops"]}
REFUSED = ErrorCode.SESSION_CLOSED_REQUIRE_AUTH


def sasl_response(client: Client, user: str, password: str) -> bytes:
    client.send(request(1, Op.SASL, string(b"")))
    challenge = Reader(client.frames()[0][16:]).buffer()
    return request(2, Op.SASL, string(DigestMd5Client(user, password, DIGEST_URI, b"nonce").respond(challenge)))


def basic(user_password: str) -> str:
    return "Basic " + base64.b64encode(user_password.encode()).decode()


def test_no_request_is_served_before_the_login() -> None:
    server = ServerHarness(**KEYS)
    others = [request(1, op, string(b"/"), b"\0") for op in Op if op not in (Op.AUTH, Op.SASL)]
    for frame in get_data(1, b"/"), exists(1, b"/"), create(1, b"/a"), ping(), *others:
        client = server.client()
        client.send(request(-4, Op.AUTH, i4(0), string(b"digest"), string(b"app:a")), frame, create(2, b"/b"))
        assert [error for _, error in client.replies()] == [0, REFUSED]
        assert (client.is_closed, server.replica.collected) == (True, [])
        client.drop()


@pytest.mark.parametrize(("user", "password", "is_super"), [("app", "a", False), ("ops", "o", True)])
def test_what_follows_a_login_in_the_same_packet_is_served(user: str, password: str, is_super: bool) -> None:
    server = ServerHarness(**KEYS)
    client = server.client()
    client.send(sasl_response(client, user, password), get_data(3, b"/"), create(4, b"/a"))
    server.replica.commit()
    assert client.replies() == [(2, 0), (3, 0), (4, 0)]
    assert (SUPER in client.connection.identities) == is_super


def test_a_kerberos_principal_named_super_is_no_superuser_by_its_name_alone() -> None:
    identity = b"sasl", b"super"
    assert SUPER not in with_superuser(identity, AuthConfig())
    assert SUPER in with_superuser(identity, AuthConfig(superusers=("sasl:super",)))
    assert SUPER in with_superuser(identity, AuthConfig(sasl_users={"super": "s"}))


def test_a_wrong_password_gets_the_error_of_a_required_login() -> None:
    client = ServerHarness(**KEYS).client()
    client.send(sasl_response(client, "app", "o"), get_data(3, b"/"))
    assert (client.replies(), client.is_closed) == ([(2, REFUSED)], True)


def test_skipping_acls_does_not_skip_the_login() -> None:
    client = ServerHarness(**KEYS, **{"auth.skip_acl": True}).client()
    client.send(get_data(1, b"/"))
    assert client.replies() == [(1, REFUSED)]


@pytest.mark.parametrize(("login", "status"), [(None, 401), ("app:o", 401), ("eve:x", 401), ("app:a", 200)])
def test_the_native_api_is_no_way_around(login: str | None, status: int) -> None:
    api, headers = ApiHarness(**KEYS), {"Authorization": basic(login)} if login else {}
    assert api.ask("txn", {"then": [{"op": "put", "key": "/a", "value": ""}]}, headers=headers)[0] == status
    assert api.ask("get", {"key": "/"}, headers=headers)[0] == status
    assert (b"/a" in api.member.tree.nodes) == (status == 200)


def test_the_admin_listener_is_no_way_around(tmp_path: Path) -> None:
    api = ApiHarness(**KEYS)
    admin, operators = Admin.of(api), OperatorAccess(str(tmp_path), api.member.config.auth)
    for login in "", "app:o":
        assert "is required" in admin.json("/znode?path=/", user=login)[1]["error"]
    assert admin.ask("/znode?path=/", user="app:a").status == 200
    assert [operators.allows(basic(login).encode()) for login in ("ops:o", "ops:a", "app:a")] == [True, False, False]


def test_the_digest_superuser_needs_the_right_password() -> None:
    server = ServerHarness()
    for login, is_super in (b"super:test", True), (b"super:wrong", False), (b"super:", False), (b"app:test", False):
        client = server.client()
        client.send(request(-4, Op.AUTH, i4(0), string(b"digest"), string(login)))
        assert (SUPER in client.connection.identities) == is_super, login


def test_a_removed_user_loses_its_streams_and_a_removed_superuser_its_connections_too() -> None:
    api = ApiHarness(**KEYS)
    users = api.member.state.config.auth.sasl_users
    streams = [watch(api, "prefix=/", user=f"{user}:{password}") for user, password in users.items()]
    app, ops = api.client(), api.client()
    app.send(sasl_response(app, "app", "a"))
    ops.send(sasl_response(ops, "ops", "o"))
    users.update(app="new", ops="new", other="pw")
    api.pass_time(2)
    assert not any("error" in stream.text() for stream in streams)
    assert (app.is_closed, ops.is_closed) == (False, False)
    del users["app"], users["ops"]
    api.pass_time(2)
    assert all("access settings have changed" in stream.text() for stream in streams)
    assert (app.is_closed, ops.is_closed) == (False, True)


def test_no_event_follows_a_change_of_the_inherited_settings() -> None:
    api = ApiHarness()
    stream = watch(api, "prefix=/")
    api.member.state.access_changes += 1
    api.put("/a")
    assert events(stream) == []
