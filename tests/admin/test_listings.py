"""Listings of a subtree and of the web page's children: slices, ACLs, filters, and a member without a leader."""

import pytest

from tests.admin.harness import SUPER, Admin
from tests.api.harness import ApiHouse
from tests.jute.factory import i4, request, string
from tests.server.harness import create
from znoded.admin import subtree
from znoded.admin.ui import views
from znoded.http import reads
from znoded.jute.ops import Op

HIDDEN = [f"/r/b/{name}" for name in ("1", "1/x", "2", "3", "4")]
PATHS = sorted(["/r/a", "/r/a/x", "/r/b", "/r/b-R", "/r/b0", "/r/b0/y", "/r/cr", *HIDDEN])


@pytest.fixture
def server(monkeypatch):
    for module, name in (subtree, "SLICE_ZNODES"), (reads, "SLICE_ZNODES"), (views, "SLICE"):
        monkeypatch.setattr(module, name, 2)
    server = ApiHouse()
    close = request(1, Op.SET_ACL, string(b"/r/b"), i4(1), i4(31), string(b"digest"), string(b"ann:x"), i4(-1))
    server.client().send(*(create(1, path.encode()) for path in ("/r", *PATHS)), close)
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


def test_without_a_leader_only_the_page_reads_and_says_that_it_is_stale(server, monkeypatch):
    availability = server.member.availability
    monkeypatch.setattr(type(availability), "turns_clients_away", True)
    assert server.admin.json("/ui/api/znode?path=/r")[1]["stale"] is True
    for path in "/znode", "/znode/children", "/znode/subtree", "/znode/changes", "/znode/history", "/sessions":
        assert server.admin.ask(f"{path}?path=/r").status == 503, path
    availability.serving = False
    status, answer = server.admin.json("/ui/api/znode?path=/r")
    assert (status, answer["error"]["code"]) == (503, "not_serving")
