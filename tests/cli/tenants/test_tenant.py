"""`znoded tenant set`, `list`, `show` and `remove`."""

from functools import partial

import pytest
from kazoo.exceptions import RolledBackError

from tests.admin.harness import SUPER
from tests.cli.running import Znoded, connected
from tests.cli.scripted import numbers, rows
from znoded.jute.ops import Op

LIMITS = {"max_znodes": 11, "max_bytes": 2048, "max_value_bytes": 1024, "max_watches": 14}
LIMITS |= {"reads_per_second": 1500, "writes_per_second": 1600, "secrets": "warn"}


@pytest.fixture
def znoded(memory_server):
    znoded = Znoded(memory_server.address)
    znoded.environment["ZNODED_AUTH"] = f"digest:{SUPER}"
    return znoded


def test_each_limit_is_set_kept_listed_and_lifted(znoded):
    set_ = partial(znoded.json, "tenant", "set", "shop")
    assert znoded.json("tenant", "list") == {}
    assert set_(*(f"--{key.replace('_', '-')}={value}" for key, value in LIMITS.items())) == LIMITS
    assert set_("--max-bytes=2KiB", "--max-value-bytes=1KiB") == znoded.json("tenant", "show", "/shop") == LIMITS
    assert rows(znoded.ok("tenant", "list")) == [["shop", *map(str, LIMITS.values())]]
    assert LIMITS.keys() - set_("--max-value-bytes=None").keys() == {"max_value_bytes"}
    assert set_("--file", "-", stdin=b'{"max_bytes": "3KiB"}') == {"max_bytes": 3072}
    assert znoded.json("tenant", "remove", "shop") == {"tenant": "shop", "result": "removed"}
    assert (znoded.json("tenant", "list"), "shop" in znoded.json("ls")) == ({}, True)


def test_a_revocation_touches_one_identity_at_one_path_and_opens_nothing(znoded, memory_server):
    set_, grants = (
        partial(znoded.json, "tenant", "set", "shop"),
        ["--grant", "reader", "sasl:a", "--grant", "reader", "sasl:b"],
    )
    set_(*grants, *grants)
    set_("--prefix", "/shop/x/", "--grant", "reader", "sasl:b")
    set_("--revoke", "reader", "sasl:a")
    policy = set_("--prefix", "/shop/x", "--revoke", "reader", "sasl:b")
    assert (policy["roles"], policy["prefixes"]) == ({"reader": ["sasl:b"]}, {"/shop/x": {"roles": {"reader": []}}})
    znoded.ok("tenant", "set", "mine", "--grant", "admin", "world:anyone")
    done = Znoded(f"{memory_server.address}/chroot")("tenant", "list")
    assert ([row[0] for row in rows(done.out)], numbers(done.err)) == (["mine"], [1, 2])
    as_json = Znoded(memory_server.address)("tenant", "list", "--json")
    assert (done.status, as_json.status, as_json.err) == (1, 1, done.err)


def test_a_mistake_is_named_and_changes_nothing(znoded):
    policy = znoded.json("tenant", "set", "shop", "--grant", "reader", "sasl:a")
    for options, stdin, named in [
        ("--prefix /shop/x --max-znodes 3", b"", "--prefix"),
        ("--revoke writer sasl:a", b"", "writer"),
        ("--revoke reader sasl:a --prefix /shop/x", b"", "/shop/x"),
        ("--grant reader digest:ann:hunter2", b"", "--grant"),
        ("--max-znodes 1KiB", b"", "--max-znodes"),
        ("--max-watches -1", b"", "max_watches"),
        ("--file -", b" \n", "{}"),
        ("--file -", b"[]", "-: "),
        ("--file -", b"{}" + b" " * 2**22, "bytes"),
    ]:
        done = znoded("tenant", "set", "shop", *options.split(), stdin=stdin)
        assert (done.status > 0, named in done.err, "hunter2" in done.err) == (True, True, False), done
    assert znoded.json("tenant", "list") == {"shop": policy}


def test_a_concurrent_change_is_not_overwritten(znoded, memory_server):
    with connected(memory_server.address, auth_data=[("digest", SUPER)]) as other:
        for op, write, count in (Op.MULTI, other.create, 3), (Op.SET_DATA, other.set, 4):
            change = partial(write, "/zookeeper/tenants/shop", b'{"max_znodes": %d}' % count)
            memory_server.before(op, change, containing="max_watches")
            znoded.fails("tenant", "set", "shop", "--max-watches", 9)
            assert znoded.json("tenant", "show", "shop") == {"max_znodes": count}


def test_no_policy_is_written_where_it_would_not_be_enforced(znoded, memory_server, monkeypatch):
    monkeypatch.setattr("kazoo.protocol.serialization.Transaction.unchroot", lambda *_: [RolledBackError()])
    znoded.fails("tenant", "set", "shop")
    assert b"/zookeeper/tenants" not in memory_server.tree.nodes


def test_a_new_tenant_with_a_similar_name_gets_a_hint(znoded):
    errors = [znoded("tenant", "set", name).err for name in ("payments", "payment")]
    assert ["payments" in each for each in errors] == [False, True]
