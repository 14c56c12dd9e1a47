"""A tenant with size quotas cannot fill the cluster with what `max_bytes` does not count."""

import pytest

from tests.tree.tenants import FULL, POLICY, onboard, text, usage
from tests.tree.world import check, create, delete, set_limit
from znoded.common.feature_level import Level
from znoded.jute.records import Acl
from znoded.tree import memory
from znoded.tree.tenants.state import MIN_OVERHEAD_BYTES, SETTING_BYTES

KEYSPACE_BYTES = 4 << 20
BULK = b"n" * 100_000
BULKY_ACL = Acl(31, b"world", b"anyone"), Acl(1, b"digest", BULK + b":hash")
DELAY = b"/zookeeper/lock_delay/t"

WAYS = {
    "names": lambda root, name: root.create(b"/t/" + name + BULK),
    "ACLs of new znodes": lambda root, name: root.create(b"/t/" + name, acl=BULKY_ACL),
    "ACLs set later": lambda root, name: root.set_acl(root.create(b"/t/" + name), BULKY_ACL),
    "names of lock-delays": lambda root, name: root.create(DELAY + b"/" + name + BULK),
    "names of quotas": lambda root, name: root.create(b"/zookeeper/quota/t/" + name + BULK),
}


def tenant(tree, **policy):
    root = onboard(tree, **policy)
    set_limit(tree, KEYSPACE_BYTES)
    for path in b"/t", b"/zookeeper/lock_delay", DELAY, b"/zookeeper/quota/t":
        assert root.create(path) == path
    return root


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(
    ("policy", "limit_bytes"),
    [
        ({"max_znodes": 50, "max_bytes": 1000}, MIN_OVERHEAD_BYTES),
        ({"max_znodes": 100}, 409_600),
        ({"max_znodes": 1_000_000}, KEYSPACE_BYTES // 2),
        ({"max_bytes": 1000}, KEYSPACE_BYTES // 2),
    ],
)
def test_bulk_is_refused_before_the_cluster_is_full(tree, way, policy, limit_bytes):
    root = tenant(tree, **policy)
    assert FULL in (WAYS[way](root, b"%d" % number) for number in range(40))
    assert limit_bytes - len(BULK) - 2000 < tree.raw.tenants.by_name[b"t"].overhead_bytes <= limit_bytes
    assert root.create(b"/neighbour", BULK) == b"/neighbour"
    usage(tree.raw)


def test_long_paths_and_acls_of_an_ordinary_size_reach_max_znodes(tree):
    root = tenant(tree, max_znodes=200, max_bytes=1000)
    acl = tuple(Acl(31, b"digest", b"user-%d:%s" % (n, b"h" * 28)) for n in range(30))
    for number in range(199):
        path = b"/t/%d" % number + b"n" * 1000
        assert root.create(path, acl=acl) == path
    assert usage(tree.raw) == {b"t": (200, 0)}


def test_a_lock_delay_or_quota_of_a_tenant_has_a_short_value(tree):
    root = tenant(tree, max_bytes=1000)
    assert root.set(DELAY, bytes(SETTING_BYTES + 1)) == root.create(DELAY + b"/a", BULK) == FULL
    assert root.set(DELAY, b"5000").version == 1


def test_a_tenant_above_the_limit_can_shrink_and_a_failed_multi_counts_nothing(tree):
    root = tenant(tree)
    paths = [root.create(b"/t/%d" % number + BULK, acl=BULKY_ACL) for number in range(3)]
    root.set(POLICY, text(max_znodes=10))
    assert root.multi_errors(delete(paths[0]), check(b"/missing"))
    assert root.multi_errors(create(b"/t/a")) == [FULL]
    assert root.set(paths[0], b"x").version == root.set_acl(paths[0], BULKY_ACL[:1]).aversion == 1
    assert [root.delete(path) for path in paths] == [0, 0, 0]
    assert root.create(b"/t/a") == b"/t/a"
    usage(tree.raw)


def test_there_is_no_limit_while_a_member_of_an_older_release_may_apply_the_log(tree):
    root = tenant(tree, max_znodes=10)
    tree.raw.level = Level.TENANT_MOVES
    assert FULL not in [WAYS["names"](root, b"%d" % number) for number in range(5)]


def test_paths_of_one_scope_get_the_same_verdicts(tree):
    onboard(tree, roles={"reader": ["sasl:ann"]})
    tenants = tree.raw.tenants
    tenants.hidden.add(b"gone")
    paths = b"/t/a", b"/t/b", b"/gone/a", b"/gone/b", b"/a", b"/b", POLICY, DELAY, b"/zookeeper/config"
    scopes = {tenants.scope(path) for path in paths}
    assert len(scopes) == 6
    for identities in (), ((b"sasl", b"ann"),):
        assert len({(tenants.scope(path), tenants.allows(1, path, identities)) for path in paths}) == len(scopes)


def test_no_role_counts_in_a_hidden_tenant(tree):
    onboard(tree, roles={"reader": ["sasl:ann"]})
    tenants, ann = tree.raw.tenants, ((b"sasl", b"ann"),)
    assert tenants.grants(tenants.by_name[b"t"], 1, b"/t/a", ann)
    tenants.hidden.add(b"t")
    assert not tenants.grants(tenants.by_name[b"t"], 1, b"/t/a", ann)


SMALL_WAYS = {
    "short names": lambda root, name: root.create(b"/t/" + name),
    "distinct ACLs": lambda root, name: root.create(b"/t/" + name, acl=many_entries(name, 5)),
    "long ACLs": lambda root, name: root.create(b"/t/" + name, acl=many_entries(name, 900)),
}


def many_entries(name, count):
    return tuple(Acl(31, b"digest", b"%s:%d" % (name, n)) for n in range(count))


@pytest.mark.parametrize("way", WAYS | SMALL_WAYS)
def test_a_tenant_leaves_memory_for_the_others(tree, way):
    root = tenant(tree, max_bytes=1000)
    set_limit(tree, 1 << 30)
    tree.raw.level = Level.HEALING
    assert tree.apply(memory.command(1, tree.raw.term, {1: 3 << 20})) == (0, b"")
    write = (WAYS | SMALL_WAYS)[way]
    assert write(root, b"first") != FULL
    assert FULL in (write(root, b"%d" % number) for number in range(10_000))
    assert root.create(b"/neighbour", BULK) == b"/neighbour"
    assert tree.apply(memory.command(1, tree.raw.term, {1: 9 << 20})) == (0, b"")
    assert write(root, b"again") != FULL
