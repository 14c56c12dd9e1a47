"""No command or read costs its own size times the tree's, and no stream of them its length times the tree's.

Each case does something a few times and many times, in a small tree and in a large one of the same shape. The
difference is the work of one more repetition. It must not grow with the tree, but for the bytes of the command and of
its answer. One walk, however long, is allowed: it is the same for few and for many.
"""

from __future__ import annotations

from functools import partial

import pytest

from tests.tree.cost_cases import CASES, FEW, FIRST_SESSION, MANY, OPERATIONS, SHAPES, Scene, deep, long_tables, wide
from tests.tree.work import count_tables, work_of
from tests.tree.world import (
    SECRET,
    create,
)
from znoded.common.feature_level import CURRENT, Level
from znoded.jute import multi
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.records import Acl
from znoded.tree import acl, indexes, proposals
from znoded.tree.commands import HEAD, TXN
from znoded.tree.tree import CLIENT_OPS, INTERNAL_OPS, MAX_ADDED_ACL_ENTRIES
from znoded.tree.txn_records import Kind, TxnOp, TxnRequest

#: Down a deep tree the indexes keep a result every few levels, so a count costs more or less with the depth beyond the
#: last one. These two sizes are alike in that.
SMALL, LARGE = 20, 406
#: What the large tree may cost more: a binary search takes more steps there.
TOLERANCE = 1.3
STEPS_PER_COMMAND_BYTE, STEPS_PER_ANSWER_BYTE = 0.75, 3

#: These look at no table.
WITHOUT_TREE = {Op.ERROR, Op.NOTIFICATION, Op.PING, Op.AUTH, Op.SASL, Op.WHO_AM_I}
#: `zookeepers_multi` and `snapshot_pieces` do the work of LEGACY_TXN and LOAD. No client can send the others; they may
#: go through the sessions or the tree once, when a link or a phase begins or ends.
OF_MIGRATION = set(range(-54, -39))


def one_more(case, shape, size):
    """The steps that one more repetition takes, and those that its bytes account for."""
    measured = []
    for count in FEW, MANY:
        scene = Scene(shape, size)
        for owner in scene.raw, scene.watches:
            count_tables(owner)
        steps = work_of(partial(case, scene, count))
        command_bytes = sum(map(len, scene.log)) + scene.other_bytes
        measured.append((steps, command_bytes * STEPS_PER_COMMAND_BYTE + scene.answer_bytes * STEPS_PER_ANSWER_BYTE))
    return [(many - few) / (MANY - FEW) for few, many in zip(*measured, strict=True)]


def multiplies(case, shape):
    """None, or the steps of one more repetition in the small tree and in the large one."""
    (small, small_earned), (large, large_earned) = (one_more(case, shape, size) for size in (SMALL, LARGE))
    return (round(small), round(large)) if large > small * TOLERANCE + large_earned - small_earned else None


@pytest.mark.tier("units")
@pytest.mark.parametrize("shape", SHAPES)
def test_no_cost_multiplies_by_the_size_of_the_tree(shape):
    assert {name: steps for name, case in CASES.items() if (steps := multiplies(case, shape))} == {}


def test_every_kind_of_command_and_read_has_a_case():
    commands, requests = set(), set()
    for case in CASES.values():
        scene = Scene(wide, SMALL)
        case(scene, 1)
        commands |= {HEAD.unpack_from(command)[4] for command in scene.log}
        requests |= scene.reads
    in_multis = {op for make in OPERATIONS for op, _ in make(scene, 0)}
    assert in_multis == set(multi._WRITES)
    assert commands | OF_MIGRATION == {*CLIENT_OPS, *INTERNAL_OPS}
    assert set(Op) - commands - requests - in_multis == WITHOUT_TREE


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("module", "threshold", "case", "shape"),
    [
        (indexes, "MIN_CACHED_STEPS", "reset_stats as one_multi", wide),
        (indexes, "MIN_CACHED_STEPS", "recreate_policy as failing_multis", deep),
        (indexes, "MIN_CACHED_STEPS", "sessions_with_locks", long_tables),
        (acl, "SHORT_ACL_ENTRIES", "check_version as one_multi", long_tables),
    ],
)
def test_it_finds_a_walk_that_is_repeated(monkeypatch, module, threshold, case, shape):
    monkeypatch.setattr(module, threshold, 10**9)
    assert multiplies(CASES[case], shape)


def test_a_txn_reads_its_acl_once_for_all_the_parents_that_it_creates(tree, client):
    def work(name, depth, entries):
        first = name[1]  # so that each is new to the tree
        long = tuple(Acl(31 + 32 * n, b"world", b"anyone") for n in range(first, first + entries))
        op = TxnOp(Kind.CREATE, name * depth, b"", long, 0, -1, None, True)
        steps = work_of(partial(client.send, TXN, TxnRequest(0, (), (op,), ()).encode()))
        assert tree.acl(name) == tree.acl(name * depth) == long
        return steps

    assert work(b"/a", 40, 200) - work(b"/b", 20, 200) < TOLERANCE * (work(b"/c", 40, 5) - work(b"/d", 20, 5))


@pytest.mark.parametrize(("level", "more", "fits"), [(CURRENT, 0, True), (CURRENT, 1, False), (Level.SAFETY, 1, True)])
def test_the_entries_that_auth_adds_in_one_multi_are_limited(tree, level, more, fits):
    tree.apply(proposals.new_term(1, 1, SECRET, tree.raw.options, level))
    client = tree.session(FIRST_SESSION, *((b"digest", b"%d:hash" % n) for n in range(1000)))
    count = MAX_ADDED_ACL_ENTRIES // 999 + more
    creates = [create(b"/%d" % n, acl=(Acl(31, b"auth", b""),)) for n in range(count)]
    if not fits:
        assert client.multi_errors(*creates)[-1] == ErrorCode.QUOTA_EXCEEDED
        client.multi(creates.pop())
    client.multi(*creates)
    assert len(tree.children(b"/")) == count + 1
