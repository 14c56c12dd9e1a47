"""Setting the ACL of znodes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.tree.world import OPEN, Client, TreeHarness, only, world
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op, Perm
from znoded.jute.records import Acl, SetAclRequest
from znoded.tree import acl as acl_module


def test_only_the_aversion_moves_and_nothing_fires(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", b"data")
    before = tree.stat(b"/a")
    tree.events()
    assert client.set_acl(b"/a", world(Perm.ADMIN)) == before._replace(aversion=1) == tree.stat(b"/a")
    assert tree.events() == []
    assert tree.acl(b"/a") == world(Perm.ADMIN)
    assert tree.data(b"/a") == b"data"


def test_the_open_acl_takes_no_room(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", acl=world(Perm.ADMIN))
    client.set_acl(b"/a", OPEN)
    client.set_acl(b"/a", OPEN)
    assert b"/a" not in tree.raw.acls


def test_equal_acls_are_one_object(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", acl=world(Perm.ADMIN))
    client.create(b"/b", acl=world(Perm.ADMIN))
    assert tree.raw.acls[b"/a"] is tree.raw.acls[b"/b"]


def test_the_aversion_has_to_match(client: Client) -> None:
    client.create(b"/a")
    assert client.set_acl(b"/a", OPEN, version=1) == ErrorCode.BAD_VERSION
    client.set_acl(b"/a", OPEN, version=0)
    assert client.set_acl(b"/a", OPEN, version=0) == ErrorCode.BAD_VERSION


def test_the_aversion_of_config_goes_on_from_minus_one(tree: TreeHarness) -> None:
    tree.session(1, (b"super", b"")).set_acl(b"/zookeeper/config", OPEN)
    assert tree.stat(b"/zookeeper/config").aversion == 0


def test_the_first_failing_check_decides(client: Client) -> None:
    client.create(b"/a", acl=world(Perm.READ))
    assert client.set_acl(b"/.", ()) == ErrorCode.BAD_ARGUMENTS
    assert client.set_acl(None, ()) == ErrorCode.BAD_ARGUMENTS
    assert client.set_acl(b"/absent", ()) == ErrorCode.INVALID_ACL
    assert client.set_acl(b"/absent", OPEN) == ErrorCode.NO_NODE
    assert client.set_acl(b"/a", OPEN, version=7) == ErrorCode.NO_AUTH


def test_a_right_taken_away_counts_at_once(client: Client) -> None:
    client.create(b"/a")
    client.set_acl(b"/a", world(Perm.READ))
    assert client.set(b"/a") == ErrorCode.NO_AUTH


def test_null_ids_and_undecodable_records_are_marshalling_errors(client: Client) -> None:
    client.create(b"/a")
    assert client.set_acl(b"/a", (Acl(31, b"world", None),)) == ErrorCode.MARSHALLING_ERROR
    whole = SetAclRequest(b"/a", OPEN, -1).encode()
    for size_bytes in range(len(whole)):
        assert client.send(Op.SET_ACL, whole[:size_bytes]) == (ErrorCode.MARSHALLING_ERROR, b"")


@pytest.mark.parametrize("count", [3, 5000])
def test_many_different_acls_are_stored(tree: TreeHarness, client: Client, count: int) -> None:
    client.create(b"/a")
    for perms in range(count):
        client.set_acl(b"/a", (Acl(Perm.ADMIN | perms << 5, b"world", b"anyone"),))
    assert tree.acl(b"/a")[0].perms == Perm.ADMIN | (count - 1) << 5


def test_the_same_request_follows_its_sender_and_the_options(tree: TreeHarness) -> None:
    ann, bob = (tree.session(n + 1, (b"digest", name + b":hash")) for n, name in enumerate((b"ann", b"bob")))
    mine, named = only(b"auth", b""), only(b"sasl", b"carl")
    for client, path in (ann, b"/ann"), (bob, b"/bob"):
        client.create(path, acl=mine)
        assert tree.acl(path) == only(b"digest", path[1:] + b":hash")
    assert tree.session(3).create(b"/nobody", acl=mine) == ErrorCode.INVALID_ACL
    for term, sasl_ids in enumerate((False, True, False), 2):
        tree.begin_term(term, options=replace(tree.raw.options, sasl_ids=sasl_ids))
        ann.create(b"/other%d" % term, acl=mine)
        assert ann.create(b"/%d" % term, acl=named) == (b"/%d" % term if sasl_ids else ErrorCode.INVALID_ACL)


def test_requested_acls_are_remembered_within_a_bound(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a")
    for number in range(40):
        client.set_acl(b"/a", (*OPEN, *only(b"digest", b"%d:%s" % (number, b"h" * 20_000))))
    assert 0 < len(tree.raw.shared_acls._requested) * 2 * 20_000 < 2 * acl_module.MAX_REQUESTED_BYTES
