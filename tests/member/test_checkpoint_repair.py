"""The tree's part in verifying a checkpoint and in rewriting it from memory."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.server.delivery.written import Written
from tests.tree.tables import Checkpoint as Tables
from tests.tree.tables import state, use_everything
from tests.tree.world import TreeHarness
from tests.zab_raft.damage import flip_text
from znoded.tree.history.segment import LOOSE_TABLES, find_damage
from znoded.tree.options import TreeOptions
from znoded.tree.tables import take_everything
from znoded.zab_raft.errors import CheckpointDamaged
from znoded.zab_raft.storage.checkpoint import Checkpoint


def test_everything_is_what_the_increments_added_up_to_but_for_the_history() -> None:
    world, old, new = TreeHarness(TreeOptions(ttl_nodes=True)), Tables(), Tables()
    client = use_everything(world)
    old.write(world.raw.take_changes())
    new.write(take_everything(world.raw))
    zxid = world.raw.zxid
    assert state(new.load(), zxid) == state(old.load(), zxid)
    assert new.load().history.oldest == zxid
    client.create(b"/later")
    new.write(world.raw.take_changes())
    assert state(new.load()) == state(world.raw)


@pytest.mark.parametrize("table", LOOSE_TABLES)
def test_flipped_bit_in_the_stored_history_is_found(quick_path: Path, table: bytes) -> None:
    path = quick_path / "state"
    written = Written(path)
    written.checkpoint.close()
    written.checkpoint = store = Checkpoint(str(path), None, LOOSE_TABLES, find_damage)
    written.work(2000)
    written.store()
    source = store.source()
    (_, value), *_ = source.read(table)
    source.close()
    flip_text(path / "data.mdb", value[:100])
    with pytest.raises(CheckpointDamaged, match=f"table {table.decode()} is corrupt"):
        store.source()
