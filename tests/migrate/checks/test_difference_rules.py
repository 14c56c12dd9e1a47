"""The rule for how an old server's tree may differ from the cluster's, field by field and at each boundary."""

from itertools import permutations
from types import SimpleNamespace

from tests.migrate.checks.states import SECRET_ACL
from tests.support.naming import Naming
from znoded.jute.primitives import encode_buffer
from znoded.jute.stat import STAT
from znoded.migrate.checks.differences import Kind, differences

NOW, PARENT, CHILD = 0x90, b"/p", b"/p/c"
LOST = Kind.LOST_WRITE
FIELDS = {"czxid": 0x20, "mzxid": 0x30, "ctime": 1000, "mtime": 2000, "version": 5, "cversion": 0, "aversion": 8}
FIELDS |= {"owner": 0, "length": 1, "children": 3, "pzxid": 0x40}


def node(data=b"x", creates=12, **changes):
    fields = FIELDS | changes
    return encode_buffer(data) + STAT.pack(*(fields | {"cversion": 2 * creates - fields["children"]}).values())


def tree(nodes, acls=None, sessions=(), created=None):
    nodes = {path: node(**changes) for path, changes in nodes.items() if changes is not None}
    return SimpleNamespace(nodes=nodes, acls=acls or {}, sessions=sessions, created=created or {})


def found(theirs, ours, *later, **options):
    return list(differences(theirs, ours, NOW, *later, **options))


def test_a_znode_differs_only_by_what_is_dated_after_the_clusters_last_txn():
    name, replaced = "'/p'", {"czxid": NOW + 1}
    # The znode at the old server, in the cluster, and in the cluster later; the difference, and what it names.
    for their, our, later, kind, *named in [
        ({}, {}, {}, None),
        ({"czxid": NOW}, None, None, LOST, name, "0x90"),
        ({"czxid": NOW + 1}, None, None, None),
        ({"czxid": 0x21}, {}, {}, LOST, name, "0x21"),
        ({"ctime": 1001}, {}, {}, LOST, name, "0x20"),
        (None, {}, {"version": 6}, LOST, name, "0x20"),
        (None, {}, None, None),
        (None, {}, replaced, None),
        (replaced, {}, {}, LOST, name, "0x20"),
        (replaced, {}, replaced, None),
        ({"mzxid": NOW}, {}, {}, LOST, name, "0x90", "0x30"),
        ({"version": 6}, {}, {}, LOST, name, "0x30"),
        ({"mzxid": NOW, "data": b"y"}, {"mzxid": NOW}, {}, LOST, name, "0x90"),
        ({"data": b"y"}, {}, {}, LOST, name, "0x30"),
        ({"mzxid": NOW, "mtime": 7}, {"mzxid": NOW}, {}, None),
        ({"mzxid": NOW + 1, "version": 6, "data": b"y"}, {}, {"version": 9}, None),
        ({"mzxid": NOW + 1, "version": -(1 << 31)}, {"version": (1 << 31) - 1}, {}, None),
        ({"mzxid": NOW + 1}, {}, {}, LOST, name, 5, 5),
        ({"mzxid": NOW + 1, "version": 3}, {}, {"version": 9}, LOST, name, 3, 5),
        ({"owner": 7}, {"owner": 6}, {}, LOST, name),
        ({}, {"owner": 6}, {}, LOST, name),
        ({"owner": 7}, {}, {}, None),
        ({"owner": 7, "mtime": 7}, {"owner": 7}, {}, None),
        ({"aversion": -(1 << 31)}, {"aversion": (1 << 31) - 1}, None, None),
        ({"aversion": (1 << 31) - 1}, {"aversion": -(1 << 31)}, None, LOST, name),
        ({"mzxid": NOW + 1, "version": 6, "aversion": 7}, {}, None, LOST, name),
        (None, {"owner": 6}, {"owner": 6}, LOST, name),
        ({"aversion": 7}, {}, None, LOST, name),
        ({"aversion": 9}, {}, {}, LOST, name),
        ({"aversion": 9}, {}, {"aversion": 9}, None),
        ({"aversion": 9}, {}, {"aversion": 10}, None),
        ({"aversion": 9, "creates": 20}, {}, replaced, None),
        ({"aversion": 9, "creates": 20}, {}, None, None),
        ({"creates": 11}, {}, None, Kind.COUNTER_BEHIND, 1, name, 1),
        (
            {"creates": 8, "children": 7, "pzxid": 9},
            {},
            {"creates": 14},
            Kind.COUNTER_BEHIND,
            4,
            "less",
            name,
            4,
            "children",
        ),
        ({"creates": 13}, {}, {}, Kind.COUNTER_AHEAD, 1, name, 1),
        ({"creates": 19}, {}, {"creates": 14, "children": 9}, Kind.COUNTER_AHEAD, 5, "more", name, 5, "children"),
        ({"creates": 13}, {}, {"creates": 14}, None),
        ({"pzxid": NOW}, {}, {"pzxid": NOW + 5}, Kind.HARMLESS, "0x90", name, "0x40"),
        ({"pzxid": 0x3F}, {}, {}, Kind.HARMLESS, "0x3f", name, "0x40"),
        ({"pzxid": NOW + 1}, {}, {}, None),
    ]:
        trees = (tree({b"/same": {}, PARENT: each}) for each in (their, our, later))
        assert found(*trees) == [(kind, PARENT, Naming(*named))] * bool(kind), (their, our, later)


def test_a_tree_with_parts_of_a_later_snapshot_may_have_the_same_version_but_no_higher_one():
    theirs = tree({PARENT: {"mzxid": NOW + 1}})
    assert [len(found(theirs, tree({PARENT: {"version": each}}), is_mixed=True)) for each in (5, 6)] == [0, 1]


def test_another_acl_counts_only_under_the_same_aversion():
    plain, protected = tree({PARENT: {}}), tree({PARENT: {}}, {PARENT: SECRET_ACL})
    assert found(plain, protected) == found(protected, plain) == [(Kind.ACL, PARENT, Naming("'/p'"))]
    assert found(tree({PARENT: {"aversion": 9}}), protected) == []
    assert found(tree({PARENT: {"mtime": 9}}, protected.acls), protected) == []


def test_only_the_configuration_and_the_usage_of_quotas_are_each_servers_own():
    own = [b"/zookeeper/config", b"/zookeeper/quota/a/b\n/zookeeper_stats"]
    shared = [b"/zookeeper/quota/a/zookeeper_limits", b"/zookeeper/quota/a/zookeeper_stats/x", b"/a/zookeeper_stats"]
    shared += [b"/zookeeper/config2", b"/zookeeper/tenants/a", b"/a/zookeeper/config"]
    ours, theirs = (tree({path: {"data": data} for path in own + shared}) for data in (b"x", b"y"))
    assert [each.path for each in found(theirs, ours)] == shared
    assert [each.path for each in found(tree({}), ours, ours)] == sorted([own[1], *shared])


def test_without_later_txns_the_parent_tells_a_deleted_child_from_a_lost_one():
    new = {"czxid": NOW + 1}
    for parent, added, owner, named in [
        ({"pzxid": NOW}, 0, 0, "'/p/c'"),
        ({"pzxid": NOW + 1}, 0, 0, None),
        ({}, 0, 7, "'/p/c'"),
        ({}, 0, 6, None),
        ({"pzxid": NOW + 1, "creates": 11}, 0, 0, "'/p'"),
        ({"pzxid": NOW + 1, "creates": 14}, 3, 0, "'/p'"),
        ({"pzxid": NOW + 1, "creates": 15}, 3, 0, None),
        ({"pzxid": NOW + 1, "creates": 0} | new, 0, 0, None),
        (None, 0, 0, None),
    ]:
        theirs = tree({PARENT: parent} | {b"/p/%d" % each: new for each in range(added)}, sessions={7})
        ours = tree({b"/deleted/too": {}, PARENT: {}, CHILD: {"owner": owner}}, sessions={6, 7})
        lost = [each for each in found(theirs, ours) if each.kind is LOST]
        assert lost == [(LOST, CHILD, Naming(named))] * bool(named), (parent, added, owner)


def test_a_sequence_number_is_repeated_if_it_is_below_the_counter_and_a_create_is_missing():
    ours = tree({PARENT: {}, b"/empty": {}}, created={PARENT: 12})
    for path, creates, is_repeated in [
        (b"/p/n0000000011", 12, True),
        (b"/p/n0000000012", 12, False),
        (b"/p/n0000000011", 13, False),
        (b"/p/0000000011n", 12, False),
        (b"/p/n11", 12, False),
        (b"/empty/n0000000000", 12, False),
        (b"/new/n0000000000", 12, False),
    ]:
        theirs = tree(
            {PARENT: {"creates": creates}, b"/empty": {}} | {each: {"czxid": NOW + 1} for each in (b"/new", path)}
        )
        assert found(theirs, ours) == [(LOST, path, Naming(path.decode()))] * is_repeated
        assert found(theirs, ours, is_mixed=True) == []


def test_each_part_of_each_acl_entry_is_compared():
    [entry] = SECRET_ACL
    ours = tree({PARENT: {}}, {PARENT: (entry, entry)})
    for change in ({"perms": 15}, {"scheme": b"sasl"}, {"id": b"user:other"}, {"id": b"User:hash"}):
        for acl in permutations((entry, entry._replace(**change))):
            assert found(tree({PARENT: {}}, {PARENT: acl}), ours) == [(Kind.ACL, PARENT, Naming("'/p'"))]


def test_one_difference_of_a_znode_hides_no_other():
    theirs = tree({PARENT: {"data": b"y", "creates": 11}}, {PARENT: SECRET_ACL})
    assert {each.kind for each in found(theirs, tree({PARENT: {}}))} == {LOST, Kind.ACL, Kind.COUNTER_BEHIND}
