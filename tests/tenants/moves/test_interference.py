"""A move whose steps meet a second operator's command, a refusal, a full disk or a timeout."""

import json

import pytest

from tests.server.harness import create
from tests.tenants.moves.cells import SUPER, MemoryCell, Report, abort, move
from znoded.admin.responses.moves import DRAIN, FORGET
from znoded.admin.routes.moves import COMMIT_TIMEOUT_S
from znoded.cli.tenants.mover import Aborter, MoveFailed, Mover, StepRefused, Unreachable, take_step
from znoded.tree.moves.state import NEVER_MOVED, Phase


class Interrupted:
    """A cell at which `happen` is called once, just before the first request for `route`."""

    def __init__(self, cell, route, happen):
        self.url, self.cell, self.due = cell.url, cell, {route: happen}

    def call(self, endpoint, **fields):
        self.due.pop(endpoint.name, lambda: None)()
        return self.cell.call(endpoint, **fields)


def raising(error):
    def happen():
        raise error

    return happen


def move_with(source, target, route, happen):
    sides = Interrupted(source, route, happen), Interrupted(target, route, happen)
    sides[1].due = sides[0].due
    return Mover("t", *sides, Report(source, target), lambda: 1 << 40).run()


@pytest.fixture
def source():
    source = MemoryCell("http://source")
    source.onboard()
    return source


@pytest.fixture
def target():
    return MemoryCell("http://target")


def phases(*cells):
    return [cell.placement.phase for cell in cells]


@pytest.mark.parametrize(("route", "until"), [("freeze", "load"), ("freeze", ""), ("piece", ""), ("drain", "")])
def test_two_commands_for_the_same_move_both_succeed(source, target, route, until):
    znodes = source.znodes
    records = move_with(source, target, route, lambda: move(source, target, until))
    assert records == (source.placement, target.placement)
    assert (phases(source, target), source.znodes, target.znodes) == ([Phase.AWAY, Phase.SETTLED], {}, znodes)


@pytest.mark.parametrize("route", ["freeze", "receive", "release"])
def test_a_move_that_another_command_aborts_fails_and_leaves_no_copy(source, target, route):
    def abort_it():
        if route == "freeze":
            move(source, target, "receive")
        abort(source, None)

    with pytest.raises(MoveFailed):
        move_with(source, target, route, abort_it)
    assert (phases(source, target), list(source.znodes), target.znodes) == ([Phase.SETTLED] * 2, [b"/t"], {})


@pytest.mark.parametrize("route", ["purge", "freeze", "release"])
def test_a_later_move_to_another_cluster_is_left_alone(source, target, route):
    third = MemoryCell("http://third")
    if route == "purge":
        move(source, target, "load")
        abort(source, None)
    with pytest.raises(MoveFailed):
        move_with(source, target, route, lambda: (abort(source, None), move(source, third, "receive")))
    assert (source.placement.phase, source.placement.peer_url) == (Phase.FROZEN, third.url)


def test_a_late_abort_leaves_the_next_move_alone(source, target):
    move(source, target, "receive")
    late = Interrupted(source, "thaw", lambda: (abort(source, target), move(source, target, "load")))
    aborter = abort(late, target, is_forced=True)
    assert (aborter.thawed, aborter.discarded, phases(source, target)) == (None, None, [Phase.FROZEN, Phase.INCOMING])


def test_an_abort_notices_a_release_between_its_looks_at_the_two_clusters(source, target):
    move(source, target, "release")
    with pytest.raises(MoveFailed, match=target.url):
        abort(source, Interrupted(target, "status", lambda: move(source, target)), is_forced=True)
    assert phases(source, target) == [Phase.AWAY, Phase.SETTLED]


@pytest.mark.parametrize(
    ("route", "left"), [("freeze", [Phase.SETTLED] * 2), ("activate", [Phase.RELEASED, Phase.INCOMING])]
)
def test_a_refusal_before_the_freeze_or_after_the_release_is_passed_on(source, target, route, left):
    with pytest.raises(StepRefused, match=r"^no$"):
        move_with(source, target, route, raising(StepRefused("no")))
    assert phases(source, target) == left


def test_an_abort_fails_at_a_refusal_and_goes_on_without_a_silent_target(source, target):
    move(source, target, "load")
    frozen, silence = source.placement, Unreachable()
    with pytest.raises(StepRefused):
        abort(Interrupted(source, "thaw", raising(StepRefused())), target)
    aborter = abort(source, Interrupted(target, "status", raising(silence)))
    assert (aborter.thawed, aborter.discarded, aborter.unreachable) == (frozen, None, silence)
    assert phases(source, target) == [Phase.SETTLED, Phase.INCOMING]


def test_the_copy_of_another_cluster_is_neither_overwritten_nor_discarded(source, target):
    third = MemoryCell("http://third")
    third.onboard()
    move(third, target, "load")
    with pytest.raises(MoveFailed, match=third.url):
        move(source, target)
    with pytest.raises(MoveFailed, match=third.url):
        Aborter("t", None, target, Report(), is_forced=True).run(target.placement.move_id + 1)
    assert (source.placement, target.placement.phase) == (NEVER_MOVED, Phase.INCOMING)


def test_a_source_keeps_its_data_if_the_target_has_discarded_the_copy(source, target):
    move(source, target, "activate")
    abort(None, target, is_forced=True)
    with pytest.raises(MoveFailed, match=f"{target.url}.*--abort"):
        move(source, target)
    assert abort(source, target).thawed
    assert list(source.znodes) == [b"/t"]


def test_no_session_is_ended_before_the_release_or_for_another_move(source, target):
    source.client(5000).send(create(1, b"/t/other", flags=1))
    holder = source.client(7000)
    holder.send(create(1, b"/t/lock", flags=1))
    source.settle()

    def status(route, offset=0):
        return source.post(route, json.dumps({"name": "t", "move_id": source.placement.move_id + offset}).encode())[0]

    move(source, target, "release")
    assert [status("drain"), status("piece"), status("piece", 1)] == [409, 200, 409]
    move(source, target, "drain")
    assert status("drain", 1) == 409
    source.replica.writable = False
    assert (status("drain"), status("purge"), holder.is_closed) == (503, 503, False)
    source.replica.writable = True
    assert take_step(source, DRAIN, "t", source.placement) == {"sessions": 2, "timeout_ms": 7000, "delayed_locks": 0}


def test_a_step_that_times_out_may_still_take_effect(source):
    client = source.admin.send("/tenant-move/freeze", fields={"name": "t", "move_id": 7, "number": 1}, user=SUPER)
    source.clock.pump([0, COMMIT_TIMEOUT_S - 1])
    assert not client.is_answered
    source.clock.advance(1)
    assert client.answer()[1]["code"] == "outcome_unknown"
    source.settle()
    assert source.placement.phase is Phase.FROZEN


def test_a_restored_source_thaws_on_the_word_of_no_other_cluster_nor_after_the_tenant_moved_on(source, target):
    third = MemoryCell("http://third")
    with pytest.raises(Unreachable):
        move_with(source, target, "receive", raising(Unreachable()))
    backup = source.backup()
    move(source, target)
    source.restart(backup)
    with pytest.raises(MoveFailed, match=target.url):
        abort(source, third)
    move(target, third)
    with pytest.raises(MoveFailed, match=target.url):
        abort(source, target)
    assert source.placement.phase is Phase.FROZEN


def test_a_move_is_finished_although_the_tenant_has_moved_on(source, target):
    third = MemoryCell("http://third")
    with pytest.raises(Unreachable):
        move_with(source, target, "purge", raising(Unreachable()))
    move(target, third)
    move(source, target)
    assert (phases(source, target, third), source.znodes) == ([Phase.AWAY, Phase.AWAY, Phase.SETTLED], {})


def test_a_cluster_that_once_had_a_tenant_of_that_name_takes_a_new_one(source, target):
    target.onboard()
    move(target, MemoryCell("http://third"))
    move(source, target)
    assert (phases(source, target), list(target.znodes)) == ([Phase.AWAY, Phase.SETTLED], [b"/t"])


def test_a_restored_source_ends_its_holders_before_it_removes_their_locks(source, target):
    holder = source.client(4000)
    holder.send(create(1, b"/t/lock", flags=1))
    move(source, target, "release")
    backup = source.backup()
    move(source, target)
    source.restart(backup)
    assert holder.session_id in source.tree.sessions
    move(source, target)
    assert (holder.session_id in source.tree.sessions, source.znodes) == (False, {})


def test_a_second_attempt_copies_what_was_written_since_the_abort(source, target):
    move(source, target, "release")
    abort(source, target)
    source.put("/t/new", b"value")
    znodes = source.znodes
    move(source, target)
    assert target.znodes == znodes


def test_a_source_keeps_its_data_if_the_target_was_restored_to_before_the_copy(source, target):
    empty = target.backup()
    move(source, target, "activate")
    with pytest.raises(MoveFailed, match="--force"):
        move_with(source, target, "activate", lambda: target.restart(empty))
    assert (source.placement.phase, list(source.znodes), target.znodes) == (Phase.RELEASED, [b"/t"], {})


def test_a_move_succeeds_if_another_command_finishes_and_forgets_it(source, target):
    def finish():
        move(source, target)
        take_step(source, FORGET, "t", source.placement)

    assert move_with(source, target, "activate", finish) == (source.placement, target.placement)
    assert (phases(source, target), source.znodes, list(target.znodes)) == ([Phase.SETTLED] * 2, {}, [b"/t"])
