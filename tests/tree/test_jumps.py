"""zxid = base + log index, and the jumps that keep a restored cell above every zxid that was given out."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.tree.tables import Checkpoint
from tests.tree.world import TreeHarness
from znoded.tree import tree as tree_module
from znoded.tree.commands import encode_command
from znoded.tree.jumps import GAPS_LIMIT, Gap, Jumps
from znoded.tree.tree import Tree
from znoded.tree.znode import mzxid_of

NOW_US = 1_800_000_000 * 10**6
SECOND_US = 10**6


def reloaded(tree: Tree) -> Tree:
    store = Checkpoint()
    store.write(tree.take_changes())
    again = Tree()
    again.load(store.read)
    return again


def test_a_command_may_move_the_zxid_in_the_middle_of_a_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    world = TreeHarness()
    client = world.session()
    client.create(b"/a")
    client.set(b"/a", b"1")
    client.set(b"/a", b"2")
    monkeypatch.setitem(tree_module.INTERNAL_OPS, -99, lambda tree, *_: tree.move_zxid(5000))
    commands = [*world.log[:-1], encode_command(0, 0, 0, 0, -99, b"", b""), world.log[-1]]
    tree = Tree()
    list(tree.apply_batch(1, commands))
    assert tree.zxid == mzxid_of(tree.nodes[b"/a"]) == 5001
    again = reloaded(tree)
    again.apply(len(commands) + 1, world.log[-1])
    assert again.zxid == 5002


@given(
    st.sampled_from([0, 7 << 32, 1 << 40, 600_000 << 32]),
    st.lists(st.tuples(st.integers(0, 100), st.integers(1, 10**7)), max_size=12),
)
def test_no_zxid_comes_twice_whichever_backups_are_restored(imported: int, restores: list[tuple[int, int]]) -> None:
    now_us = NOW_US
    zxid, jumps = Jumps().after_import(imported, now_us) if imported else (0, Jumps())
    backups = [(zxid, jumps)]
    for choice, seconds in restores:
        backups.append((zxid + seconds * 100_000, jumps))
        given_out = zxid + seconds * 200_000
        now_us += seconds * SECOND_US
        kept, jumps = backups[choice % len(backups)]
        zxid, jumps = jumps.after_loss(kept, now_us)
        assert given_out < zxid < 1 << 53
        assert jumps.is_lost(given_out)
        assert jumps.skipped_to(given_out) == zxid
        assert jumps.precedes_loss(kept)
        assert not jumps.is_lost(kept)
        assert not jumps.precedes_loss(zxid)


def test_zxids_grow_although_the_clock_is_behind_the_backup() -> None:
    first, _ = Jumps().after_loss(NOW_US, 5 * SECOND_US)
    second, _ = Jumps().after_loss(NOW_US, 6 * SECOND_US)
    assert NOW_US + 10**11 < first <= second - SECOND_US


def test_an_import_loses_nothing_and_leaves_the_old_ensemble_behind() -> None:
    zxid = 600_000 << 32 | 17
    first, jumps = Jumps().after_import(zxid, NOW_US)
    assert first >> 32 == 600_064
    assert not jumps.precedes_loss(zxid)


def test_the_record_is_bounded_and_forgets_no_gap() -> None:
    zxid, jumps, lost = 10, Jumps(), []
    for step in range(2 * GAPS_LIMIT):
        lost.append(zxid + 1)
        zxid, jumps = jumps.after_loss(zxid, NOW_US + step * SECOND_US)
    assert len(jumps.gaps) == GAPS_LIMIT
    assert all(map(jumps.is_lost, lost))


def test_the_record_is_in_the_checkpoint() -> None:
    tree = Tree()
    first, tree.jumps = tree.jumps.after_loss(0, NOW_US)
    tree.move_zxid(first)
    again = reloaded(tree)
    assert (again.zxid, again.base, again.jumps) == (NOW_US, NOW_US, tree.jumps)


def test_a_cell_that_was_recovered_in_format_1_still_knows_of_its_loss() -> None:
    tree = Tree()
    tree.zxid = (1 << 40) + 120
    again = reloaded(tree)
    assert again.jumps.precedes_loss(130)
    assert again.jumps.skipped_to(100) is None
    assert not again.jumps.precedes_loss(tree.zxid)


def test_the_gap_of_a_partial_import_ends_at_the_clusters_first_zxid() -> None:
    kept = 3 << 32 | 500
    first, jumps = Jumps.of_partial_import(kept).after_import(kept + 20, NOW_US)
    assert first > kept + 20
    assert jumps.gaps == (Gap(kept, first),)
    assert not Jumps().after_import(kept, NOW_US)[1].gaps
