"""The web page's overviews of tenants, locks and the cluster: filters, limits and counts."""

from tests.admin.harness import Admin
from tests.server.harness import create, get_children, get_data
from tests.tenants.harness import TenantHarness
from znoded.admin.ui import locks, tenants


def test_a_filtered_list_is_cut_and_says_how_many_more_there_are(monkeypatch):
    monkeypatch.setattr(tenants, "TENANTS_SHOWN", 2)
    monkeypatch.setattr(locks, "LOCKS_SHOWN", 2)
    server = TenantHarness()
    for count, name in enumerate([b"a", b"fx", b"ex", b"dx", b"cx", b"bX"], 1):
        server.policy(name, max_znodes=50 + count)
        server.write(create(1, b"/" + name), *(create(1, b"/%s/%d__lock__" % (name, n), flags=3) for n in range(count)))
    admin = Admin.of(server)

    def listed(view, *keys):
        answer = admin.json(f"/ui/api/{view}?filter=X")[1]
        return [tuple(map(each.get, keys)) for each in answer[view]], answer["more"]

    assert listed("tenants", "name", "znodes", "max_znodes") == ([("bX", 7, 56), ("cx", 6, 55)], 3)
    assert listed("locks", "path", "length", "holders", "waiting") == ([("/bX", 6, 1, 5), ("/cx", 5, 1, 4)], 3)
    lock = admin.json("/ui/api/lock?path=/a")[1]
    (holder,) = lock["queue"]
    stat = admin.json(f"/znode?path={holder['path']}")[1]["stat"]
    assert (holder["token"], holder["since_ms"]) == (str(stat["czxid"]), stat["ctime"])
    assert (int(holder["session"], 16), holder["address"]) == (server.root.session_id, "127.0.0.1:50000")
    assert None not in (lock["recipe"], lock["held_since_ms"])


def test_the_cluster_view_has_counts_only_while_the_server_serves():
    server = TenantHarness(**{"admin.edit": True, "limits.frame_bytes": 70_000, "limits.keyspace_bytes": 9_000_000})
    server.write(get_data(1, b"/", True), get_data(1, b"/zookeeper", True), get_children(1, b"/", True))
    server.client().drop()
    admin, tree = Admin.of(server), server.member.tree
    expected = {
        "serving": True,
        "writable": True,
        "superuser": False,
        "edit_bytes": 70_000,
        "revision": str(tree.zxid),
        "znodes": len(tree.nodes),
        "sessions": len(tree.sessions),
        "connections": len(tree.sessions) - 1,
        "watches": 3,
        "keyspace_bytes": tree.keyspace_bytes,
        "keyspace_limit_bytes": 9_000_000,
    }
    view = admin.json("/ui/api/cluster", user="ann:pw")[1]
    assert {key: view[key] for key in expected} == expected
    assert "digest:ann" in view["identities"]
    server.member.availability.serving = False
    view = admin.json("/ui/api/cluster", user="super:pw")[1]
    assert (view["serving"], view["superuser"], "znodes" in view) == (False, True, False)
