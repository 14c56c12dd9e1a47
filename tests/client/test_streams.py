"""Watches and observers of elections, and how they resume."""

import json
from unittest.mock import ANY

import pytest

from tests.client.testbed import SILENCE, in_thirds, in_turn, refusal, worlds
from znoded.client import ApiError, Event, Events, Leader, Progress, Unavailable
from znoded.common import multiplex


def follow(world, stream):
    """Start a task that reads a stream. Returns it, and the list to which it adds the lines."""

    async def read():
        async for line in stream:
            lines.append(line)  # noqa: PERF401

    lines = []
    task = world.start(read())
    world.run()
    return task, lines


def revisions(lines):
    return [line.revision for line in lines if isinstance(line, Events)]


def error_line(code):
    return 200, json.dumps({"type": "error", **refusal(code)[1]}).encode() + b"\n"


@worlds("asyncio", "twisted", "plain")
def test_a_watch_reports_the_changes_of_its_key_or_of_its_subtree(world):
    client, key, child = world.client, "/a b&ü", "/a b&ü/child"
    world.pieces = in_thirds
    start = world.server.put(key)
    (first, of_key), (second, of_subtree) = (follow(world, client.watch(**{name: key})) for name in ("key", "prefix"))
    world.result(client.txn().set(key, b"new").create(child).create("/other").commit())
    world.result(client.delete(child))
    world.run()
    changed, created = Event("changed", key, b"new", 1, start, ANY), Event("created", child, b"", 0, start + 1, ANY)
    deleted = Event("deleted", child, None, ANY, start + 1, ANY)
    assert of_key == [Progress(start), Events(start + 1, (changed,))]
    assert of_subtree == [Progress(start), Events(start + 1, (changed, created)), Events(start + 2, (deleted,))]
    first.cancel()
    second.cancel()
    world.run()
    assert len(world.server.site.feed) == 0
    assert not world.process.tasks


def test_a_watch_begins_after_the_given_revision(world):
    written = [world.server.put("/a") for _ in range(3)]
    assert revisions(follow(world, world.client.watch(key="/a", after=written[0]))[1]) == written[1:]
    follow(world, world.client.watch(key="/a", after=0))
    assert world.log[-1].fields["after"] == "0"


@worlds("asyncio", "plain")
def test_a_watch_reports_each_change_once_and_has_new_patience_after_each_break(world):
    _, lines = follow(world, world.new_client(patience_s=0.5).watch(key="/a"))
    written = []
    for _ in range(3):
        world.break_connections()
        written += [world.server.put("/a"), world.server.put("/a")]
        world.run(1)
    assert revisions(lines) == written
    assert world.route("watch") == "abca"


def test_a_watch_moves_on_after_a_failure_that_another_member_may_not_have(world):
    codes = ("not_leader", "stopping", "busy", "placement_unknown", "slow_reader")
    for answer in (*map(error_line, codes), refusal("busy"), (502, b"<html>"), (200, b"<html>\n"), (200, b"\n")):
        world.answer("watch", answer, "a")
        watch = world.new_client().watch(key="/a")
        assert world.result(anext(watch), 0.1) == Progress(world.tree.zxid), answer
        world.result(watch.aclose())


@worlds("asyncio", "plain")
def test_a_watch_ends_with_any_other_error(world):
    world.pieces = in_thirds
    with pytest.raises(ApiError) as caught:
        world.result(anext(world.client.watch(key="/a", after=1 << 60)))
    assert (caught.value.status, caught.value.code) == (400, "future_revision")
    world.answer("watch", error_line("compacted"))
    assert world.refused(anext(world.client.watch(key="/a"))) == "compacted"
    assert world.route("watch") == "aa"


@pytest.mark.parametrize(("answer", "cause"), [(refusal("not_leader"), ApiError), ((200, b""), ConnectionError)])
def test_a_watch_gives_up_when_no_member_serves_it(world, answer, cause):
    world.answer("watch", answer)
    with pytest.raises(Unavailable) as caught:
        world.result(anext(world.new_client(patience_s=0.2).watch(key="/a")), 0.7)
    assert isinstance(caught.value.__cause__, cause)
    assert world.now_s >= 0.2


@worlds("plain")
def test_a_watch_leaves_a_silent_member_but_not_one_that_reports_progress(world):
    world.answer("watch", in_turn(SILENCE))
    _, lines = follow(world, world.client.watch(key="/a"))
    world.run(60)
    assert [round(request.at_s) for request in world.requests("watch")] == [0, 25]
    assert set(lines) == {Progress(world.tree.zxid)}


def test_a_watch_that_is_not_read_holds_up_nothing_and_misses_nothing(world):
    slow, (_, quick) = world.client.watch(key="/a"), follow(world, world.client.watch(key="/a"))
    world.result(anext(slow))
    written, received = [], []
    for _ in range(2):
        written += [world.result(world.client.put("/a", bytes(multiplex.WINDOW_BYTES // 3))) for _ in range(8)]
        world.run()
        assert revisions(quick) == written
        assert world.server.site.feed.lag > 0
        received += [world.result(anext(slow)) for _ in range(8)]
    assert revisions(received) == written
    world.result(slow.aclose())
    world.run()
    assert len(world.server.site.feed) == 1


def test_an_observer_sees_each_leader_also_after_a_break(world):
    one, other = world.session(40_000), world.session(40_000)
    start = world.tree.zxid
    _, leaders = follow(world, world.client.observe("/lock"))
    first = world.result(world.client.campaign(one, "/lock", value=b"first"))
    waiting = world.start(world.client.campaign(other, "/lock", value=b"second"))
    world.run(11)  # a line of progress comes
    world.result(first.release())
    second = world.result(waiting)
    world.run()
    world.break_connections()
    world.result(other.close(), 0.1)
    world.run(0.2)
    assert leaders[:3] == [
        Leader(start, None, b"", None, None),
        Leader(first.token, first.token, b"first", first.key, one.id),
        Leader(second.token + 1, second.token, b"second", second.key, other.id),
    ]
    assert leaders[-1] == Leader(world.tree.zxid, None, b"", None, None)
