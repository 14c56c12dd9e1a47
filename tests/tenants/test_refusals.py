"""The HTTP API names the limit or the role that refuses a request."""

from __future__ import annotations

import pytest

from tests.tenants.harness import identity, server_with

ROLES = {role: [identity(role)] for role in ("reader", "writer", "admin")}


def puts(*keys, text="", **options):
    return {"then": [{"op": "put", "key": key, "text": text, "parents": True, **options} for key in keys]}


@pytest.mark.parametrize(
    ("policy", "call", "limit", "value", "action"),
    [
        ({"max_value_bytes": 2}, ("txn", puts("/t/n", text="abc")), "max_value_bytes", 2, "smaller value"),
        ({"max_znodes": 3, "max_bytes": 5}, ("txn", puts("/t/a/b")), "max_znodes", 3, "Delete"),
        ({"max_znodes": 4, "max_bytes": 5}, ("txn", puts("/t/a", "/t/b", text="abc")), "max_bytes", 5, "shorten"),
        ({"max_watches": 0}, ("watch?key=/t",), "max_watches", 0, "Close"),
        (
            {"max_znodes": 64},
            ("txn", puts("/zookeeper/lock_delay/t" + "/b" * 250)),
            "path_and_acl_bytes",
            262144,
            "shorter paths",
        ),
        ({"max_znodes": 9}, ("txn", puts("/zookeeper/quota/t", text="a" * 1025)), "setting_bytes", 1024, "smaller"),
        ({"max_znodes": 9}, ("txn", puts(*["/other" * 100] * 21)), "txn_levels", 2000, "Split"),
    ],
)
def test_a_limit_is_named_with_its_value(policy, call, limit, value, action):
    status, answer = server_with(**policy).ask(*call)
    error = answer["error"]
    assert (status, error["code"], error["limit"], error["limit_value"]) == (507, "quota_exceeded", limit, value)
    assert action in error["action"]


@pytest.mark.parametrize("key", ["/t/n", "/t/absent"])
def test_a_stranger_learns_the_role_that_it_needs_and_nothing_else(key):
    server = server_with(roles=ROLES, max_value_bytes=0)
    reads = [
        ("get", {"key": key}),
        ("list", {"key": key}),
        ("range", {"prefix": key}),
        ("lock/info", {"lock": key}),
        ("fence/check", {"lock": key, "token": 1}),
        (f"watch?key={key}",),
        (f"election/observe?election={key}",),
        ("txn", {"then": [{"op": "get", "key": key}]}),
        ("txn", {"compare": [{"key": key, "target": "version", "is": "=", "number": 0}]}),
    ]
    writes = [
        ("txn", puts(key, text="large")),
        ("delete", {"key": key}),
        ("delete", {"key": key, "recursive": True}),
        ("lock/acquire", {"lock": key, "session": server.session()}),
        ("election/campaign", {"election": key, "session": server.session()}),
    ]
    for role, calls in (("reader", reads), ("writer", writes)):
        for call in calls:
            status, answer = server.ask(*call, user="stranger:pw")
            message = f"permission denied by the tenant's policy: this needs the role {role}"
            assert (status, answer["error"]["code"], answer["error"]["message"]) == (403, "no_auth", message), call


@pytest.mark.parametrize(
    ("user", "key", "cause"),
    [
        ("reader", "/t/n", "role writer"),
        ("writer", "/zookeeper/quota/t", "role admin"),
        ("admin", "/zookeeper/tenants/t", "needs the superuser"),
        ("writer", "/t/private", "the ACL"),
    ],
)
def test_a_role_that_is_too_low_is_told_from_an_acl(user, key, cause):
    server = server_with(roles=ROLES, max_znodes=10)
    server.done("txn", puts("/t/private", acl=[{"perms": ["read"], "scheme": "auth", "id": ""}]), user="admin:pw")
    assert cause in server.ask("txn", puts(key), user=f"{user}:pw")[1]["error"]["message"]


def test_an_observer_that_loses_its_role_is_told_so():
    server = server_with()
    observer = server.dial()
    observer.send("election/observe?election=/t/n")
    server.settle()
    server.policy(roles=ROLES)
    server.done("txn", puts("/t/n/a"), user="writer:pw")
    assert "role reader" in observer.lines()[-1]["error"]["message"]
