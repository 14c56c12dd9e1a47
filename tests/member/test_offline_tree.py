"""What a tree becomes when a new cell begins from it."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.tree.world import TreeHarness
from tests.zab_raft.replica.journal import member
from znoded.common.feature_level import Level
from znoded.member.offline_tree import OfflineTree, read_stopped, seed_from_import
from znoded.tree.proposals import new_session
from znoded.tree.reconfig import CONFIG
from znoded.tree.sessions import password_unless_ended
from znoded.tree.znode import data_of
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.storage.directory import Origin

NOW_US = 1_800_000_000 * 10**6
THREE = Membership.initial(map(member, (1, 2, 3)))


def used(now_us: int = NOW_US) -> OfflineTree:
    world = TreeHarness()
    world.session().create(b"/a")
    machine = OfflineTree(lambda: now_us)
    machine.apply_batch(1, world.log)
    return machine


@pytest.mark.parametrize(
    ("origin", "zxid", "is_loss"),
    [(Origin.RESTORE, NOW_US, True), (Origin.IMPORT, NOW_US, False), (Origin.STANDALONE, 10, False)],
)
def test_only_a_restore_makes_watches_fire(origin: Origin, zxid: int, is_loss: bool) -> None:
    machine = used()
    tree, seen = machine.tree, machine.zxid
    machine.begin_cluster(10, THREE, origin)
    assert (tree.zxid, tree.base, tree.level) == (zxid, zxid - 10, Level.SAFETY)
    assert tree.jumps.precedes_loss(seen) == is_loss
    assert tree.sessions
    assert data_of(tree.nodes[CONFIG]) == b"%sversion=%x" % (THREE.text.encode(), zxid)


def test_a_restore_begins_another_history_and_growing_does_not() -> None:
    original, grown, restored, unrelated = used(), used(), used(), used()
    grown.begin_cluster(10, THREE, Origin.STANDALONE)
    restored.begin_cluster(10, Membership(), Origin.RESTORE)
    unrelated.tree.cell_secret = b"of another cluster"
    assert grown.history == original.history
    assert len({original.history, restored.history, unrelated.history}) == 3


def password_of_next_session(machine):
    tree, session_id = machine.tree, 1 << 56 | 0x101
    machine.apply_batch(tree.zxid - tree.base + 1, [new_session(0, session_id, 1, 10_000, None)])
    return tree.sessions[session_id].password


def test_a_session_that_a_restore_lost_cannot_be_opened_when_its_id_is_given_out_again():
    original, restored, restored_again, grown = used(), used(), used(NOW_US + 1), used()
    (kept,) = original.tree.sessions.values()
    restored.begin_cluster(10, THREE, Origin.RESTORE)
    restored_again.begin_cluster(10, THREE, Origin.RESTORE)
    grown.begin_cluster(10, THREE, Origin.STANDALONE)
    passwords = [password_of_next_session(each) for each in (original, restored, restored_again)]
    assert len(set(passwords)) == 3
    assert password_of_next_session(grown) == passwords[0]
    assert password_unless_ended(restored.tree, kept.id) == kept.password


def test_a_clusters_backup_names_no_members_when_it_is_restored_standalone() -> None:
    machine = used()
    machine.begin_cluster(10, THREE, Origin.STANDALONE)
    machine.begin_cluster(11, Membership(), Origin.RESTORE)
    assert (data_of(machine.tree.nodes[CONFIG]), machine.tree.membership, machine.zxid) == (b"", b"", NOW_US)


def test_an_imported_seed_keeps_its_zxid_until_it_begins_in_a_later_epoch(tmp_path: Path) -> None:
    (tmp_path / "version-2").mkdir()
    tree = used().tree
    tree.zxid = zxid = 700 << 32 | 5
    seed_from_import(str(tmp_path), tree, beside=["version-2"])
    machine = OfflineTree()
    machine.tree = read_stopped(str(tmp_path))
    assert machine.zxid == zxid
    assert b"/a" in machine.tree.nodes
    machine.begin_cluster(2, THREE, Origin.IMPORT)
    assert machine.zxid >= 764 << 32
    assert not machine.tree.jumps.precedes_loss(zxid)


@pytest.mark.parametrize("origin", [Origin.RESTORE, Origin.IMPORT, Origin.STANDALONE])
def test_a_restored_or_imported_tree_is_never_unused(origin: Origin) -> None:
    machine = OfflineTree()
    machine.begin_cluster(10, THREE, origin)
    assert machine.is_unused == (origin is Origin.STANDALONE)
