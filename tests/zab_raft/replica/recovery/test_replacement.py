"""A member that has lost its data comes back by itself, and nobody else takes its place."""

import errno
import os
import shutil

import pytest
from twisted.internet.defer import fail, succeed

from tests.zab_raft.damage import flip_byte
from tests.zab_raft.replica.changes import voters, with_learner
from tests.zab_raft.replica.faults import exclude, upgrade_without, wipe
from tests.zab_raft.replica.harness import Cell
from znoded.common.feature_level import Level
from znoded.zab_raft.core.messages import AppendRequest, Entry, EntryKind
from znoded.zab_raft.peers.identity import NO_CLUSTER, Identity
from znoded.zab_raft.replica.members.replacement import ABSENT_ELECTIONS, CATCH_UP_ELECTIONS
from znoded.zab_raft.storage.files import Files

pytestmark = pytest.mark.tier("ci")


LONG_S = 3 * ABSENT_ELECTIONS


def healing(path, **options):
    return Cell(path, **{"level": Level.SAFETY, "heals": True, **options})


@pytest.fixture
def cell(quick_path):
    made = healing(quick_path).start()
    made.written = made.write(1, 3)
    made.settle()
    return made


def raft_id(cell, number):
    return cell.leader.replica.membership.raft_id(number)


def await_role(cell, number):
    member = cell[number]
    cell.run_until(lambda: member.replica.has_joined and member.replica.has_leader and not member.replica.lacks_role)
    assert set(cell.written) <= set(member.journal.effects)


def contents(path):
    return {each: each.read_bytes() for each in path.rglob("*") if each.is_file() and each.name != "lock.mdb"}


LOSSES = {
    "wiped": lambda member: shutil.rmtree(member.directory),
    "excluded": exclude,
    "no log": lambda member: shutil.rmtree(member.directory / "log"),
    "no meta": lambda member: (member.directory / "meta").unlink(),
    "damaged meta": lambda member: flip_byte(member.directory / "meta", 40),
    "damaged peers": lambda member: flip_byte(member.directory / "peers", 25),
    "damaged renewals": lambda member: (member.directory / "renewals").write_text("znoded renewals\n"),
}


@pytest.mark.tier("units")
@pytest.mark.parametrize("loss", LOSSES)
def test_each_member_in_turn_comes_back_under_a_new_id(cell, loss):
    for number in (3, 1, 2):
        cell[number].kill()
        LOSSES[loss](cell[number])
        cell[number].start()
        await_role(cell, number)
        assert (cell[number].directory / "replaced/first/state/data.mdb").exists() == (loss != "wiped")
    assert voters(cell, 2) == {4, 5, 6}
    assert cell[2].replica._running.members.cluster.bindings.keys() == {4, 5, 6}
    cell.write(2)
    cell.check()


def test_a_member_that_was_rolled_back_restarts_and_rejoins(cell):
    cell.run(1.1)  # the leader does not count on a new link for the quorum that replaces it
    member = cell[2]
    member.kill()
    old = shutil.copytree(member.directory, member.directory.with_name("old"))
    member.start()
    cell.written += cell.write(1, 3)
    cell.settle()
    member.kill()
    shutil.rmtree(member.directory)
    old.rename(member.directory)
    member.start()
    cell.run_until(lambda: raft_id(cell, 2) == 4)
    await_role(cell, 2)


def test_a_learner_stays_a_learner(quick_path):
    cell = with_learner(healing(quick_path), 3).start()
    cell.written = cell.write(1)
    wipe(cell[3])
    cell[3].start()
    await_role(cell, 3)
    assert cell.leader.replica.configuration.learners == {4}


def test_a_member_is_replaced_below_feature_level_4_too(quick_path):
    cell = healing(quick_path, level=Level.BASE).start()
    cell.written = cell.write(1)
    wipe(cell[3])
    cell[3].start()
    await_role(cell, 3)
    assert raft_id(cell, 3) == 4


def test_a_voter_whose_directory_was_never_recorded_is_replaced_too(quick_path):
    cell = healing(quick_path, level=Level.BASE).start()
    cell.written = cell.write(1)
    upgrade_without(cell, 3)
    cell[3].start()
    await_role(cell, 3)
    assert raft_id(cell, 3) == 4


def test_a_feature_level_that_a_rejoining_member_learns_leaves_its_old_files_alone(cell):
    cell[3].kill()
    exclude(cell[3])
    meta = (cell[3].directory / "meta").read_bytes()
    cell[3].start()
    cell[3].replica._startup.peers.levels.require(Level.SAFETY)
    await_role(cell, 3)
    assert (cell[3].directory / "replaced/first/meta").read_bytes() == meta


def test_the_files_stay_as_they_are_without_a_quorum_and_count_again_when_they_are_whole(cell):
    cell[2].kill()
    cell[3].kill()
    log = (cell[3].directory / "log").rename(cell.directory / "unmounted")
    before = contents(cell[3].directory)
    cell[3].start()
    cell.run(LONG_S)
    cell[3].kill()
    assert contents(cell[3].directory) == before
    (cell[3].directory / "log").rmdir()
    log.rename(cell[3].directory / "log")
    cell[3].start()
    await_role(cell, 3)
    cell.write(3)
    assert voters(cell, 3) == {1, 2, 3}


def test_no_replacement_waits_in_the_log_of_a_leader_that_cannot_commit(cell):
    cell[2].log_thread.held = True
    cell.propose(1)
    wipe(cell[3])
    cell[3].start()
    cell.run(LONG_S)
    assert not cell[1].replica._running.node.has_unapplied_change
    cell[2].log_thread.release()
    await_role(cell, 3)


@pytest.mark.parametrize("obstacle", ["the member is connected", "nobody answers", "another process answers"])
def test_a_second_process_with_the_same_number_evicts_nobody(cell, monkeypatch, obstacle):
    twin = Identity(NO_CLUSTER, 3, 0, b"t" * 16)
    answers = {
        "the member is connected": lambda _raft_id: succeed(twin),
        "nobody answers": lambda _raft_id: fail(ConnectionError()),
        "another process answers": lambda _raft_id: succeed(Identity(NO_CLUSTER, 3, 0, b"o" * 16)),
    }
    monkeypatch.setattr(cell[1].replica._startup.peers, "identify", answers[obstacle])
    if obstacle != "the member is connected":
        cell[3].kill()
    for _ in range(5 * LONG_S):
        cell[2].replica._peer_events.welcome(twin, None, "")
        cell.run(0.2)
    assert raft_id(cell, 3) == 3


@pytest.mark.tier("units")
def test_members_are_replaced_one_at_a_time_but_one_that_is_stuck_holds_nobody_up_for_ever(quick_path):
    cell = healing(quick_path, members=5).start()
    cell.written = cell.write(1)
    cell.network.snapshots_work = False
    for number in (4, 5):
        wipe(cell[number])
        cell[number].start()
    cell.run(2 * LONG_S)
    assert cell.leader.replica.configuration.highest_id == 6
    cell.run_until(lambda: cell.leader.replica.configuration.highest_id == 7, CATCH_UP_ELECTIONS)
    cell.network.snapshots_work = True
    for number in (4, 5):
        await_role(cell, number)


def test_a_member_that_is_wiped_again_and_again_waits_longer_each_time(cell):
    cell.network.snapshots_work = False
    waits_s = []
    for _ in range(3):
        began_s = cell.reactor.seconds()
        wipe(cell[3])
        cell[3].start()
        cell.run_until(lambda: cell[3].replica.has_joined)
        waits_s.append(cell.reactor.seconds() - began_s)
        assert cell[3].replica.lacks_role
    assert [int(each + 0.2) for each in waits_s] == [ABSENT_ELECTIONS, 2 * ABSENT_ELECTIONS, 4 * ABSENT_ELECTIONS]


def test_the_first_and_the_latest_files_are_kept(cell):
    metas = []
    for _ in range(3):
        cell[3].kill()
        metas.append((cell[3].directory / "meta").read_bytes())
        exclude(cell[3])
        cell[3].start()
        await_role(cell, 3)
    kept = {each.parent.name: each.read_bytes() for each in cell[3].directory.glob("replaced/*/meta")}
    assert kept == {"first": metas[0], "latest": metas[2]}


def test_files_on_a_volume_of_their_own_stay_there(cell, monkeypatch):
    member, rename = cell[3], os.rename
    log = member.directory / "log"

    def rename_within_a_volume(source, target):
        if str(source).startswith(f"{log}/") != str(target).startswith(f"{log}/"):
            raise OSError(errno.EXDEV, "another volume")
        rename(source, target)

    member.kill()
    exclude(member)
    before = {each.name: each.read_bytes() for each in log.iterdir()}
    monkeypatch.setattr(os, "rename", rename_within_a_volume)
    member.start()
    await_role(cell, 3)
    assert {each.name: each.read_bytes() for each in log.glob(".replaced/first/*")} == before
    member.kill()
    member.start()
    await_role(cell, 3)
    assert raft_id(cell, 3) == 4


@pytest.mark.parametrize("folder", [".", "log", "state"])
def test_a_volume_that_is_mounted_under_a_running_member_is_noticed(cell, folder):
    directory, path = cell[3].replica.directory, cell[3].directory / folder
    cell.write(1, 3)
    assert not directory.has_other_files()
    hidden = path.rename(cell[3].directory.with_name("hidden"))
    assert not directory.has_other_files()
    shutil.copytree(hidden, path)
    assert directory.has_other_files()


@pytest.mark.parametrize("syncs", range(7))
def test_a_crash_while_the_files_are_moved_loses_none(cell, monkeypatch, syncs):
    member, left, sync_directory = cell[3], iter(range(syncs)), Files.sync_directory
    member.kill()
    exclude(member)
    before = {each.relative_to(member.directory) for each in member.directory.glob("*/*") if each.suffix == ".log"}

    def sync_or_fail(files, path):
        if path.startswith(str(member.directory)) and next(left, None) is None:
            raise OSError("the process ends here")
        sync_directory(files, path)

    with monkeypatch.context() as patch:
        patch.setattr(Files, "sync_directory", sync_or_fail)
        member.start()
        with pytest.raises(AssertionError, match="ends here"):
            cell.run(LONG_S)
    member.kill()
    member.start()
    await_role(cell, 3)
    for name in (*before, "meta", "state/data.mdb"):
        assert list(member.directory.glob(f"replaced/*/{name}"))


def test_an_entry_that_its_leader_has_not_committed_is_no_conflict_and_is_not_acknowledged(cell):
    node = cell[2].replica._running.node
    index, term = node.committed_index, node.term + 1
    entry = Entry(index, term, EntryKind.TERM_START, b"")
    node.step(AppendRequest(3, 2, term, index - 1, node.term, (entry,), index - 1))
    assert not node.ready().messages_after_sync
    assert not node.raft.conflicts
