"""The tree as the checkpoint sees it."""

from __future__ import annotations

from tests.tree.tables import Checkpoint, state, use_everything
from tests.tree.work import work_of
from tests.tree.world import EPHEMERAL, SECRET, TTL, Client, World, check, create, create_ttl, delete, set_data, world
from znoded.jute.ops import Perm
from znoded.tree.tables import digest_input
from znoded.tree.tree import Tree


def test_all_of_the_state_comes_back(house: World) -> None:
    use_everything(house)
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    assert state(checkpoint.load()) == state(house.tree)


def test_increments_add_up(house: World) -> None:
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    client = use_everything(house)
    checkpoint.write(house.tree.take_changes())
    for path in (b"/a/e", b"/a", b"/c", b"/t", b"/zookeeper/quota/q/zookeeper_limits"):
        client.delete(path)
    client.set_acl(b"/q", world(Perm.ADMIN))
    client.close()
    checkpoint.write(house.tree.take_changes())
    assert state(checkpoint.load()) == state(house.tree)


def test_an_increment_holds_only_what_changed(house: World, client: Client) -> None:
    client.create(b"/a")
    client.create(b"/b")
    house.tree.take_changes()
    client.set(b"/a")
    changes = house.tree.take_changes()
    assert changes[b"nodes"].keys() == {b"/a"}
    assert changes[b"created"] == changes[b"acls"] == changes[b"kinds"] == {}
    assert len(changes[b"sessions"]) == 1, "its sequence moved"


def test_a_deleted_node_leaves_the_tables(house: World, client: Client) -> None:
    client.create_container(b"/c")
    client.create(b"/c/x", acl=world(Perm.READ))
    house.tree.take_changes()
    client.delete(b"/c/x")
    client.delete(b"/c")
    changes = house.tree.take_changes()
    for table in (b"nodes", b"created", b"kinds"):
        assert changes[table][b"/c"] is None
    assert changes[b"acls"] == {b"/c/x": None}


def test_what_could_not_be_stored_is_in_the_next_increment(house: World) -> None:
    client = use_everything(house)
    failed = house.tree.take_changes()
    client.set(b"/t", b"newer")
    house.tree.restore_changes(failed)
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    assert state(checkpoint.load()) == state(house.tree)


def test_a_multi_that_failed_leaves_the_checkpoint_as_it_was(house: World, client: Client) -> None:
    for path in (b"/a", b"/b"):
        client.create(path)
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    client.multi_errors(set_data(b"/a", b"x"), delete(b"/b"), create(b"/c"), check(b"/absent"))
    checkpoint.write(house.tree.take_changes())
    assert state(checkpoint.load()) == state(house.tree)


def test_dirty_bytes_grow_with_the_commands_and_begin_again_at_a_checkpoint(house: World, client: Client) -> None:
    before = house.tree.dirty_bytes
    client.create(b"/a", b"x" * 1000)
    assert house.tree.dirty_bytes >= before + 1000
    failed = house.tree.take_changes()
    assert house.tree.dirty_bytes == 0
    house.tree.restore_changes(failed)
    assert house.tree.dirty_bytes >= 1000


def test_a_loaded_tree_goes_on_as_the_one_that_was_stored(house: World) -> None:
    client = use_everything(house)
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    stored, house.tree = house.tree, checkpoint.load()
    begin = len(house.log)
    client.create(b"/q/a")
    client.set(b"/t")
    client.delete(b"/a/e")
    client.close()
    for zxid, command in enumerate(house.log[begin:], stored.zxid + 1):
        stored.apply(zxid, command)
    assert state(house.tree) == state(stored)


def test_nothing_is_dirty_after_a_load(house: World) -> None:
    use_everything(house)
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    changes = checkpoint.load().take_changes()
    assert {name for name, items in changes.items() if items} == {b"meta"}


def test_the_tables_of_a_new_cell_leave_the_reserved_nodes(house: World) -> None:
    tree = Checkpoint().load()
    assert state(tree) == state(Tree())
    assert len(tree.take_changes()[b"nodes"]) == 4


def test_a_root_without_children_is_loaded(house: World) -> None:
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    checkpoint.tables[b"nodes"] = {b"/": checkpoint.tables[b"nodes"][b"/"]}
    assert checkpoint.load().children == {}


def test_an_ephemeral_of_no_session_is_loaded_and_can_be_deleted(house: World, client: Client) -> None:
    client.create(b"/e", flags=EPHEMERAL)
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    checkpoint.tables[b"sessions"].clear()
    house.tree = checkpoint.load()
    assert house.session(2).delete(b"/e") == 0


def test_equal_acls_are_one_object_after_a_load(house: World, client: Client) -> None:
    for path in (b"/a", b"/b"):
        client.create(path, acl=world(Perm.ADMIN))
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    tree = checkpoint.load()
    assert tree.acls[b"/a"] is tree.acls[b"/b"]
    assert house.tree.cell_secret == tree.cell_secret == SECRET


def test_to_take_the_changes_runs_no_code_for_each_znode(house: World, client: Client) -> None:
    def work_after(count: int) -> int:
        for number in range(count):
            path = b"/%d-%d" % (count, number)
            client.create(path, acl=world(Perm.CREATE))
            assert client.create_ttl(path + b"/x", 1_000) == path + b"/x"
        house.tree.history.log.reset(house.tree.zxid)  # its share has a bound of its own
        return work_of(lambda: (digest_input(house.tree), house.tree.take_changes()))

    assert work_after(1) >= work_after(500)


def test_a_multi_that_failed_leaves_counters_and_kinds_in_the_checkpoint(house: World, client: Client) -> None:
    client.create_ttl(b"/t", 1_000)
    client.create(b"/t/x", acl=world(Perm.READ))
    client.create(b"/p")
    client.multi_errors(delete(b"/t/x"), delete(b"/t"), create_ttl(b"/p/t", TTL, 5), check(b"/absent"))
    checkpoint = Checkpoint()
    checkpoint.write(house.tree.take_changes())
    assert state(checkpoint.load()) == state(house.tree)
