"""Listings of a subtree and of the web page's children: slices, ACLs, filters, and a member without a leader."""

import pytest

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHarness, b64
from tests.jute.factory import i4, request, string
from tests.server.harness import create
from znoded.admin.routes import subtree, znodes
from znoded.admin.ui import views
from znoded.api import reads
from znoded.jute.ops import Op

HIDDEN = [f"/r/b/{name}" for name in ("1", "1/x", "2", "3", "4")]
PATHS = sorted(["/r/a", "/r/a/x", "/r/b", "/r/b-R", "/r/b0", "/r/b0/y", "/r/cr", *HIDDEN])


def make_private(path):
    return request(1, Op.SET_ACL, string(path), i4(1), i4(31), string(b"digest"), string(b"ann:x"), i4(-1))


@pytest.fixture
def server(monkeypatch):
    for module, name in (reads, "SLICE_ZNODES"), (views, "SLICE"):
        monkeypatch.setattr(module, name, 2)
    server = ApiHarness()
    server.client().send(*(create(1, path.encode()) for path in ("/r", *PATHS)), make_private(b"/r/b"))
    server.settle()
    server.admin = Admin.of(server)
    return server


@pytest.mark.parametrize("limit", [1, 100])
def test_pages_of_a_subtree_leave_out_just_what_is_below_an_unreadable_znode(server, limit):
    for user, hidden, denied in (SUPER, [], []), ("", HIDDEN, [{"path": "/r/b", "denied": True}]):
        found, page = [], {"more": True}
        while page["more"]:
            after = found[-1]["path"] if found else "/r"
            page = server.admin.json(f"/znode/subtree?path=/r&limit={limit}&after={after}", user=user)[1]
            assert 0 < len(page["znodes"]) <= limit
            found += page["znodes"]
        assert [each["path"] for each in found] == [path for path in PATHS if path not in hidden]
        assert [each for each in found if "denied" in each] == denied


def test_counters_need_valid_paths_and_a_revision(server):
    wrong = [{}, [], {"paths": [1], "after": 0}, {"paths": ["/r", "r"], "after": 0}]
    wrong += [{"paths": ["/r"], "after": after} for after in (-1, 1 << 63, True, 1.5)]
    assert {server.admin.ask("/znode/counters", fields=each).status for each in wrong} == {400}
    assert server.admin.ask("/znode/counters", fields={"paths": ["/r"], "after": 0}).status == 200


def test_a_filter_looks_at_the_name_alone_in_any_case(server):
    for text, names in ("R", ["b-R", "cr"]), ("b", ["b", "b-R", "b0"]), ("x", []):
        answer = server.admin.json(f"/ui/api/children?path=/r&filter={text}")[1]
        assert ([each["name"] for each in answer["children"]], answer["stale"]) == (names, False)


def test_without_a_leader_a_read_is_refused_unless_it_is_serializable_or_marked_stale(server, monkeypatch):
    availability = server.member.availability
    monkeypatch.setattr(type(availability), "rejects_clients", True)
    assert server.admin.json("/ui/api/znode?path=/r")[1]["stale"] is True
    for path in "/znode", "/znode/children", "/znode/subtree":
        assert server.admin.ask(f"{path}?path=/r").status == 503, path
    for path in "/znode/changes", "/znode/history", "/znode/revision", "/sessions":
        statuses = [server.admin.ask(f"{path}?path=/r{query}").status for query in ("", "&consistency=serializable")]
        assert statuses == [503, 200], path
    availability.serving = False
    status, answer = server.admin.json("/ui/api/znode?path=/r")
    assert (status, answer["error"]["code"]) == (503, "not_serving")


def test_a_past_revision_is_read_even_without_a_leader(server, monkeypatch):
    revision = server.put("/r/a", b"old")
    server.put("/r/a", b"new")
    server.put("/r/a/y")
    monkeypatch.setattr(type(server.member.availability), "rejects_clients", True)
    znode, children, below = (
        server.admin.json(f"/znode{route}?path=/r/a&revision={revision}")[1] for route in ("", "/children", "/subtree")
    )
    assert (znode["value_base64"], znode["revision"]) == (b64(b"old"), revision)
    assert children == {"path": "/r/a", "revision": revision, "count": 1, "children": ["x"], "more": False}
    assert ([each["path"] for each in below["znodes"]], below["revision"]) == (["/r/a/x"], revision)


def test_a_page_ends_at_its_count_or_its_size(server, monkeypatch):
    def children(query):
        page = server.admin.json(f"/znode/children?path=/r&{query}")[1]
        return page["children"], page["more"]

    assert children("after=a&limit=3") == (["b", "b-R", "b0"], True)
    assert children("after=b&limit=3") == (["b-R", "b0", "cr"], False)
    monkeypatch.setattr(znodes, "PATHS_BYTES", 5)
    assert children("") == (["a", "b", "b-R"], True)
    server.put("/r/b0", bytes(5000))
    monkeypatch.setattr(subtree, "PAGE_BYTES", 5000)
    page = server.admin.json("/znode/subtree?path=/r")[1]
    assert (page["znodes"][-1]["path"], page["more"]) == ("/r/b0", True)


def test_the_highest_counter_since_a_revision_is_told_to_whoever_could_read_it(server):
    def delete(key):
        return server.done("txn", {"then": [{"op": "delete", "key": key}]}, user=SUPER)["revision"]

    def counters(after, user=""):
        fields = {"paths": ["/r/q", "/r/b", "/r/cr"], "after": after}
        return server.admin.json("/znode/counters", fields=fields, user=user)[1]["counters"]

    revisions = [0]
    for count in 2, 5, 3:
        for _ in range(count):
            server.put("/r/q/item")
            delete("/r/q/item")
        revisions.append(delete("/r/q"))
    assert list(map(counters, revisions)) == [{"/r/q": 5}, {"/r/q": 5}, {"/r/q": 3}, {}]
    for key in *reversed(HIDDEN), "/r/b", "/r/cr":
        delete(key)
    assert [counters(revisions[-1], user) for user in ("", SUPER)] == [{"/r/b": None}, {"/r/b": 4}]


@pytest.mark.parametrize("view", ["children?path=/r&filter=b", "locks?"])
def test_an_acl_that_changes_between_two_slices_counts(server, view):
    client = server.client()
    client.send(create(1, b"/r/b__lock__", flags=3))
    server.settle()
    assert "b__lock__" in server.admin.text(f"/ui/api/{view}")[1]
    client.send(make_private(b"/r"))
    reading = server.admin.send(f"/ui/api/{view}")
    server.commit()
    server.settle()
    assert "b__lock__" not in str(reading.answer())
