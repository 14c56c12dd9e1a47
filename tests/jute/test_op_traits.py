"""The table of the ops' traits."""

from znoded.jute.op_traits import OPS, Trait, ops_with
from znoded.jute.ops import Op
from znoded.tree.tree import CLIENT_OPS


def test_every_op_has_a_row():
    assert list(OPS) == list(Op)


def test_the_sets_hold_plain_ints():
    changes = ops_with(Trait.CREATE | Trait.DECIDED)
    assert changes == {Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL, Op.RECONFIG}
    assert set(map(type, changes)) == {int}


def test_the_tree_applies_every_write_and_no_write_is_a_read():
    assert ops_with(Trait.CREATE) < ops_with(Trait.WRITE) < CLIENT_OPS.keys()
    assert ops_with(Trait.PATH_READ | Trait.LARGE) < ops_with(Trait.GATED)
    assert ops_with(Trait.GATED).isdisjoint(ops_with(Trait.WRITE))
