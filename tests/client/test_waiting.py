"""Locks, elections and streams without a timeout."""

import pytest

from tests.client.testbed import SILENCE, refusal, worlds
from znoded.client import ApiError, Events, Unavailable
from znoded.client import client as client_module

pytestmark = pytest.mark.tier("ci")


def is_down(world, is_down=True):
    world.answer("*", refusal("not_leader") if is_down else None)
    world.break_connections()


@pytest.mark.parametrize("timeout_s", [None, 3600])
def test_a_standby_keeps_its_place_for_longer_than_ten_minutes(world, timeout_s):
    session = world.session(40_000)
    held = world.hold(session)
    first, second = (world.wait_for(session, timeout_s=timeout_s) for _ in range(2))
    queue = world.queue()
    world.run(650)
    assert (world.queue(), world.route("lock/acquire")) == (queue, "aaa")
    world.result(held.release())
    assert (world.result(first).key, second.is_done) == (queue[1], False)


@worlds("asyncio", "twisted")
def test_a_standby_waits_through_an_outage_that_its_session_survives(world):
    client = world.new_client(patience_s=1)
    session = world.result(client.session(40_000))
    held = world.hold(world.session(40_000))
    patient, hasty = (world.start(client.campaign(session, "/lock", timeout_s=each)) for each in (None, 100))
    world.run()
    is_down(world)
    world.run(5)
    assert (patient.is_done, type(hasty.outcome)) == (False, Unavailable)
    is_down(world, False)
    world.run(3)
    world.result(held.release(), 1)
    assert world.queue() == [world.result(patient, 3).key]


def test_a_wait_without_a_timeout_ends_with_its_session(world):
    world.hold(world.session(40_000))
    waiter = world.wait_for(world.session(4000), timeout_s=None)
    is_down(world)
    pytest.raises(Unavailable, world.result, waiter, 32)


def test_a_waiter_queues_again_when_its_key_is_deleted_and_keeps_its_deadline(world):
    session = world.session()
    held = world.hold(session)
    patient, hasty = (world.wait_for(session, timeout_s=each) for each in (None, 3))
    world.run(2)
    for key in world.queue()[1:]:
        world.delete(key)
    world.run(0.5)
    assert len(world.queue()) == 3
    assert world.refused(hasty, 0.6) == "lock_timeout"
    world.run(0.2)
    assert (patient.is_done, len(world.queue())) == (False, 2)
    world.result(held.release())
    assert world.queue() == [world.result(patient).key]


@worlds("plain")
def test_a_wait_without_heartbeats_leaves_a_member_that_hangs(world, monkeypatch):
    monkeypatch.setattr(client_module, "MAX_PLAIN_WAIT_S", 5)
    world.answer("lock/acquire", SILENCE, "a")
    waiter = world.wait_for(world.session(40_000), timeout_s=None)
    assert world.queue() == []
    assert [world.result(waiter, 21).key] == world.queue()


@worlds("asyncio", "twisted")
@pytest.mark.parametrize("kind", ["watch", "observe"])
def test_only_a_stream_without_a_timeout_outlasts_the_patience(world, kind):
    async def first_change(**options):
        lines = world.client.watch(key="/k", **options) if kind == "watch" else world.client.observe("/k", **options)
        async for line in lines:
            if isinstance(line, Events) or getattr(line, "epoch", None):
                break
        await lines.aclose()
        return line

    patient, usual, hasty = (world.start(first_change(**each)) for each in ({"timeout_s": None}, {}, {"timeout_s": 2}))
    world.run()
    is_down(world)
    world.run(5)
    assert (usual.is_done, type(hasty.outcome)) == (False, Unavailable)
    world.run(60)
    assert (patient.is_done, type(usual.outcome)) == (False, Unavailable)
    is_down(world, False)
    world.result(world.client.lock(world.result(world.client.session(), 2), "/k"), 1)
    assert world.result(patient, 2).revision > 0


def test_an_error_names_its_subject_and_advises_for_its_operation(world):
    def text_of(request):
        with pytest.raises(ApiError) as raised:
            world.result(request)
        return str(raised.value)

    client, long = world.client, world.client.txn()
    for number in range(129):
        long.put(f"/{number}", b"")
    for text in map(text_of, (client.delete("/gone"), client.txn().set("/gone", b"").commit())):
        assert text.startswith("no_such_key: key '/gone': the key does not exist.")
        assert "parents" not in text
    orphan = text_of(client.txn().put("/a", b"").put("/jobs/17", b"").commit())
    assert orphan.startswith("no_such_key: key '/jobs/17': the key's parent")
    assert '"parents": true' in orphan
    assert text_of(long.commit()).startswith("bad_request: field 'then': its length is 129")
    world.hold(session := world.session())
    assert text_of(client.lock(session, "/lock", timeout_s=0)).startswith("lock_timeout: lock '/lock': ")
