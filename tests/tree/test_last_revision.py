"""The history knows its newest change, wherever that is kept."""

from tests.tree.world import TreeHarness
from znoded.tree.acl import SUPER


def test_the_last_revision_outlasts_packing_and_dropping_and_ignores_a_refused_write():
    world = TreeHarness()
    client, log = world.session(1 << 56 | 0x100, SUPER), world.raw.history.log
    client.set(b"/", bytes(100_000))
    revision = world.raw.zxid
    client.delete(b"/missing")
    assert log.last_revision == revision < world.raw.zxid
    log.pack_ahead()
    assert log.packed_bytes
    assert log.last_revision == revision
    log.drop_all(revision)
    assert log.last_revision == revision
