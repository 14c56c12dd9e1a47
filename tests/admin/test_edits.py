"""The route by which the web page writes, and what the page is told about roles and sessions."""

import json

import pytest

from tests.admin.harness import SUPER, Admin, response
from tests.api.harness import ApiHarness
from tests.tenants.harness import identity

EDIT = {"admin.edit": True}


def put(key="/a", **fields):
    return {"then": [{"op": "put", "key": key, "parents": True, "text": "", **fields}]}


def outcome(api, fields, **options):
    _, answer = Admin.of(api).json("/ui/api/txn", fields=fields, **options)
    return answer.get("code") or answer.get("error", {"code": "ok"})["code"]


def with_tenant(**policy):
    api = ApiHarness(**EDIT)
    api.done("txn", put("/zookeeper/tenants/a", text=json.dumps(policy)), user=SUPER)
    api.done("txn", put(), user=SUPER)
    return api


def test_it_is_off_by_default_even_for_the_superuser():
    assert outcome(ApiHarness(), put(), user=SUPER) == "read_only"


@pytest.mark.parametrize(
    ("host", "origin", "more", "expected"),
    [
        ("localhost:80", "http://localhost:80", {}, "ok"),
        ("127.0.0.1:80", "https://ingress.example", {"Sec-Fetch-Site": "same-origin"}, "ok"),
        ("127.0.0.1:80", "http://zk.example:81", {}, "ok"),
        ("zk.example", "http://zk.example:81", {}, "ok"),
        ("zk.example:80", "http://zk.example:81", {}, "cross_origin"),
        ("localhost:80", "http://localhost:81", {}, "cross_origin"),
        ("zk.example", "https://zk.example:81", {"Sec-Fetch-Site": "same-site"}, "cross_origin"),
        ("127.0.0.1:80", "http://evil.example", {}, "cross_origin"),
        ("127.0.0.1:80", "null", {}, "cross_origin"),
        ("evil.example:80", "http://evil.example:80", {}, "wrong_host"),
        ("localhost:80", "http://localhost:80", {"Content-Type": "text/plain"}, "bad_request"),
    ],
)
def test_only_the_own_page_writes_also_behind_a_reverse_proxy(host, origin, more, expected):
    api = ApiHarness(**EDIT, **{"admin.hosts": ["zk.example"]})
    assert outcome(api, put(), user=SUPER, headers={"Host": host, "Origin": origin, **more}) == expected
    assert (b"/a" in api.member.tree.nodes) == (expected == "ok")


def test_a_required_login_binds_the_superuser_as_on_the_client_ports():
    api = ApiHarness(**EDIT, **{"auth.require": ["sasl"], "auth.sasl_users": {"app": "pw"}})
    outcomes = [outcome(api, put(), user=user) for user in ("", "app:wrong", SUPER, "app:pw")]
    assert outcomes == ["auth_failed"] * 3 + ["ok"]


def test_the_author_and_the_audit_log_name_the_viewer_whose_address_gives_no_right(tmp_path, prompt_audit_file):
    api = ApiHarness(**EDIT, **{"audit.enabled": True, "audit.file": str(tmp_path / "audit")})
    acl = [{"scheme": "ip", "id": each, "perms": ["write"]} for each in ("127.0.0.1", "0.0.0.0/0")]
    assert [outcome(api, put(acl=acl), user=user) for user in ("ann:pw", "bob:pw", SUPER)] == ["ok", "no_auth", "ok"]
    changes = Admin.of(api).json("/znode/history?path=/a", user=SUPER)[1]["changes"]
    authors = [(each["author"]["logins"][-1], each["author"]["address"]) for each in changes]
    assert authors == [("digest:super", "127.0.0.1"), ("digest:ann", "127.0.0.1 (page)")]
    api.pass_time(2)
    assert "bob\tip=127.0.0.1 (page)\toperation=" in (tmp_path / "audit").read_text()


def test_roles_and_quotas_apply_and_only_admins_see_the_holders():
    api = with_tenant(max_znodes=1, roles={"reader": [identity("ann")], "admin": [identity("bob")]})
    assert [outcome(api, put(), user=user) for user in ("", "ann:pw", "bob:pw")] == ["no_auth", "no_auth", "ok"]
    assert outcome(api, put("/a/b"), user="bob:pw") == "quota_exceeded"
    ann, bob = (Admin.of(api).json("/ui/api/znode?path=/a", user=user)[1]["roles"] for user in ("ann:pw", "bob:pw"))
    assert ann == {"path": "/a", "own": "reader", "holders": None}
    assert [each["id"] for each in bob["holders"]] == ["ann:x", "bob:x"]


def test_a_rate_delays_and_then_refuses():
    api = with_tenant(writes_per_second=1)
    admin = Admin.of(api)
    clients = [admin.send("/ui/api/txn", fields=put()) for _ in range(12)]
    api.settle()
    delayed = [each for each in clients if not each.is_answered]
    api.pass_time(6, 0.1)
    assert response(delayed[0]).status == 200
    assert response(clients[-1]).status == 429
