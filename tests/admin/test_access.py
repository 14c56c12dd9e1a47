"""What the admin routes keep from a caller: a tenant in which it has no role, and the hashes in an ACL."""

from tests.admin.harness import Admin
from tests.jute.factory import acl, i4, request, string, vector
from tests.server.harness import create
from tests.tenants.harness import identity, server_with
from znoded.jute.ops import Op
from znoded.tree.acl import ADMIN, READ


def test_without_a_role_no_route_tells_whether_a_znode_exists_or_existed():
    server = server_with()
    past, admin = server.member.tree.zxid, Admin.of(server)
    server.write(create(1, b"/t/q"), create(1, b"/t/q/a"), create(1, b"/t/held", flags=1))
    server.done("delete", {"key": "/t/q", "recursive": True})
    server.policy(roles={"reader": [identity("ann")]})
    routes = [f"{route}?{query}" for route in ("", "/children", "/subtree") for query in ("", f"revision={past}&")]
    for route in *routes, "/history?", "/changes?", "/sizes?":
        requests = ("ann", "n"), ("bob", "n"), ("bob", "absent")
        statuses = [admin.ask(f"/znode{route}path=/t/{name}", user=f"{user}:pw").status for user, name in requests]
        assert statuses == [200, 403, 403], route
    for user, counters in ("ann:pw", {"/t/q": 1}), ("bob:pw", {}):
        fields = {"paths": ["/t/q", "/other"], "after": past}
        assert admin.json("/znode/counters", fields=fields, user=user)[1]["counters"] == counters
        for route in "/sessions", "/znode/changes?path=/", "/znode/subtree?path=/", "/znode/sizes?path=/&depth=3":
            assert ("/t/held" in admin.text(route, user=user)[1]) == bool(counters), route


def test_past_hashes_need_admin_both_then_and_now_except_the_callers_own():
    server, users = server_with(), ["ann", "bob", "cat"]
    admin, ids = Admin.of(server), {user: identity(user).removeprefix("digest:") for user in users}

    def appoint(*admins):
        entries = [acl(READ | ADMIN * (user in admins), b"digest", ids[user].encode()) for user in users]
        server.write(request(1, Op.SET_ACL, string(b"/other"), vector(*entries), i4(-1)))
        return server.member.tree.zxid

    def shown(target, caller):
        status, text = admin.text(target, user=f"{caller}:pw")
        assert status == 200
        return [user for user in users if ids[user] in text]

    past = appoint("ann", "bob")
    appoint("bob", "cat")
    for target in f"/znode?path=/other&revision={past}", f"/znode/subtree?path=/&revision={past}":
        assert [shown(target, user) for user in users] == [[], users, []]
        assert [shown(f"{target}&own_hash=1", user) for user in users] == [["ann"], users, ["cat"]]
