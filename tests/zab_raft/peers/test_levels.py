"""Feature levels over real connections."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.releases import level_of
from tests.zab_raft.peers.loop import Loop, Member, connect, introduce, table_of
from znoded.common.feature_level import CURRENT, LAST_RELEASE, Level, UpgradeNeeded, release_name
from znoded.zab_raft.peers.identity import NO_CLUSTER
from znoded.zab_raft.peers.wire import FRAME_LEVELS, FrameKind

Make = Callable[..., Member]
LAST_LEVEL = level_of(release_name(LAST_RELEASE))


def as_old_release(member: Member, release=LAST_RELEASE) -> Member:
    member.peers.levels.supported, member.peers.levels.release = LAST_LEVEL, release
    return member


def refusals_of(member: Member) -> list[str]:
    reasons: list[str] = []
    member.peers._refusals.add = lambda host, who, reason: reasons.append(reason)  # type: ignore[method-assign,assignment]
    return reasons


def test_a_hold_lowers_what_a_member_allows_and_not_what_it_supports(loop: Loop, member: Make) -> None:
    free, held, previous = member(1), member(2), member(3)
    held.peers.levels.hold = Level.SAFETY
    as_old_release(previous)
    connect(loop, free, held, previous)
    assert [free.peers._links[raft_id].level for raft_id in (2, 3)] == [CURRENT, LAST_LEVEL]
    assert [free.peers.allowed_level_of(raft_id) for raft_id in (2, 3, 4)] == [Level.SAFETY, LAST_LEVEL, 0]
    assert held.peers.allowed_level_of(1) == CURRENT
    free.peers.levels.require(CURRENT)  # a hold that comes too late keeps nobody out
    loop.run_until(lambda: held.peers.levels.required == CURRENT)


def test_a_new_frame_never_reaches_an_old_peer(loop: Loop, member: Make, monkeypatch) -> None:
    monkeypatch.setitem(FRAME_LEVELS, FrameKind.TELL, CURRENT)
    new, other, old = member(1), member(2), as_old_release(member(3))
    connect(loop, new, other, old)
    assert [new.peers.send(raft_id, FrameKind.TELL, b"new") for raft_id in (2, 3)] == [True, False]
    new.peers.send(3, FrameKind.USAGE, b"known")
    loop.run_until(lambda: other.handler.frames and old.handler.frames)
    assert other.handler.frames == [(1, FrameKind.TELL, b"new")]
    assert old.handler.frames == [(1, FrameKind.USAGE, b"known")]


def test_a_level_is_stored_before_any_later_frame_is_handled(loop: Loop, member: Make) -> None:
    first, second = member(1), member(2)
    connect(loop, first, second)
    stored: list[tuple[int, int]] = []
    second.peers.levels.store = lambda level: stored.append((level, len(second.handler.frames)))
    first.peers.levels.require(CURRENT)
    first.peers.send(2, FrameKind.TELL, b"later")
    loop.run_until(lambda: second.handler.frames)
    assert stored == [(CURRENT, 0)]


def test_a_peer_that_cannot_store_the_level_gets_nothing_later(loop: Loop, member: Make) -> None:
    def full_disk(level: int) -> None:
        raise OSError("no space left")

    first, second = member(1), member(2)
    connect(loop, first, second)
    second.peers.levels.store, reasons = full_disk, refusals_of(second)
    first.peers.levels.require(CURRENT)
    first.peers.send(2, FrameKind.TELL, b"later")
    loop.run_until(lambda: len(reasons) > 1)
    assert "cannot be stored: no space left" in reasons[0]
    assert not second.handler.frames


def test_an_old_peer_is_dropped_and_refused_once_the_level_is_required(loop: Loop, member: Make) -> None:
    new, old = member(1), as_old_release(member(2))
    connect(loop, new, old)
    reasons = refusals_of(old)
    new.peers.levels.require(CURRENT)
    assert not new.peers.send(2, FrameKind.USAGE, b"later")
    loop.run_until(lambda: any("upgrade member 2 to znoded" in reason for reason in reasons))
    assert not new.peers.connected(2)


def test_a_member_before_the_last_release_is_refused_with_both_ways_on(loop: Loop, member: Make) -> None:
    new, last, older = member(1), as_old_release(member(2)), as_old_release(member(3), (0, 9, 9))
    reasons = refusals_of(older)
    introduce(new, last, older)
    loop.run_until(
        lambda: new.peers.connected(2) and last.peers.connected(1) and {1, 2} <= older.peers.failed_handshakes.keys()
    )
    loop.run_until(lambda: 3 in new.peers.failed_handshakes)
    assert not new.peers.is_in_contact(3)
    for reason in new.peers.failed_handshakes[3], reasons[-1]:
        assert "member 3 runs znoded 0.9.9" in reason
        assert "stop all servers and upgrade them together, or go through 0.10.0" in reason


@pytest.mark.parametrize("older_number", [1, 2])
def test_no_cluster_is_bootstrapped_with_such_a_member(loop: Loop, member: Make, older_number: int) -> None:
    members = [member(number, cell=NO_CLUSTER) for number in (1, 2)]
    as_old_release(members[older_number - 1], (0, 9, 0))
    decisions = [each.enter(table_of(*members)) for each in members]
    loop.run_until(lambda: all(each.peers.why_waiting and each.peers.failed_handshakes for each in members))
    assert not any(each.called for each in decisions)
    for each in decisions:
        each.addErrback(lambda _cancelled: None)


def test_a_member_below_the_level_of_its_cell_is_told_to_stop(loop: Loop, member: Make) -> None:
    current, later = member(1), member(2)
    later.peers.levels.supported = later.peers.levels.required = CURRENT + 1
    errors: list[UpgradeNeeded] = []
    current.peers.levels.on_outdated = errors.append
    introduce(current, later)
    loop.run_until(lambda: errors)
    assert f"the cluster needs feature level {CURRENT + 1}" in str(errors[0])


def test_the_level_of_another_cell_changes_nothing(loop: Loop, member: Make) -> None:
    own, stranger = member(1), member(2, cell=b"c" * 16)
    stranger.peers.levels.require(CURRENT)
    reasons = refusals_of(own)
    introduce(own, stranger)
    loop.run_until(lambda: reasons)
    assert own.peers.levels.required == Level.BASE


def test_a_new_cell_starts_at_the_level_that_all_founders_support(loop: Loop, member: Make) -> None:
    for number, level in ((1, CURRENT), (3, LAST_LEVEL)):
        founder, other = member(number, cell=NO_CLUSTER), member(number + 1, cell=NO_CLUSTER)
        if level < CURRENT:
            as_old_release(other)
        table = table_of(founder, other)
        other.enter(table)
        loop.result_of(founder.enter(table))
        assert founder.peers.levels.required == level
