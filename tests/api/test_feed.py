"""When streams end, how long they may stall, and how much is done and kept for them at a time."""

from __future__ import annotations

import pytest

from tests.api.calls import broken, delete, failures, outcome, put, send, start, unreadable, write, write_together
from tests.api.harness import ApiHarness, b64
from tests.api.streams import ONLY_CREATOR, block_after_each_write, ending, events, leaders, watch
from tests.jute import factory as wire
from tests.server.harness import create
from znoded.api import errors
from znoded.api.watches import feed, hits, replay, streams
from znoded.common.path_index import PathIndex
from znoded.jute.ops import Op
from znoded.tree.history import history
from znoded.tree.history.history import History

#: Matches any version.
ANY = wire.i4(-1)


@pytest.fixture(autouse=True)
def _long_turns(monkeypatch):
    """A turn of the feed does not end by the real clock."""
    monkeypatch.setattr(feed, "TIME_SLICE_S", 1e9)


@pytest.fixture
def _large_revisions(monkeypatch):
    """A revision of more than two changes is read in steps of one."""
    for module, name in ((feed, "BATCH_CHANGES"), (replay, "CHUNK_CHANGES"), (replay, "SPARSE_CHANGES")):
        monkeypatch.setattr(module, name, 2)
    monkeypatch.setattr(history, "EXTRA_CHANGES", 0)
    monkeypatch.setattr(history, "STEP_CHANGES", 1)


def writes_to(client):
    """Return a list that gets each write to the client."""
    written = []
    client.transport.write = written.append
    return written


def kinds(client):
    return [line["type"] for line in client.lines()]


# ---- how streams end


def test_the_streams_of_one_path_can_be_ended(api):
    paths = "watch?key=/a", "watch?prefix=/a", "election/observe?election=/a", "watch?key=/a/b"
    clients = [start(api, path) for path in paths]
    assert set(api.site.feed.paths()) == {b"/a", b"/a/b"}
    for path in ("/a", "/unwatched"):
        api.site.feed.end_streams(path.encode(), errors.tenant_moved(path))
    assert list(map(ending, clients)) == [{"code": "tenant_moved", "key": "/a"}] * 3 + [None]


@pytest.mark.parametrize("cause", ["access_changes", "divergences"])
def test_new_access_settings_or_a_divergence_end_only_the_streams_from_before(api, cause):
    revision, old = api.put("/a"), watch(api, "key=/a")
    setattr(api.member.state, cause, 1)
    api.pass_time(1)
    new = watch(api, "key=/a")
    api.pass_time(1)
    error = {"code": "compacted", "oldest": revision} if cause == "divergences" else {"code": "not_leader"}
    assert (ending(old), ending(new)) == (error, None)


def test_an_internal_error_ends_only_its_own_stream(api, logged, monkeypatch):
    live, revision = watch(api, "key=/a"), api.put("/a")
    monkeypatch.setattr(replay, "events_line", broken)
    assert ending(watch(api, f"key=/a&after={revision - 1}")) == {"code": "internal"}
    assert (ending(live), failures(logged)) == (None, [ZeroDivisionError])


def test_progress_comes_every_ten_seconds_and_a_minute_without_reading_ends_a_stream(api):
    reading, stalled, pausing = (watch(api, "key=/a") for _ in range(3))
    stalled.transport.block()
    seconds = []
    for second in range(61):
        (pausing.transport.unblock if second == 30 else pausing.transport.block)()
        seconds += [second] * len(reading.lines())
        assert len(api.site.feed) == 3
        api.pass_time(1, 1)
    stalled.transport.unblock()
    assert (seconds, ending(stalled)["code"]) == (list(range(0, 61, 10)), "slow_reader")
    api.pass_time(3, 1)
    assert len(api.site.feed) == 2


def test_a_reader_is_cut_only_when_its_next_line_has_left_the_queue():
    api = ApiHarness(**{"limits.queued_bytes_per_connection": 65_536})
    late, silent, timely = (watch(api, "key=/a") for _ in range(3))
    seen = api.put("/a", bytes(60_000))
    for client in (late, silent, timely):
        client.transport.block()
        api.put("/a", bytes(30_000))
    late.transport.unblock()
    api.settle()
    error = late.lines()[-1]["error"]
    assert (error["code"], error["revision"], "65536" in error["message"]) == ("slow_reader", seen, True)
    api.put("/a", bytes(10_000))
    api.pass_time(1)
    assert (len(api.site.feed), api.member.limiter.hits["queued_bytes_per_connection"]) == (1, 2)
    timely.transport.unblock()
    api.settle()
    assert len(events(timely)) == 5


def test_a_burst_that_is_larger_than_the_queue_cuts_no_reader():
    api = ApiHarness(**{"limits.queued_bytes_per_connection": 65_536})
    clients = [watch(api, query) for query in ("key=/a", "key=/a", "key=/b")]
    revisions = write_together(api, *[[put("/b"), put("/a", "x" * 20_000), put("/b")]] * 9)
    for _ in range(4):
        api.site.feed.advance()
    api.settle()
    assert [sorted({event[0] for event in events(client)}) for client in clients] == [revisions] * 3


def test_a_slow_reader_gets_the_rest_of_its_line_and_the_error_before_the_close(api):
    client = watch(api, "key=/a")
    block_after_each_write(client)
    api.put("/a", value := bytes(range(256)) * 500)
    api.site.feed.stop()
    for _ in range(3):
        assert not client.transport.disconnecting
        client.transport.unblock()
    _, line, last = client.lines()
    assert (line["events"][0]["value"], last["error"]["code"]) == (b64(value), "stopping")
    assert (client.transport.disconnecting, api.site.unread.total_bytes) == (True, 0)
    client.drop()
    api.pass_time(6, 1)
    assert not client.transport.aborted


def test_who_has_read_everything_or_is_further_ahead_is_not_cut_with_the_slowest():
    api = ApiHarness(**{"limits.api_unread_bytes": 1 << 20})
    recovered, *slow, ahead = clients = [watch(api, "key=/a") for _ in range(4)]
    for client in (recovered, *slow):
        block_after_each_write(client)
    api.put("/a", bytes(100_000))
    del recovered.transport.write
    recovered.transport.unblock()
    api.put("/a", bytes(100_000))
    ahead.transport.block()
    api.site.unread.add((1 << 20) - 100_000)
    api.settle()
    assert api.site.unread.total_bytes == (1 << 20) - 100_000, "their lines are freed at once"
    assert [client.transport.aborted for client in clients] == [False, True, True, False]
    assert api.site.unread.cut_count == api.member.limiter.hits["api_unread_bytes"] == 2


def test_a_stream_that_has_ended_is_cut_alone():
    api = ApiHarness(**{"limits.api_unread_bytes": 1 << 20})
    ended, other = (watch(api, "key=/a") for _ in range(2))
    block_after_each_write(ended)
    api.put("/a", bytes(100_000))
    ended.channel.close_when_answered()
    other.transport.block()
    api.site.unread.add(1 << 20)
    api.settle()
    assert (ended.transport.aborted, other.transport.aborted) == (True, False)


# ---- where a watch may begin


@pytest.mark.usefixtures("_all_wide")
def test_a_watch_from_before_the_history_goes_on_only_if_it_has_missed_nothing(api):
    write(api, *map(put, ("/a", "/a/b", "/a/b/c", "/d", "/d/gone")))
    changed = write(api, put("/a/b/c"), delete("/d/gone"))
    api.member.tree.history.log.drop_all(oldest := api.put("/other"))
    latest = write(api, put("/a/b/c"), put("/d/gone/x", parents=True))
    for query in ("prefix=/a", "key=/a/b/c", "key=/d/gone", "prefix=/d/gone/x", "prefix=/d"):
        assert outcome(api.ask(f"watch?{query}&after={changed - 1}")) == {"code": "compacted", "oldest": oldest}
        assert {event[0] for event in events(watch(api, f"{query}&after={changed}"))} == {latest}
    assert kinds(watch(api, f"key=/a&after={changed - 1}")) == ["progress"]
    assert outcome(api.ask(f"watch?key=/a&after={latest + 2}")) == {"code": "future_revision", "newest": latest}


def test_a_past_that_is_gone_or_unreadable_is_named_by_every_read(api, monkeypatch):
    before = api.put("/a")
    api.member.tree.history.log.drop_all(oldest := api.put("/a"))
    api.put("/a")
    reads = "get?key=/a&revision=", "list?key=/a&revision=", "range?prefix=/a&revision=", "watch?key=/a&after="
    for read in reads:
        assert outcome(api.ask(f"{read}{before}")) == {"code": "compacted", "oldest": oldest}
    monkeypatch.setattr(History, "range_slice", unreadable)
    assert [api.refused(f"{read}{oldest}") for read in reads[1:3]] == ["busy"] * 2
    monkeypatch.setattr(History, "node_at", unreadable)
    assert [api.refused(f"{read}{before}") for read in reads] == ["busy"] * 4


def test_a_stream_whose_past_is_dropped_while_it_stalls_skips_nothing(api):
    after = api.put("/a")
    api.put("/a")
    client = send(api, f"watch?key=/a&after={after}")
    client.transport.block()
    api.member.tree.history.log.drop_all(oldest := api.put("/b"))
    write_together(api, [put("/b")], [put("/b")])
    client.transport.unblock()
    api.settle()
    assert ending(client) == {"code": "compacted", "oldest": oldest}


# ---- work and memory


def test_streams_are_written_in_turns_when_time_is_short(api, monkeypatch):
    clients = [watch(api, "key=/a") for _ in range(3)]
    delays = api.member.state.stats.watch_delays
    for turn_s, max_per_turn in ((1e9, 3), (-1, 1)):
        monkeypatch.setattr(feed, "TIME_SLICE_S", turn_s)
        write_together(api, [put("/a")])
        served, timed = [], sum(delays.counts)
        for _ in range(6):
            api.turn()
            served.append(sum(len(events(client)) for client in clients))
            assert sum(delays.counts) - timed == 3 * (sum(served) == 3), "the delay lasts until the last is served"
        assert (sum(served), max(served)) == (3, max_per_turn)


def test_queued_and_past_lines_are_sent_in_bounded_pieces_that_streams_share(api, monkeypatch):
    monkeypatch.setattr(streams, "SLICE_BYTES", 5000)
    monkeypatch.setattr(replay, "CHUNK_BYTES", 5000)
    live = [writes_to(watch(api, "key=/a")) for _ in range(2)]
    first, *_ = write_together(api, *[[put("/a", "x" * 1000)]] * 7)
    api.settle()
    late = [writes_to(send(api, f"watch?key=/a&after={first - 1}", user=user)) for user in ("", "ann:pw")]
    api.settle()
    for (one, other), counts in ((live, [3, 3, 1]), (late, [4, 3, 0])):
        assert [data.count(b"/a") for data in one] == counts
        assert (one[0] is other[0], one[1] is other[1]) == (True, True)


def test_a_portion_of_the_past_is_kept_while_it_is_used(api):
    write(api, put("/zookeeper/tenants/t", "{}", parents=True))
    revision = write(api, put("/a", "x" * 3000, acl=ONLY_CREATOR), user="ann:pw")
    lines = []
    for _ in range(3):
        lines.append(writes_to(send(api, f"watch?key=/a&after={revision - 1}", user="ann:pw")))
        api.put("/other")
        api.pass_time(1)
    assert lines[0][0] is lines[1][0] is lines[2][0]
    assert api.site.unread.total_bytes == len(lines[0][0])
    api.pass_time(1)
    assert api.site.unread.total_bytes == 0


def test_kept_portions_are_bounded_in_bytes(monkeypatch):
    monkeypatch.setattr(replay, "LINE_BYTES", 14_000)
    api = ApiHarness()
    for number, (size, kept) in enumerate([(3, 4), (3, 8), (3, 12), (3, 12), (15, 20)]):
        watch(api, f"key=/{number}&after={api.put(f'/{number}', bytes(1000 * size)) - 1}")
        assert api.site.unread.total_bytes // 1000 == kept


@pytest.mark.parametrize("is_in_steps", [False, True])
def test_a_revision_that_is_too_long_for_a_line_ends_its_stream(monkeypatch, request, is_in_steps):
    if is_in_steps:
        request.getfixturevalue("_large_revisions")
    monkeypatch.setattr(replay, "LINE_BYTES", 3500)
    api = ApiHarness()
    fits, too_long = (write(api, *[put("/a", "x" * 1000)] * count) for count in (3, 4))
    error = watch(api, f"key=/a&after={fits}").lines()[-1]["error"]
    assert (error["code"], error["oldest"]) == ("compacted", too_long)
    assert [int(word) for word in error["message"].split() if word.isdigit()] == [too_long, 3500]
    write(api, *[put("/a", "x" * 1000)] * 3)
    assert len(events(watch(api, f"key=/a&after={too_long}"))) == 3


@pytest.mark.usefixtures("_large_revisions")
@pytest.mark.parametrize("first_client", ["reads", "stalls", "leaves"])
def test_large_revisions_are_encoded_one_at_a_time_and_once(api, monkeypatch, first_client):
    monkeypatch.setattr(feed, "TIME_SLICE_S", -1)
    early, _ = write_together(api, [put("/other")], [put("/other")])
    revision, encoded, encode = write(api, *[put("/a"), put("/b")] * 4), [], replay.EncodedChange
    monkeypatch.setattr(replay, "EncodedChange", lambda tree, each: encoded.append(each.path) or encode(tree, each))
    queries = f"key=/a&after={revision - 1}", f"key=/b&after={revision - 1}", f"key=/b&after={early}"
    first, *others = (send(api, f"watch?{query}", user=f"{query}:pw") for query in queries)
    while not encoded:
        api.turn()
    {"reads": api.turn, "stalls": first.transport.block, "leaves": first.drop}[first_client]()
    api.settle()
    assert encoded == [b"/a"] * (1 if first_client == "leaves" else 4) + [b"/b"] * 4
    assert [len(events(client)) for client in others] == [4, 4]


def test_a_replay_decodes_little_of_what_it_does_not_watch(api, monkeypatch):
    monkeypatch.setattr(replay, "SPARSE_CHANGES", 2)
    api.member.tree.history.log.block_changes = 4
    revisions = [api.put("/a" if number == 14 else "/ab") for number in range(30)]
    decoded, changes = [], History.changes
    monkeypatch.setattr(History, "changes", lambda *each: decoded.extend(changes(*each)) or changes(*each))
    assert events(watch(api, f"key=/a&after={revisions[1]}")) == [(revisions[14], "created", "/a")]
    assert len(decoded) <= 3


def test_the_changes_of_a_revision_are_kept_up_to_a_limit_and_for_small_watches(api, monkeypatch):
    revision = write(api, put("/a", "x" * 2000), put("/a/b"), put("/a/c"), put("/z"))
    changes = api.member.tree.history.changes(revision - 1, revision, 100)
    prefixes = PathIndex()
    prefixes.add(b"/a")
    key, prefix, small = watched = (b"/a", False), (b"/a", True), (b"/a/c", False)
    used_bytes = sum(hits.CHANGE_BYTES + change.size_bytes for change in changes[:3]) + hits.HIT_BYTES
    monkeypatch.setattr(hits, "SMALL_BYTES", changes[2].size_bytes)
    for limit_bytes, count in ((used_bytes, 3), (used_bytes - 1, 0), (0, 0)):
        monkeypatch.setattr(hits, "REVISION_BYTES", limit_bytes)
        found = hits.Hits(api.member.tree, watched, prefixes)
        found.add(changes)
        assert {each: len(found.changes[each]) for each in found.changes} == {key: 1, prefix: count, small: 1}
        assert [found.wants(change.path) for change in changes] == [True, bool(count), True, False]


def test_groups_beyond_the_limit_of_a_revision_read_it_from_the_history(api, monkeypatch):
    monkeypatch.setattr(hits, "REVISION_BYTES", 6000)
    clients = [watch(api, "key=/a", user=f"{number}:pw") for number in range(15)]
    write(api, *[put("/a", "x" * 750)] * 3)
    line_bytes = len(clients[0].transport.value().split(b"\r\n")[-2])
    live = (6000 - line_bytes) // (3 * hits.HIT_BYTES)
    assert [kinds(client)[1:] for client in clients] == [["events"]] * live + [["events", "progress"]] * (15 - live)


def test_observers_share_a_large_value_and_a_stalled_one_gets_only_the_last(api):
    stalled, *others = (start(api, "election/observe?election=/e", user=f"{number}:pw") for number in range(3))
    one, other = map(writes_to, others)
    stalled.transport.block()
    for value in (b"a" * 2000, b"b" * 2000):
        api.put_contender("/e/0000000001", value)
    assert (len(one), one[1] is other[1]) == (2, True)
    for value in (b"c", b"d"):
        stalled.transport.unblock()
        api.settle()
        stalled.transport.block()
        api.put_contender("/e/0000000001", value)
        api.put_contender("/e/0000000001", value.upper())
    assert leaders(stalled) == [None, b64(b"b" * 2000), b64(b"c"), b64(b"C")]


def test_a_stream_that_reads_the_history_keeps_no_line_of_its_group_in_memory(api):
    live, stalled = watch(api, "key=/a"), send(api, "watch?key=/a")
    stalled.transport.block()
    api.put("/a")
    api.pass_time(11, 1)
    assert (len(events(live)), api.site.unread.total_bytes) == (1, 0)


# ---- writes that the feed has not reached yet


def test_each_burst_is_sent_to_its_end_without_a_further_write(api, monkeypatch):
    monkeypatch.setattr(feed, "TIME_SLICE_S", -1)
    client = watch(api, "key=/a")
    for _ in range(2):
        revisions = write_together(api, *[[put("/a")]] * 5)
        api.settle()
        assert [event[0] for event in events(client)] == revisions


def test_a_new_stream_begins_after_all_that_is_applied(api):
    for path, kind in [("watch?prefix=/e", "progress")] * 2 + [("election/observe?election=/e", "leader")]:
        (revision,) = write_together(api, [put("/e/0000000001", parents=True)])
        assert [(line["type"], line["revision"]) for line in start(api, path).lines()] == [(kind, revision)]


@pytest.mark.parametrize("steps", ["", "delete", "protect", "protect delete", "protect delete create"])
def test_a_value_that_is_protected_before_it_is_sent_stays_hidden(api, steps):
    frames = {
        "protect": wire.request(1, Op.SET_ACL, wire.string(b"/a"), wire.vector(wire.acl(1, b"digest", b"a:b")), ANY),
        "delete": wire.request(1, Op.DELETE, wire.string(b"/a"), ANY),
        "create": create(1, b"/a"),
    }
    client, writer = watch(api, "key=/a"), api.client()
    writer.send(create(1, b"/a", b"secret"), *map(frames.get, steps.split()))
    api.settle()
    assert (b64(b"secret") in client.text(), ending(client)) == ("protect" not in steps, None)


def test_a_change_of_an_acl_is_no_event(api):
    after = api.put("/a")
    live, writer = watch(api, "key=/a"), api.client()
    for perms in (17, 31):
        acl = wire.vector(wire.acl(perms, b"world", b"anyone"))
        writer.send(wire.request(1, Op.SET_ACL, wire.string(b"/a"), acl, ANY))
        api.settle()
    revision = api.put("/a")
    assert events(live) == events(watch(api, f"key=/a&after={after}")) == [(revision, "changed", "/a")]


def test_a_kept_portion_is_not_sent_after_its_right_is_withdrawn(api):
    policy = put("/zookeeper/tenants/t", "{}", parents=True)
    after = write(api, policy)
    write(api, put("/t", "by role"), put("/a", "by ACL"))
    for ops, readable in (
        ([], [True, True]),
        ([policy | {"text": '{"roles": {"reader": []}}'}], [False, True]),
        ([delete("/a"), put("/a", acl=ONLY_CREATOR)], [False, False]),
    ):
        write(api, *ops)
        text = watch(api, f"prefix=/&after={after}&with_text=true").text()
        assert [value in text for value in ("by role", "by ACL")] == readable
