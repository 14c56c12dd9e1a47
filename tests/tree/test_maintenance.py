"""What repair, bootstrap, import and the state digest ask of a tree, beside commands."""

import pytest

from tests.tree.past import kept, store
from tests.tree.tables import Checkpoint
from tests.tree.world import EPHEMERAL, TreeHarness, world
from znoded.common.feature_level import CURRENT, UpgradeNeeded
from znoded.jute.ops import Perm
from znoded.jute.primitives import encode_buffer
from znoded.tree import quota, tables
from znoded.tree.commands import HEAD
from znoded.tree.commands import with_time as commands_with_time
from znoded.tree.history.segment import BLOCKS, find_damage
from znoded.tree.proposals import new_membership, new_term
from znoded.tree.reconfig import CONFIG, clear_membership
from znoded.tree.tree import Tree
from znoded.tree.znode import data_of, with_data_only


@pytest.fixture
def used():
    tree = TreeHarness()
    client = tree.client = tree.session()
    client.create(b"/a", b"12345", acl=world(Perm.READ | Perm.CREATE))
    client.create(b"/a/e", flags=EPHEMERAL)
    return tree


def test_everything_can_be_taken_again_for_an_empty_checkpoint(used):
    used.raw.take_changes()
    checkpoint, loaded = Checkpoint(), Tree()
    checkpoint.write(tables.take_everything(used.raw))
    loaded.load(checkpoint.read)
    assert (loaded.nodes, loaded.acls, loaded.created) == (used.raw.nodes, used.raw.acls, used.raw.created)
    assert loaded.sessions.keys() == used.raw.sessions.keys()


def test_the_input_of_the_digest_is_a_copy_and_leaves_the_changes_dirty(used):
    changes, meta = tables.digest_input(used.raw)
    used.client.create(b"/b")
    assert b"/b" not in changes[tables.NODES]
    assert tables.digest_input(used.raw)[1] != meta
    assert changes[tables.NODES][b"/a"] == used.raw.take_changes()[tables.NODES][b"/a"]


def test_a_leader_puts_its_time_into_commands_and_changes_nothing_else(used):
    stamped = commands_with_time(used.log, 5)
    assert {HEAD.unpack_from(command)[0] for command in stamped} == {5}
    assert [command[8:] for command in stamped] == [command[8:] for command in used.log]


def test_a_standalone_server_names_no_members(used):
    used.apply(new_membership(1, b"roster", b"server.1=a:1:2\n"))
    clear_membership(used.raw)
    cleared = used.raw.nodes[CONFIG]
    assert (data_of(cleared), used.raw.membership) == (b"", b"")
    used.raw.zxid += 1
    clear_membership(used.raw)
    assert used.raw.nodes[CONFIG] == cleared


def test_stale_usage_of_quotas_is_counted_again(used):
    client, tree, stats = used.client, used.raw, b"/zookeeper/quota/a/zookeeper_stats"
    for top in (b"/a", b"/without-stats"):
        client.create(quota.ROOT + top)
        client.create(quota.ROOT + top + b"/zookeeper_limits", b"count=9,bytes=-1")
    client.create(stats)
    tree.nodes[stats] = with_data_only(tree.nodes[stats], encode_buffer(b"count=0,bytes=0"))
    quota.recount(tree)
    assert data_of(tree.nodes[stats]) == b"count=2,bytes=5"


def test_a_flipped_bit_in_the_stored_history_is_found():
    tree, client, checkpoint = kept()
    client.create(b"/a")
    while not checkpoint.tables.get(BLOCKS):
        client.set(b"/a", bytes(100_000))
        store(tree, checkpoint)
    assert find_damage(checkpoint.read, checkpoint.read_stored) == ""
    key, value = next(iter(checkpoint.tables[BLOCKS].items()))
    checkpoint.tables[BLOCKS][key] = value[:-1] + bytes([value[-1] ^ 1])
    assert find_damage(checkpoint.read, checkpoint.read_stored)


def test_only_a_term_of_a_later_level_needs_an_upgrade(used):
    options = used.raw.options
    used.raw.require_known(new_term(1, 2, b"", options, CURRENT))
    with pytest.raises(UpgradeNeeded, match=f"needs feature level {CURRENT + 1}"):
        used.raw.require_known(new_term(1, 2, b"", options, CURRENT + 1))
