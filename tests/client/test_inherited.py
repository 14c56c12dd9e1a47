"""What a forked child does with its parent's objects, with a fake process id. test_forks.py has real forks."""

from types import SimpleNamespace
from unittest.mock import patch

import pytest

from tests.client.testbed import SILENCE, in_turn, late, refusal, worlds
from znoded.client import ForkError, LockLost, Standing
from znoded.client.keep_alives import BATCH_THRESHOLD


@pytest.fixture
def fork(world):
    """A function after which the test is in the child, where the parent's tasks still run. It clears the log."""

    def become_child():
        parent.stop()
        world.log.clear()

    parent = patch("znoded.library_core.forks.os", SimpleNamespace(getpid=lambda: -1))
    parent.start()
    world.client = world.new_client(max_plain_waits=1)
    yield become_child
    parent.stop()


def test_a_child_neither_uses_nor_ends_the_parents_session(world, fork):
    client, session, reports = world.client, world.session(), []
    held = world.hold(session, on_standing=lambda *report: reports.append(report))
    other = world.hold(session, "/other")
    fork()
    assert (session.standing, held.standing) == (Standing.LOST, Standing.LOST)
    with pytest.raises(LockLost, match=r"/lock.*fork"):
        held.check()
    for work in (client.lock(session, "/new"), held.guard(client.txn()).commit()):
        with pytest.raises(ForkError, match=session.id):
            world.result(work)
    assert world.result(other.release()) is False
    world.result(client.__aexit__())
    world.run(6)
    assert (world.log, reports, len(world.wires)) == ([], [], 1)
    assert not world.process.tasks


def test_a_child_has_its_own_connections_and_sessions(world, fork):
    world.result(world.client.get("/"))
    (inherited,) = world.wires
    fork()
    held = world.hold(world.session(4000))
    world.run(5)
    assert held.standing is Standing.SAFE
    assert inherited not in {request.wire for request in world.log}


@worlds("plain")
def test_a_child_does_not_go_on_with_the_parents_calls(world, fork):
    client, session = world.client, world.session()
    held, unread = world.hold(session), client.watch(key="/a")
    world.result(anext(unread))
    world.answer("*", SILENCE)
    works = [client.get("/"), anext(client.watch(key="/a")), held.release()]
    tasks = [*map(world.start, works), world.wait_for(session), world.wait_for(session)]
    fork()
    assert isinstance(world.start(anext(unread)).outcome, ForkError)
    world.break_connections()
    world.run(1)
    assert [type(task.outcome) for task in tasks] == [ForkError] * 5
    assert not world.log


@worlds("plain")
def test_a_child_does_not_send_a_call_that_was_queued_in_the_parent(world, fork):
    session = world.session()
    _, sent, queued = world.hold(session), world.wait_for(session), world.wait_for(session)
    fork()
    sent.cancel()
    world.run()
    assert (type(queued.outcome), world.log) == (ForkError, [])


def test_a_child_does_not_go_on_with_the_parents_background_work(world, fork):
    session, *_ = world.results(world.client.session(6000) for _ in range(BATCH_THRESHOLD + 1))
    held = world.hold(session)
    world.answer("lock/acquire", late(3))
    world.wait_for(session, "/other").cancel()
    world.run(2.01 - world.now_s)  # a batch of keep-alives is being collected
    world.answer("lock/release", in_turn(refusal("internal", 500)))
    world.refused(held.release())
    fork()
    world.run(2)
    assert not world.log
    assert not world.process.tasks
