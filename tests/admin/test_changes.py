"""GET /znode/changes, /znode/history and /znode/revision, on a tree without a server."""

import json
import random
from collections import Counter
from types import SimpleNamespace

import pytest
from twisted.internet.task import Clock

from tests.admin.harness import SUPER, Admin
from tests.tree.past import kept, store
from tests.tree.world import EPHEMERAL, OPEN, create, delete, only, set_data
from znoded.admin.routes import changes, subtree_changes
from znoded.admin.routes.changes import Changes
from znoded.admin.routes.subtree_changes import MAX_COMPLETED, MAX_PAUSE_MS, SubtreeChanges
from znoded.api.reads import LARGE_PAGES, Reads
from znoded.common.feature_level import Level
from znoded.tree.acl import digest_id
from znoded.tree.history.log import BLOCK_CHANGES
from znoded.tree.jumps import Gap, Jumps

ANN = (b"digest", digest_id(b"ann:pw"))
PRIVATE = only(*ANN)
ANN_ENTRY = {"scheme": "digest", "id": ANN[1].decode(), "perms": 31}


@pytest.fixture
def tree():
    tree, _, checkpoint = kept()
    tree.checkpoint, tree.raw.level = checkpoint, Level.HEALING
    tree.raw.history.log.block_changes, tree.raw.history.log.segment_bytes = 8, 8000
    tree.ann, tree.bob = tree.session(1, ANN), tree.session(2)
    clock = Clock()
    reads = Reads(tree.raw, SimpleNamespace(serving=True, rejects_clients=False), None, clock)

    def settle():
        while any(call.getTime() <= clock.seconds() for call in clock.getDelayedCalls()):
            clock.advance(0)

    tree.admin = Admin(Changes(reads), SubtreeChanges(reads), clock=clock, settle=settle)
    return tree


def listed(tree, path="/", user=SUPER, **query):
    found = []
    while True:
        text = "&".join(f"{key}={value}" for key, value in query.items())
        status, page = tree.admin.json(f"/znode/changes?path={path}&{text}", user=user)
        assert status == 200, page
        found += page["changes"]
        if page["next"] is None:
            return found
        query["cursor"] = page["next"]


def lines(found):
    return [(each["kind"], each["path"], each["count"]) for each in found]


def fill(client, parent, count, **options):
    client.create(parent)
    return [client.create(b"%s/n%d" % (parent, number), **options) for number in range(count)]


@pytest.mark.tier("ci")
@pytest.mark.tier("test", only=["7"])
@pytest.mark.parametrize("limit", [1, 7, 100])
def test_a_mass_deletion_is_one_entry_whatever_is_written_meanwhile(tree, limit):
    tree.bob.create(b"/app")
    tree.bob.create(b"/application")
    paths = fill(tree.bob, b"/app/jobs", 60)
    whole = tree.raw.zxid
    for number, path in enumerate([*paths, b"/app/jobs"]):
        tree.ann.delete(path)
        (tree.ann, tree.bob)[number % 2].set(b"/app")
        tree.bob.set(b"/application")
        if number == 30:
            tree.now_ms += MAX_PAUSE_MS - 100
            store(tree, tree.checkpoint)
    found = listed(tree, "/app", limit=limit)
    (folded,) = [each for each in found if each["kind"] == "deleted"]
    assert (folded["path"], folded["count"], folded["revision"]) == ("/app/jobs", 61, whole + 1)
    assert folded["author"] == {"cause": "client", "session": "0x1", "logins": ["digest:ann"], "address": "127.0.0.1"}
    assert Counter(each["kind"] for each in found) == {"deleted": 1, "data_changed": 61, "created": 62}
    assert len(listed(tree, "/app", limit=limit, fold="false")) == 61 + 61 + 62


def test_what_is_not_one_mass_deletion(tree):
    paths = fill(tree.bob, b"/q", 20)
    for number, path in enumerate(paths):
        if number == 5:
            tree.now_ms += MAX_PAUSE_MS + 1
        elif number == 10:
            tree.ann.create(b"/q/new")
        (tree.bob if number >= 16 else tree.ann).delete(path)
    assert lines(listed(tree, "/q"))[:8] == [
        *(("deleted", f"/q/n{number}", 1) for number in (19, 18, 17, 16)),
        ("deleted", "/q", 6),
        ("created", "/q/new", 1),
        ("deleted", "/q", 5),
        ("deleted", "/q", 5),
    ]


@pytest.mark.tier("units")
@pytest.mark.tier("test", only=["2-3-2"])
@pytest.mark.parametrize(("seed", "writers", "completed"), [(0, 3, 64), (1, 20, 64), (2, 3, 2), (3, 20, 4)])
def test_pages_of_any_size_count_each_change_once(tree, monkeypatch, seed, writers, completed):
    monkeypatch.setattr(subtree_changes, "MAX_COMPLETED", completed)
    chance = random.Random(seed)
    clients = [tree.session(10 + number) for number in range(writers)]
    paths = fill(tree.bob, b"/q", 200)
    fill(tree.ann, b"/e", 25, flags=EPHEMERAL)
    for number, path in enumerate(paths):
        chance.choice(clients).delete(path)
        if chance.random() < 0.1:
            chance.choice(clients).create(path)
        if number == 100:
            tree.expire(tree.ann)
            store(tree, tree.checkpoint)
    everything = tree.raw.history.changes(0, tree.raw.zxid, 10**6)
    for limit, fold in (3, "true"), (40, "true"), (90, "true"), (9, "false"):
        found = listed(tree, limit=limit, fold=fold)
        counts = Counter()
        for each in found:
            counts[each["kind"]] += each["count"]
        assert counts == Counter(each.kind.name.lower() for each in everything)
        if completed > writers:
            assert (("deleted", "/e", 25) in lines(found)) == (fold == "true")
    assert [(each["revision"], each["path"]) for each in found] == [
        (each.revision, each.path.decode()) for each in reversed(everything)
    ]


@pytest.mark.parametrize("limit", [1, 100])
def test_a_viewer_sees_only_what_it_could_have_found(tree, limit):
    ann = tree.ann
    for path, acl in [(b"/a", OPEN), (b"/a/gone", PRIVATE), (b"/a/opened", PRIVATE), (b"/a/closed", OPEN)]:
        ann.create(path, acl=acl)
    for path in b"/a/gone/x", b"/a/gone/x/y", b"/a/opened/early", b"/a/closed/x", b"/a/open", b"/a/open/x":
        ann.create(path)
    for path in b"/a/gone/x/y", b"/a/gone/x", b"/a/gone", b"/a/opened/early", b"/a/open/x", b"/a/open":
        ann.delete(path)
    ann.set_acl(b"/a/opened", OPEN)
    ann.set_acl(b"/a/closed", PRIVATE)
    ann.create(b"/a/opened/late")
    ann.create(b"/a/gone", b"another")
    found = listed(tree, "/a", user="", limit=limit)
    assert [each["path"] for each in found] == [
        *("/a/gone", "/a/opened/late", "/a/open", "/a/open/x", "/a/open/x", "/a/open", "/a")
    ]
    assert {str(each["author"]) for each in found} == {"{'cause': 'client'}"}
    assert tree.admin.json("/znode/changes?path=/a")[1]["has_hidden"] is True
    assert tree.admin.json("/znode/changes?path=/a", user="ann:pw")[1]["has_hidden"] is False
    assert lines(listed(tree, "/a", user="ann:pw")) == lines(listed(tree, "/a"))
    for route in "history", "changes":
        page = tree.admin.text(f"/znode/{route}?path=/a", user="ann:pw")[1]
        assert "digest" not in page.replace(json.dumps(ANN_ENTRY), "")  # her own ACL, but no author
        assert "digest:ann" in tree.admin.text(f"/znode/{route}?path=/a", user=SUPER)[1]


@pytest.mark.parametrize("cursor", ["x", "1", "-1,0", "1,0" + ",1" * (MAX_COMPLETED + 1), "9" * 20 + ",0"])
def test_a_bad_cursor_is_refused(tree, cursor):
    assert tree.admin.json(f"/znode/changes?path=/&cursor={cursor}")[0] == 400
    assert tree.admin.json(f"/znode/changes?path=/&cursor={'9' * 19},0,0,{'9' * 19}")[0] == 200


def test_times_and_ages(tree, monkeypatch):
    tree.ann.create(b"/a")
    first_ms, first = tree.now_ms, tree.raw.zxid
    tree.now_ms += 60_000
    tree.ann.delete(b"/a")
    monkeypatch.setattr(changes, "wall_ms", lambda: tree.now_ms + 1000)
    for query, revision in {
        "": first + 1,
        "age_ms=0": first + 1,
        "age_ms=30000": first,
        f"time_ms={first_ms}": first,
        f"time_ms={tree.now_ms + 3000}": first + 1,
        f"time_ms={tree.now_ms + 60_000}": None,
        f"time_ms={first_ms - 1}": None,
        f"age_ms={2**63 - 1}": None,
    }.items():
        answer = tree.admin.json(f"/znode/revision?{query}")[1]
        assert (answer["revision"], answer["oldest_time_ms"]) == (revision, first_ms), query


def test_a_time_that_a_restore_has_lost_is_refused(tree, monkeypatch):
    tree.ann.create(b"/a")
    last_kept, backed_up_ms = tree.raw.zxid, tree.now_ms
    tree.now_ms += 60_000
    tree.raw.base += 1000
    tree.raw.zxid += 1000
    tree.ann.delete(b"/a")
    tree.raw.jumps = Jumps((Gap(last_kept, tree.raw.zxid),))
    monkeypatch.setattr(changes, "wall_ms", lambda: tree.now_ms + 1000)
    status, answer = tree.admin.json(f"/znode/revision?time_ms={backed_up_ms + 1}")
    assert (status, answer["error"].endswith(f"the last revision before it is {last_kept}")) == (410, True)
    assert tree.admin.json(f"/znode/revision?time_ms={tree.now_ms}")[1]["revision"] == tree.raw.zxid


def test_pages_that_wait_for_a_leader_hold_up_no_serializable_one(tree):
    clock, silent = Clock(), SimpleNamespace(confirm=lambda _confirmed: None)
    reads = Reads(tree.raw, SimpleNamespace(serving=True, rejects_clients=False), silent, clock)
    admin = Admin(Changes(reads), SubtreeChanges(reads), clock=clock, settle=lambda: clock.advance(0))
    for route in ["history", "changes"] * LARGE_PAGES:
        admin.send(f"/znode/{route}?path=/")
    assert admin.json("/znode/history?path=/&consistency=serializable")[0] == 200


def history_of(tree, path, limit):
    found, before = [], ""
    while True:
        status, page = tree.admin.json(f"/znode/history?path={path}&limit={limit}{before}", user=SUPER)
        assert status == 200, page
        found += page["changes"]
        if page["next_before"] is None:
            return found
        before = f"&before={page['next_before']}"


@pytest.mark.tier("units")
@pytest.mark.parametrize("limit", [1, 100])
@pytest.mark.parametrize(("count", "value_bytes"), [(3 * BLOCK_CHANGES, 0), (8, 100_000)])
def test_a_revision_is_listed_whole_after_it_was_split_into_blocks(tree, limit, count, value_bytes):
    tree.ann.create(b"/a")
    tree.ann.multi(create(b"/b"), *[set_data(b"/a", bytes(value_bytes))] * count, delete(b"/b"))

    def answers():
        return history_of(tree, "/a", limit), history_of(tree, "/b", limit), listed(tree, limit=300)

    whole = of_a, of_b, of_all = answers()
    assert [change["current"]["stat"]["version"] for change in of_a] == list(range(count, -1, -1))
    assert [change["kind"] for change in of_b] == ["deleted", "created"]
    assert len(of_all) == len(of_a) + len(of_b)
    log = tree.raw.history.log
    log.pack_if_long()
    assert len(list(log.blocks_after(tree.raw.zxid - 1))) > 2
    assert answers() == whole
    store(tree, tree.checkpoint)
    assert answers() == whole


def test_a_znodes_history_is_paged_and_counts_what_is_hidden(tree):
    tree.ann.create(b"/a")
    first = tree.raw.zxid
    for _ in range(11):
        tree.ann.set(b"/a")
    page = tree.admin.json(f"/znode/history?path=/a&limit=3&before={first + 9}")[1]
    assert ([each["revision"] - first for each in page["changes"]], page["next_before"] - first) == ([8, 7, 6], 6)
    assert [each["revision"] - first for each in history_of(tree, "/a", 5)] == list(range(11, -1, -1))
    tree.ann.create(b"/b", acl=PRIVATE)
    tree.ann.delete(b"/b")
    tree.ann.create(b"/b")
    page = tree.admin.json("/znode/history?path=/b")[1]
    assert (len(page["changes"]), page["hidden"], page["omitted"], page["revision"]) == (1, 2, 0, first + 14)


def test_deletions_after_a_revision_are_those_of_persistent_znodes_with_their_acls(tree):
    early, *late = fill(tree.ann, b"/q", 11, acl=PRIVATE)
    tree.ann.delete(early)
    after = tree.raw.zxid
    for path in late:
        tree.ann.delete(path)
        tree.ann.delete(tree.ann.create(b"/q/e", flags=EPHEMERAL))
    found = listed(tree, "/q", deleted_after=after, fold="false")
    assert [each["path"].encode() for each in reversed(found)] == late
    assert {each["previous"]["acl"][0]["id"] for each in found} == {ANN[1].decode()}
    assert listed(tree, "/q", user="", deleted_after=after) == []


def test_a_mass_deletion_says_where_it_was_and_whether_one_revision_has_all_of_it(tree):
    def deleted(*paths):
        for path in paths:
            if path not in tree.raw.nodes:
                tree.bob.create(path)
            tree.ann.delete(path)
        entry = tree.admin.json("/znode/changes?path=/&limit=1", user=SUPER)[1]["changes"][0]
        assert (entry["count"], entry["last_revision"]) == (len(paths), tree.raw.zxid)
        return entry["path"], entry["includes_path"], entry["all_existed"]

    assert deleted(*fill(tree.ann, b"/a", 4), b"/a") == ("/a", True, True)
    assert deleted(*fill(tree.ann, b"/b", 4), b"/b/late") == ("/b", False, False)
    assert deleted(tree.ann.create(b"/cc"), *fill(tree.ann, b"/c", 4), b"/c") == ("/", False, True)


def test_a_revision_lasts_until_the_next_change_or_until_now(tree, monkeypatch):
    tree.ann.create(b"/a")
    first = tree.raw.zxid
    tree.now_ms += 60_000
    tree.ann.set(b"/a")
    monkeypatch.setattr(changes, "wall_ms", lambda: tree.now_ms + 700)
    ends = [tree.admin.json(f"/znode/revision?until={first + n}")[1]["until_ms"] for n in range(3)]
    assert ends == [tree.now_ms, tree.now_ms + 700, None]


def test_of_too_many_changes_in_one_multi_the_latest_and_the_first_are_listed(tree, monkeypatch):
    monkeypatch.setattr(changes, "MAX_LISTED", 3)
    tree.ann.create(b"/a")
    tree.ann.multi(*[set_data(b"/a")] * 7)
    page = tree.admin.json("/znode/history?path=/a&limit=1")[1]
    assert ([each["previous"]["stat"]["version"] for each in page["changes"]], page["omitted"]) == ([6, 5, 0], 4)


@pytest.mark.parametrize("route", ["history", "changes"])
@pytest.mark.parametrize("writes_between", [0, 20])
def test_a_change_of_an_acl_has_both_acls_but_none_that_the_caller_may_not_see(tree, route, writes_between):
    tree.ann.create(b"/a")
    for acl in (PRIVATE + only(b"world", b"anyone", 1), PRIVATE, OPEN):
        tree.ann.set_acl(b"/a", acl)
        for _ in range(writes_between):
            tree.ann.set(b"/")
        store(tree, tree.checkpoint)

    def ids(user):
        page = tree.admin.json(f"/znode/{route}?path=/a", user=user)[1]
        return [
            [" ".join(entry["id"] for entry in each[state].get("acl", ())) for state in ("previous", "current")]
            for each in reversed(page["changes"])
            if each["kind"] == "acl_changed"
        ]

    ann = ANN[1].decode()
    for _ in ("while it exists", "after its deletion"):
        assert ids(SUPER) == [["anyone", f"{ann} anyone"], [f"{ann} anyone", ann], [ann, "anyone"]]
        assert ids("") == [["anyone", "ann:x anyone"], ["ann:x anyone", ""]]
        tree.ann.delete(b"/a")
