"""The rules of the rehearsal at their boundaries, and the size of the request behind a txn."""

from types import SimpleNamespace

from tests.tree import world
from tests.tree.tenants import KEY, POLICY, onboard
from tests.tree.world import OPEN, TreeHarness, only
from znoded.config import parse
from znoded.jute.multi import MultiRequest
from znoded.jute.ops import Op
from znoded.jute.records import Acl, SetAclRequest
from znoded.jute.txns import Check, CloseSession, Create, CreateSession, Delete, SetAcl, SetData
from znoded.migrate.checks.refusals import Rules, request_bytes
from znoded.tree.tenants.state import SETTING_BYTES

ONE, TWO = only(b"ip", b"127.0.0.1"), only(b"ip", b"127.0.0.1") + only(b"ip", b"::1")


def create(path, data=b"", acl=OPEN, op=Op.CREATE):
    return Create(op, path, data, acl, False, 0, 9)


def broken(tree, change, /, **table):
    return list(Rules(parse(table)).broken_by(tree, change))


def populated():
    place = TreeHarness()
    client = onboard(place, max_bytes=50, max_value_bytes=30, max_znodes=3, secrets="refuse")
    for path, data in ((b"/large", bytes(5000)), (b"/t", bytes(25)), (b"/t/a", bytes(10))):
        client.create(path, data, acl=ONE)
    return place.raw, client


def test_a_write_may_fill_the_tree_and_a_tenants_overhead_to_the_last_byte():
    for change, write in [
        (create(b"/t/new", b"data", TWO), lambda client: client.create(b"/t/new", b"data", acl=TWO)),
        (create(b"/t/new", None), lambda client: client.create(b"/t/new", None)),
        (SetData(b"/t/a", bytes(11), 1), lambda client: client.set(b"/t/a", bytes(11))),
        (SetAcl(b"/t/a", TWO, 1), lambda client: client.set_acl(b"/t/a", TWO)),
    ]:
        (tree, _), (after, client) = populated(), populated()
        write(client)
        tenant = tree.tenants.by_name[b"t"]
        added_bytes = after.tenants.by_name[b"t"].overhead_bytes - tenant.overhead_bytes
        tenant.overhead_bytes = tenant.overhead_limit(tree.keyspace_limit_bytes) - added_bytes
        assert broken(tree, change, limits={"keyspace_bytes": after.keyspace_bytes}) == []
        tenant.overhead_bytes += 1
        expected = ["keyspace_bytes"] + ["tenant_quota"] * bool(added_bytes)
        assert broken(tree, change, limits={"keyspace_bytes": after.keyspace_bytes - 1}) == expected


def test_a_full_tree_takes_what_does_not_grow_it_and_what_a_multi_has_freed():
    (tree, _), growing = populated(), SetData(b"/", bytes(7), 1)
    tree.keyspace_default_bytes = 100
    assert (broken(tree, growing), broken(tree, growing, limits={"keyspace_bytes": 0})) == (["keyspace_bytes"], [])
    for freed_bytes, expected in ((7, []), (6, ["keyspace_bytes"]), (-9, ["keyspace_bytes"])):
        tree.undo = SimpleNamespace(keyspace_bytes=tree.keyspace_bytes + freed_bytes)
        assert broken(tree, growing) == expected
        assert broken(tree, SetData(b"/", None, 1)) == broken(tree, SetAcl(b"/large", OPEN, 1)) == []


def test_each_change_breaks_its_own_rule():
    tree, client = populated()
    for path in (b"/q", b"/zookeeper/quota/q", b"/zookeeper/quota/q/zookeeper_stats"):
        client.create(path)
    client.create(b"/zookeeper/quota/q/zookeeper_limits", b"byteHardLimit=20")
    for change, table, *rules in [
        (SetData(b"/t/a", bytes(25), 1), {}),
        (SetData(b"/t/a", bytes(26), 1), {}, "tenant_quota"),
        (SetData(b"/t", bytes(31), 1), {}, "tenant_quota"),
        (SetData(b"/t", KEY, 1), {}, "tenant_quota", "tenant_value"),
        (create(b"/zookeeper/quota/t", bytes(SETTING_BYTES + 1)), {}, "tenant_quota"),
        (SetData(POLICY, b"no policy", 1), {}, "tenant_value"),
        (SetData(b"/t/missing", bytes(99), 1), {}),
        (create(b"/q/a", bytes(20)), {}),
        (create(b"/q/a", bytes(21)), {}, "quota"),
        (create(b"/q/a", bytes(21)), {"tree": {"enforce_quota": False}}),
        (create(b"/a", op=Op.CREATE_TTL), {}),
        (create(b"/a\x1f"), {}, "name"),
        (create(b"/\x1f/a"), {"limits": {"sessions": 1}}),
        (CreateSession(4000), {"limits": {"sessions": 1}}, "sessions"),
        (SetAcl(b"/q", TWO, 1), {"limits": {"acl_entries": 1}}, "acl_entries"),
        (SetAcl(b"/q", only(b"sasl", b"a"), 1), {}, "acl"),
        (SetAcl(b"/q", only(b"sasl", b"a"), 1), {"auth": {"sasl_users": {"a": "x"}}}),
        (SetAcl(b"/q", only(b"digest", None), 1), {}, "acl"),
        (SetAcl(b"/q", None, 1), {}, "acl"),
    ]:
        assert broken(tree, change, **table) == rules, change


def test_without_tenants_every_write_to_the_path_of_policies_is_refused():
    changes = create(POLICY), SetData(POLICY, b"", 1), SetAcl(POLICY, OPEN, 1), Delete(POLICY), Check(POLICY, 1)
    assert [broken(TreeHarness().raw, change) for change in changes] == [["tenant_policy"]] * 4 + [[]]


def test_the_size_is_that_of_the_smallest_request_that_gives_the_txn():
    users, null = only(b"sasl", b"x" * 99) + only(b"digest", b"u:h"), (Acl(1, None, None),)
    sent_for = {
        create(b"/a0000000007", b"abc", users + TWO): world.create(b"/a", b"abc", 2, only(b"auth", b"") + TWO),
        create(b"/a000000007", None, None): world.create(b"/a000000007", None, 0, None),
        create(b"/ttl", op=Op.CREATE_TTL): world.create_ttl(b"/ttl", 5, 9),
        SetData(b"/a", b"value", 1): world.set_data(b"/a", b"value"),
        SetData(b"/a", None, 1): world.set_data(b"/a", None),
        Delete(b"/gone"): world.delete(b"/gone"),
        Check(b"/checked", 1): world.check(b"/checked"),
    }
    assert request_bytes(Op.MULTI, tuple(sent_for)) == 8 + len(MultiRequest(tuple(sent_for.values())).encode())
    sent_for[SetAcl(b"/acl", null, 1)] = Op.SET_ACL, SetAclRequest(b"/acl", null, 1)
    for change, (op, record) in sent_for.items():
        assert request_bytes(op, (change,)) == 8 + len(record.encode()), change
    assert request_bytes(Op.CLOSE_SESSION, (CloseSession((b"/a",)),)) == 8
