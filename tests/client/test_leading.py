"""`Client.lead` and `Client.shards`: tasks that run whenever their lock is held."""

from contextlib import suppress

import pytest

from tests.client.testbed import PRIVATE, SILENCE, refusal, worlds
from znoded.client import ApiError, ShardsMismatch, Standing
from znoded.client.shards import _StoredSet

PATH = "/jobs/billing"
pytestmark = [pytest.mark.tier("ci"), worlds("asyncio", "twisted")]


@pytest.fixture
def terms(world):
    class Terms(list):
        """A task that works until it is cancelled, and keeps its arguments."""

        async def __call__(self, *arguments):
            self.append(arguments)
            await world.client.io.sleep(1e6)

    return Terms()


def started(world, recipe):
    world.result(recipe.start(), 0.5)
    world.run(0.3)
    return recipe


def contenders(world, lock=PATH):
    return [each.item.value for each in world.result(world.client.children(lock)).children]


def messages(caplog, level):
    return [each.getMessage() for each in caplog.records if each.levelname == level]


def test_a_standby_leads_as_soon_as_the_leader_closes(world, terms, caplog):
    first, second = (started(world, world.client.lead(PATH, terms, identifier=name)) for name in "ab")
    assert world.result(first.wait(3), 3.1) is False
    waiting = world.start(first.wait())
    assert (first.lease, second.lease, contenders(world)) == (terms[0][0], None, [b"a", b"b"])
    world.result(first.close())
    world.run()
    assert (first.lease, waiting.result(), second.lease) == (None, True, terms[1][0])
    world.result(second.close())
    assert (contenders(world), caplog.messages) == ([], [])


def test_it_leads_again_after_any_number_of_outages(world, terms):
    leader = started(world, world.client.lead(PATH, terms))
    for count in range(1, 4):
        world.answer("*", SILENCE)
        world.run(7)
        assert (leader.lease.standing, len(terms)) == (Standing.JEOPARDY, count)
        world.run(80)
        assert leader.lease is None
        world.answer("*", None)
        assert world.run(20, lambda: leader.lease)
    assert [held.token for (held,) in terms] == sorted({held.token for (held,) in terms})


def test_a_task_that_raises_is_logged_once_and_runs_again_after_a_pause(world, caplog):
    tokens = []

    async def task(held):
        tokens.append(held.token)
        raise ValueError(f"no database for {held.token}")

    started(world, world.client.lead(PATH, task))
    world.run(3.2)
    assert (len(set(tokens)), len(messages(caplog, "ERROR")), contenders(world)) == (4, 1, [])


def test_a_task_that_is_not_async_is_named_as_the_cause(world, caplog):
    started(world, world.client.lead(f"{PATH}/", lambda _held: None))
    assert "must be async" in caplog.text


def test_a_task_that_does_not_stop_keeps_the_lock_beyond_its_client(world, caplog):
    client = world.new_client()

    async def task(_held):
        with suppress(BaseException):
            await client.io.sleep(1e6)
        await client.io.sleep(30)

    started(world, client.lead(PATH, task, identifier="slow"))
    world.result(client.__aexit__(), 11.1)
    assert "still runs" in messages(caplog, "WARNING")[0]
    world.run(18)
    assert contenders(world) == [b"slow"]
    world.run(2)
    assert contenders(world) == []


def test_a_task_can_close_its_leader(world, caplog):
    async def task(_held):
        await leader.close()

    leader = world.client.lead(PATH, task)
    world.result(started(world, leader).wait())
    assert (contenders(world), caplog.messages) == ([], [])


def test_a_start_in_an_outage_returns_and_works_later(world, terms):
    world.answer("*", SILENCE)
    recipes = world.client.lead("/leader", terms, timeout_s=3), world.client.shards(PATH, 2, terms, timeout_s=3)
    world.results([each.start() for each in recipes], 3.1)
    assert all(each.error for each in recipes)
    world.run(60)
    world.answer("*", None)
    assert world.run(40, lambda: len(terms) == 3)
    assert [each.error for each in recipes] == [None, None]


def test_an_answer_that_comes_with_the_timeout_of_the_start_leaves_no_error(world, terms):
    world.answer("multiplex", refusal("no_such_page", 404))
    world.answer("lock/acquire", lambda _request: world.process.pause(0.2))
    leader = world.client.lead(PATH, terms, timeout_s=0.1)
    world.result(leader.start(), 3)
    world.run()
    assert (len(terms), leader.error) == (1, None)


def test_a_start_raises_a_refusal(world, terms):
    world.result(world.new_client(user=("alice", "secret")).put("/jobs", b"", acl=PRIVATE), 1)
    for recipe in world.client.lead(PATH, terms), world.client.shards(PATH, 2, terms):
        with pytest.raises(ApiError, match="no_auth"):
            world.result(recipe.start(), 0.2)
    pytest.raises(TypeError, world.client.shards, PATH, 2, lambda _shard: None).match(r"task\(shard, held\)")
    pytest.raises(TypeError, world.client.shards, PATH, 2, terms, identifier=7).match("identifier is 7")
    pytest.raises(ValueError, world.client.shards, PATH, 2, terms, grace_s=-1).match("grace_s is -1")


def test_workers_share_evenly_and_only_moved_shards_are_interrupted(world, terms, caplog):
    first = started(world, world.client.shards(PATH, 12, terms))
    before = first.leases
    second = started(world, world.client.shards(PATH, 12, terms))
    assert (len(first.leases), sorted(first.leases | second.leases)) == (6, list(range(12)))
    assert (first.leases.items() <= before.items(), len(terms)) == (True, 18)
    world.result(second.close(), 0.1)
    world.run(0.3)
    assert (len(first.leases), second.leases, len(terms), caplog.messages) == (12, {}, 24, [])


def test_a_shard_that_comes_back_waits_for_its_earlier_task(world, terms):
    began = []

    async def task(shard, _held):
        began.append(shard)
        try:
            await world.client.io.sleep(1e6)
        finally:
            await world.client.io.sleep(5)

    worker = started(world, world.client.shards(PATH, 2, task))
    world.result(worker.leases[0].session.close())
    world.result(started(world, world.client.shards(PATH, 2, terms)).close())
    world.run(2)
    assert (len(terms), sorted(began)) == (1, [0, 1])
    world.run(5)
    assert sorted(began) == [0, 0, 1, 1]


def test_no_task_begins_in_jeopardy(world, terms, monkeypatch):
    monkeypatch.setattr(_StoredSet, "check_unchanged", lambda _self: world.client.io.sleep(11))
    world.answer("session/keepalive", SILENCE)
    started(world, world.client.shards(PATH, 1, terms, session_timeout_ms=20_000))
    world.run(12)
    assert (len(world.queue(f"{PATH}/shards/0")), terms) == (1, [])
    world.answer("session/keepalive", None)
    world.break_connections()
    assert world.run(5, lambda: terms)


def test_another_set_is_refused_at_the_start_and_ends_a_running_worker(world, terms):
    worker = started(world, world.client.shards(PATH, ["a", "b"], terms))
    with pytest.raises(ShardsMismatch, match="stop all workers"):
        world.result(world.client.shards(PATH, 2, terms).start(), 0.1)
    world.result(world.client.put(PATH, b"shards\na\n"))
    with pytest.raises(ShardsMismatch):
        world.result(worker.wait(), 0.2)
    assert (worker.leases, len(terms), contenders(world, f"{PATH}/shards/a")) == ({}, 2, [])


def test_a_new_lock_is_checked_against_the_set(world, terms):
    held = world.hold(world.session(), f"{PATH}/shards/0")
    worker = started(world, world.client.shards(PATH, 1, terms))
    world.answer("watch", SILENCE)
    world.break_connections()
    world.run(1)
    world.result(world.client.put(PATH, b"shards\n0\n1\n"), 1)
    world.result(held.release(), 1)
    world.run(3)
    assert (terms, type(worker.error)) == ([], ShardsMismatch)
