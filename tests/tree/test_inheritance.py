"""A znode that the HTTP API creates without an ACL, or whose create asks for it, inherits one from level 8."""

import pytest

from tests.tree.world import EPHEMERAL, SECRET, TreeHarness, only, world
from znoded.common.acl_rule import Use
from znoded.common.feature_level import CURRENT, Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op, Perm
from znoded.jute.primitives import Reader
from znoded.jute.records import Acl, CreateRequest
from znoded.tree import proposals
from znoded.tree.acl import OPEN_ACL, SUPER
from znoded.tree.commands import TXN
from znoded.tree.create import CONTAINER
from znoded.tree.tree import MAX_ADDED_ACL_ENTRIES
from znoded.tree.txn_records import Kind, Parents, TxnOp, TxnReply, TxnRequest

ANN, BOB = (b"digest", b"ann:hash"), (b"digest", b"bob:\xff")
C, D, R, W = Perm.CREATE, Perm.DELETE, Perm.READ, Perm.WRITE
ASKING = (Acl(Use.VALUE, b"inherit", b"parent"),)


def below(acl, *identities, level=CURRENT):
    """Return a tree whose /p has `acl`, and a client."""
    tree = TreeHarness()
    tree.apply(proposals.new_term(1, 1, SECRET, tree.raw.options, level))
    tree.session(1, SUPER).create(b"/p", acl=acl)
    return tree, tree.session(2, *identities)


def put(client, *paths, flags=0, acl=None, infix=None, parents=Parents.PERSISTENT):
    ops = tuple(TxnOp(Kind.PUT, path, b"", acl, flags, -1, infix, parents) for path in paths)
    return TxnReply.decode(Reader(client.send(TXN, TxnRequest(client.id, (), ops, ()).encode())[1])).err


@pytest.mark.parametrize(
    ("parent", "identities", "added"),
    [
        (OPEN_ACL, [], ()),
        (only(*ANN), [ANN], ()),
        (only(*ANN) + world(R), [ANN, BOB], ()),
        (only(b"ip", b"127.0.0.0/8") + world(C), [], ()),
        (world(R), [SUPER], ()),
        (world(C | R), [SUPER, ANN], ()),
        (world(C | R), [BOB], only(*BOB)),
        (only(*ANN, C), [ANN], only(*ANN)),
        (only(*ANN) + only(*BOB, C), [BOB], only(*BOB, C | D | R | W)),  # ADMIN would show Ann's hash
    ],
)
def test_a_key_and_its_missing_parents_get_the_acl_above_and_admit_their_creator(parent, identities, added):
    tree, client = below(parent, *identities)
    assert put(client, b"/p/a/b") == 0
    assert client.create(b"/p/c", acl=ASKING) == b"/p/c"
    assert client.multi((Op.CREATE, CreateRequest(b"/p/d", b"", ASKING, 0)))[0][0] == Op.CREATE
    assert [tree.acl(path) for path in (b"/p/a", b"/p/a/b", b"/p/c", b"/p/d")] == [parent + added] * 4


@pytest.mark.parametrize(
    ("perms", "path", "flags", "is_usable"),
    [
        (C | R, b"/p/a", 0, False),
        (C | R | D, b"/p/a", 0, False),
        (C | W | D, b"/p/a", 0, False),
        (C | R | W, b"/p/a/b", 0, True),
        (C | R, b"/p/a", EPHEMERAL, False),
        (C | R | W, b"/p/a", EPHEMERAL, True),
        (C | R | W, b"/p/a/b", EPHEMERAL, False),
        (C | R | D, b"/p/a/b", EPHEMERAL, True),
    ],
)
def test_without_a_login_a_key_that_its_creator_could_not_use_is_refused(perms, path, flags, is_usable):
    tree, client = below(world(perms))
    assert put(client, path, flags=flags) == (0 if is_usable else ErrorCode.NO_AUTH)
    assert bool(tree.children(b"/p")) == is_usable


@pytest.mark.parametrize(("perms", "error"), [(C | R | W, ErrorCode.NO_AUTH), (C | D, 0)])
def test_a_contender_needs_the_right_to_leave_the_queue(perms, error):
    _, client = below(world(perms), BOB)
    assert put(client, b"/p/a", flags=EPHEMERAL, infix=b"") == error
    assert put(client, b"/p/missing/a", flags=EPHEMERAL, infix=b"") == 0


def test_a_named_acl_and_zookeepers_own_create_inherit_nothing():
    tree, client = below(only(*ANN), ANN)
    assert (put(client, b"/p/a/b", acl=OPEN_ACL), client.create(b"/p/c")) == (0, b"/p/c")
    assert {tree.acl(path) for path in (b"/p/a", b"/p/a/b", b"/p/c")} == {OPEN_ACL}
    for acl in ASKING + OPEN_ACL, (Acl(Perm.ALL, b"inherit", b"parent"),):
        assert client.create(b"/p/d", acl=acl) == ErrorCode.INVALID_ACL


def test_below_level_8_nothing_is_inherited():
    tree, client = below(only(*ANN), ANN, level=Level.INHERITED_ACLS - 1)
    assert (put(client, b"/p/a/b"), tree.acl(b"/p/a"), tree.acl(b"/p/a/b")) == (0, OPEN_ACL, OPEN_ACL)
    assert client.create(b"/p/c", acl=ASKING) == ErrorCode.INVALID_ACL


@pytest.mark.parametrize(("more", "error"), [(0, 0), (1, ErrorCode.QUOTA_EXCEEDED)])
def test_the_entries_that_one_transaction_inherits_are_limited(more, error):
    _, client = below(tuple(Acl(31 + 32 * n, b"world", b"anyone") for n in range(999)))
    assert put(client, *(b"/p/%d" % n for n in range(MAX_ADDED_ACL_ENTRIES // 1000 + more))) == error


@pytest.mark.parametrize(
    ("parent", "acl", "path", "level", "container"),
    [
        (OPEN_ACL, None, b"/p/s/i", CURRENT, b"/p/s"),
        (only(*ANN) + world(R), world(R) + only(*ANN), b"/p/s/i", CURRENT, b"/p/s"),
        (OPEN_ACL, only(*ANN), b"/p/a/s/i", CURRENT, b"/p/a/s"),
        (OPEN_ACL, only(*ANN), b"/p/s/i", CURRENT, None),
        (world(C | R), None, b"/p/s/i", CURRENT, None),
        (OPEN_ACL, None, b"/p/i", CURRENT, None),
        (OPEN_ACL, None, b"/zookeeper/quota/p/i", CURRENT, None),
        (OPEN_ACL, None, b"/p/s/i", Level.CONTAINER_PARENTS - 1, None),
    ],
)
def test_a_new_parent_is_a_container_on_request_unless_it_has_an_acl_of_its_own(parent, acl, path, level, container):
    tree, client = below(parent, ANN, level=level)
    assert put(client, path, acl=acl, parents=Parents.CONTAINER) == ErrorCode.OK
    assert tree.raw.kinds == ({container: CONTAINER} if container else {})


def test_a_refused_transaction_leaves_no_container():
    tree, client = below(OPEN_ACL)
    assert put(client, b"/p/s/i", b"/p/t/..", parents=Parents.CONTAINER) == ErrorCode.BAD_ARGUMENTS
    assert (tree.raw.kinds, tree.children(b"/p")) == ({}, [])
