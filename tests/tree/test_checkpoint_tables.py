"""The tree as the checkpoint sees it."""

from __future__ import annotations

from tests.tree.tables import Checkpoint, state, use_everything
from tests.tree.work import work_of
from tests.tree.world import (
    EPHEMERAL,
    SECRET,
    TTL,
    Client,
    TreeHarness,
    check,
    create,
    create_ttl,
    delete,
    set_data,
    world,
)
from znoded.jute.ops import Perm
from znoded.tree.tables import digest_input
from znoded.tree.tree import Tree


def test_all_of_the_state_comes_back(tree: TreeHarness) -> None:
    use_everything(tree)
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    assert state(checkpoint.load()) == state(tree.raw)


def test_increments_add_up(tree: TreeHarness) -> None:
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    client = use_everything(tree)
    checkpoint.write(tree.raw.take_changes())
    for path in (b"/a/e", b"/a", b"/c", b"/t", b"/zookeeper/quota/q/zookeeper_limits"):
        client.delete(path)
    client.set_acl(b"/q", world(Perm.ADMIN))
    client.close()
    checkpoint.write(tree.raw.take_changes())
    assert state(checkpoint.load()) == state(tree.raw)


def test_an_increment_holds_only_what_changed(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a")
    client.create(b"/b")
    tree.raw.take_changes()
    client.set(b"/a")
    changes = tree.raw.take_changes()
    assert changes[b"nodes"].keys() == {b"/a"}
    assert changes[b"created"] == changes[b"acls"] == changes[b"kinds"] == {}
    assert len(changes[b"sessions"]) == 1, "its sequence moved"


def test_a_deleted_node_leaves_the_tables(tree: TreeHarness, client: Client) -> None:
    client.create_container(b"/c")
    client.create(b"/c/x", acl=world(Perm.READ))
    tree.raw.take_changes()
    client.delete(b"/c/x")
    client.delete(b"/c")
    changes = tree.raw.take_changes()
    for table in (b"nodes", b"created", b"kinds"):
        assert changes[table][b"/c"] is None
    assert changes[b"acls"] == {b"/c/x": None}


def test_what_could_not_be_stored_is_in_the_next_increment(tree: TreeHarness) -> None:
    client = use_everything(tree)
    failed = tree.raw.take_changes()
    client.set(b"/t", b"newer")
    tree.raw.restore_changes(failed)
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    assert state(checkpoint.load()) == state(tree.raw)


def test_a_multi_that_failed_leaves_the_checkpoint_as_it_was(tree: TreeHarness, client: Client) -> None:
    for path in (b"/a", b"/b"):
        client.create(path)
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    client.multi_errors(set_data(b"/a", b"x"), delete(b"/b"), create(b"/c"), check(b"/absent"))
    checkpoint.write(tree.raw.take_changes())
    assert state(checkpoint.load()) == state(tree.raw)


def test_dirty_bytes_grow_with_the_commands_and_begin_again_at_a_checkpoint(tree: TreeHarness, client: Client) -> None:
    before = tree.raw.dirty_bytes
    client.create(b"/a", b"x" * 1000)
    assert tree.raw.dirty_bytes >= before + 1000
    failed = tree.raw.take_changes()
    assert tree.raw.dirty_bytes == 0
    tree.raw.restore_changes(failed)
    assert tree.raw.dirty_bytes >= 1000


def test_a_loaded_tree_goes_on_as_the_one_that_was_stored(tree: TreeHarness) -> None:
    client = use_everything(tree)
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    stored, tree.raw = tree.raw, checkpoint.load()
    begin = len(tree.log)
    client.create(b"/q/a")
    client.set(b"/t")
    client.delete(b"/a/e")
    client.close()
    for zxid, command in enumerate(tree.log[begin:], stored.zxid + 1):
        stored.apply(zxid, command)
    assert state(tree.raw) == state(stored)


def test_nothing_is_dirty_after_a_load(tree: TreeHarness) -> None:
    use_everything(tree)
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    changes = checkpoint.load().take_changes()
    assert {name for name, items in changes.items() if items} == {b"meta"}


def test_the_tables_of_a_new_cell_leave_the_reserved_nodes(tree: TreeHarness) -> None:
    restored = Checkpoint().load()
    assert state(restored) == state(Tree())
    assert len(restored.take_changes()[b"nodes"]) == 4


def test_a_root_without_children_is_loaded(tree: TreeHarness) -> None:
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    checkpoint.tables[b"nodes"] = {b"/": checkpoint.tables[b"nodes"][b"/"]}
    assert checkpoint.load().children == {}


def test_an_ephemeral_of_no_session_is_loaded_and_can_be_deleted(tree: TreeHarness, client: Client) -> None:
    client.create(b"/e", flags=EPHEMERAL)
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    checkpoint.tables[b"sessions"].clear()
    tree.raw = checkpoint.load()
    assert tree.session(2).delete(b"/e") == 0


def test_equal_acls_are_one_object_after_a_load(tree: TreeHarness, client: Client) -> None:
    for path in (b"/a", b"/b"):
        client.create(path, acl=world(Perm.ADMIN))
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    restored = checkpoint.load()
    assert restored.acls[b"/a"] is restored.acls[b"/b"]
    assert tree.raw.cell_secret == restored.cell_secret == SECRET


def test_to_take_the_changes_runs_no_code_for_each_znode(tree: TreeHarness, client: Client) -> None:
    def work_after(count: int) -> int:
        for number in range(count):
            path = b"/%d-%d" % (count, number)
            client.create(path, acl=world(Perm.CREATE))
            assert client.create_ttl(path + b"/x", 1_000) == path + b"/x"
        tree.raw.history.log.reset(tree.raw.zxid)  # its share has a bound of its own
        return work_of(lambda: (digest_input(tree.raw), tree.raw.take_changes()))

    assert work_after(1) >= work_after(500)


def test_a_multi_that_failed_leaves_counters_and_kinds_in_the_checkpoint(tree: TreeHarness, client: Client) -> None:
    client.create_ttl(b"/t", 1_000)
    client.create(b"/t/x", acl=world(Perm.READ))
    client.create(b"/p")
    client.multi_errors(delete(b"/t/x"), delete(b"/t"), create_ttl(b"/p/t", TTL, 5), check(b"/absent"))
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    assert state(checkpoint.load()) == state(tree.raw)
