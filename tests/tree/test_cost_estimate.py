"""What a command is taken to cost before it runs."""

import pytest

from tests.methods.replay.malformed import variants
from tests.tree.world import EPHEMERAL, OPEN, create, delete, set_data
from znoded.jute.multi import MultiRequest
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import encode_ustring
from znoded.jute.records import Acl, SetAclRequest
from znoded.tree import cost
from znoded.tree.commands import TXN, encode_command
from znoded.tree.cost import CommandCosts, assumed_cost, reply_bytes
from znoded.tree.txn_records import Kind, TxnOp, TxnRequest

LARGE = bytes(100_000)


def command(client, op, request, ahead=1):
    record = request if isinstance(request, bytes) else request.encode()
    return encode_command(0, client.id, client.attach, client.sequence + ahead, op, b"", record)


def set_acl(path):
    return Op.SET_ACL, SetAclRequest(path, OPEN, -1)


def in_multi(*operations):
    return Op.MULTI, MultiRequest(operations)


def in_txn(kind, path, data=b""):
    return TXN, TxnRequest(0, (), (), (TxnOp(kind, path, data, None, 0, -1, None, True),))


SINGLE = [set_acl, set_data, delete, lambda path: create(path + b"/a"), lambda path: delete(path + b"/a")]


@pytest.mark.parametrize("write", SINGLE)
def test_a_small_write_is_heavy_only_if_it_touches_a_large_znode(tree, client, write):
    costs = CommandCosts(tree.raw)
    client.create(b"/small")
    assert costs.are_light([command(client, *write(b"/small"))])
    client.create(b"/large", LARGE)
    small, large = (command(client, *write(path)) for path in (b"/small", b"/large"))
    assert (costs.are_light([small]), costs.are_light([small, large])) == (True, False)
    assert costs.of(small) < 1000 < len(LARGE) < costs.of(large)


@pytest.mark.parametrize("kind", [Kind.GET, Kind.PUT, Kind.DELETE])
def test_a_transaction_costs_the_same_at_the_api_and_in_the_throttle(tree, client, kind):
    client.create(b"/large", LARGE)
    costs, (op, request) = CommandCosts(tree.raw), in_txn(kind, b"/large")
    proposed = command(client, op, request)
    assert len(LARGE) < costs.of_txn(request) == costs.of(proposed) - len(proposed)


def test_a_long_acl_makes_a_write_heavy(tree, client):
    client.create(b"/a", acl=(*OPEN, Acl(1, b"digest", b"u" * 50_000 + b":hash")))
    assert not CommandCosts(tree.raw).are_light([command(client, *set_data(b"/a"))])


@pytest.mark.parametrize(
    ("write", "path"),
    [
        (create(b"/a", LARGE), b"/a"),
        (create(b"/a-", LARGE, CreateFlags.PERSISTENT_SEQUENTIAL), b"/a-0000000000"),
        (in_multi(create(b"/a"), set_data(b"/a", LARGE)), b"/a"),
        (in_txn(Kind.PUT, b"/a", LARGE), b"/a"),
    ],
)
def test_a_large_value_counts_while_its_write_is_under_way_and_no_longer(tree, client, write, path):
    costs, other = CommandCosts(tree.raw), tree.session(7)
    assert not costs.are_light([command(client, *write)])
    assert len(LARGE) < costs.of(command(client, *write)) < 2 * len(LARGE)
    assert not costs.are_light([command(other, *set_acl(path))])
    assert costs.are_light([command(other, *set_acl(b"/elsewhere"))])
    client.set(b"/")  # in its place, as if it had been refused
    assert costs.are_light([command(other, *set_acl(path))])


def test_only_so_many_writes_under_way_are_remembered(tree, client, monkeypatch):
    monkeypatch.setattr(cost, "MAX_PENDING_WRITES", 1)
    costs = CommandCosts(tree.raw)
    for path in b"/a", b"/b":
        costs.of(command(client, *create(path, LARGE)))
    assert [costs.are_light([command(client, *set_acl(path))]) for path in (b"/a", b"/b")] == [True, False]


def test_a_multi_pays_for_a_large_parent_once(tree, client):
    costs, multi = CommandCosts(tree.raw), command(client, *in_multi(*[create(b"/a/b")] * 10))
    assert costs.of(multi) == assumed_cost(multi)
    client.create(b"/a", LARGE)
    assert len(LARGE) < costs.of(multi) < 2 * len(LARGE)


def test_the_end_of_a_session_is_light_and_only_its_first_close_costs(tree, client):
    client.create(b"/a", LARGE, EPHEMERAL)
    costs = CommandCosts(tree.raw)
    first, second = (command(client, Op.CLOSE_SESSION, b"", ahead) for ahead in (1, 2))
    assert costs.are_light([first])
    assert costs.of(second) < 1000 < len(LARGE) < costs.of(first)


def test_any_record_has_a_cost(tree, client):
    client.create(b"/a", LARGE)
    costs = CommandCosts(tree.raw)
    multi = in_multi(create(b"/a/b"), set_data(b"/a"), delete(b"/a"))
    for op, request in [*(write(b"/a") for write in SINGLE), multi, in_txn(Kind.PUT, b"/a/b/c")]:
        for record in variants(request.encode()):
            made = command(client, op, record)
            assert costs.of(made) >= len(made)
            assert not costs.are_light([made]) or costs.of(made) < len(LARGE)


def test_a_large_reply_is_known_before_it_is_built(tree, client):
    client.set(b"/", LARGE)
    for name in b"/a", b"/" + b"b" * len(LARGE):
        client.create(name, flags=EPHEMERAL)
    client.set_acl(b"/", (Acl(1, b"digest", b"u" * len(LARGE) + b":hash"),))
    for op, flag in (Op.GET_DATA, b"\0"), (Op.GET_CHILDREN, b"\0"), (Op.GET_ACL, b""), (Op.GET_EPHEMERALS, b""):
        assert len(LARGE) < reply_bytes(tree.raw, op, encode_ustring(b"") + flag, client.id) < len(LARGE) + 1000
