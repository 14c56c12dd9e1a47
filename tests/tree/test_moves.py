"""The commands of a tenant's move, on two trees. tests/tenants/moves has the order of the steps, and the clients."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.tree.moves import MOVE, freeze, load, purge, receive, step, surveyed
from tests.tree.tables import loaded
from tests.tree.tenants import POLICY, onboard, usage, user
from tests.tree.world import (
    CHILDREN,
    EPHEMERAL,
    EPHEMERAL_SEQUENTIAL,
    SECRET,
    SEQUENTIAL,
    Client,
    TreeHarness,
    check,
    create,
    only,
    set_data,
    set_limit,
)
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_buffer, encode_strings
from znoded.tree import keyspace, reads
from znoded.tree.acl import OPEN_ACL, SUPER
from znoded.tree.commands import TXN, Command
from znoded.tree.history.history import Compacted
from znoded.tree.migration.commands import begin
from znoded.tree.migration.state import Phase as MigrationPhase
from znoded.tree.moves import commands, copy
from znoded.tree.moves.commands import (
    end_sessions,
    why_no_moves,
)
from znoded.tree.moves.copy import Item, Manifest, holders
from znoded.tree.moves.state import NOTICES, Phase, TenantState, roots_of, tenant_of
from znoded.tree.proposals import attach_session, new_term
from znoded.tree.sweep import sweep_candidates
from znoded.tree.tables import digest_input, take_everything
from znoded.tree.txn_records import Kind, TxnOp, TxnRequest
from znoded.tree.znode import new_stat

FROZEN, STALE, BAD = ErrorCode.NOT_READ_ONLY, ErrorCode.BAD_VERSION, ErrorCode.BAD_ARGUMENTS
QUOTA, DELAY = b"/zookeeper/quota/t", b"/zookeeper/lock_delay/t"


def move(source: TreeHarness, target: TreeHarness, move_id: int = MOVE) -> None:
    freeze(source, move_id)
    assert receive(source, target) == 0
    load(source, target)
    assert step(source, Command.MOVE_RELEASE) == 0
    assert step(target, Command.MOVE_ACTIVATE, zxid=source.raw.zxid) == 0
    purge(source)


def held(tree: TreeHarness) -> dict[bytes, tuple[object, ...]]:
    raw = tree.raw
    return {
        path: (node, raw.acls.get(path), raw.created.get(path), raw.kinds.get(path))
        for path, node in raw.nodes.items()
        if tenant_of(path) == b"t" and path != POLICY
    }


def state(tree: TreeHarness) -> tuple[TenantState, int]:
    return tree.raw.moves.tenant_status(b"t")


@pytest.fixture
def root(tree: TreeHarness) -> Client:
    """The superuser of a cell whose tenant has a little of everything."""
    root = onboard(tree, max_znodes=100)
    for path in b"/zookeeper/lock_delay", DELAY, QUOTA, QUOTA + b"/zookeeper_stats", b"/other":
        root.create(path)
    root.create(DELAY + b"/lock", b"5000")
    root.create(QUOTA + b"/zookeeper_limits", b"countHardLimit=20")
    root.create(b"/t")
    root.create(b"/t/lock")
    root.create(b"/t/private", None, acl=only(b"ip", b"10.0.0.1"))
    root.set_acl(b"/t/private", only(b"ip", b"10.0.0.2"))
    root.create(b"/t/queue", b"one")
    root.set(b"/t/queue", b"two")
    root.create(b"/t/queue/item-", flags=SEQUENTIAL)
    root.delete(root.create(b"/t/queue/item-", flags=SEQUENTIAL))
    root.create_container(b"/t/container")
    root.delete(root.create(b"/t/container/a"))
    root.create_ttl(b"/t/ttl", 1000)
    return root


@pytest.fixture
def target() -> TreeHarness:
    target = TreeHarness()
    set_limit(target, None)
    return target


@pytest.fixture
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy, "PIECE_ZNODES", 4)
    monkeypatch.setattr(copy, "PIECE_BYTES", 300)
    monkeypatch.setattr(copy, "SORT_BATCH_SIZE", 2)


def test_a_tenant_arrives_whole_and_can_move_back(
    tree: TreeHarness, root: Client, target: TreeHarness, small_pieces
) -> None:
    before, policy = held(tree), tree.data(POLICY)
    assert (state(tree), state(target)) == ((TenantState.ACTIVE, 0), (TenantState.ABSENT, 0))
    move(tree, target)
    assert (held(target), held(tree), target.data(POLICY)) == (before, {}, policy)
    assert (state(tree), state(target)) == ((TenantState.MOVED, 2), (TenantState.ACTIVE, 2))
    assert usage(target.raw) == {b"t": (7, 3)}
    assert usage(tree.raw) == tree.raw.quotas == {}
    assert target.raw.quotas[b"/t"].nodes == 20
    assert json.loads(tree.data(NOTICES + b"/t"))["phase"] == "away"

    assert user(target, "ann").create(b"/t/queue/item-", flags=SEQUENTIAL) == b"/t/queue/item-0000000002"
    assert target.stat(b"/t/queue").pzxid > tree.raw.moves.of(b"t").left_zxid
    changed = held(target)
    move(target, tree, MOVE + 1)
    assert held(tree) == changed
    assert (state(tree), state(target)) == ((TenantState.ACTIVE, 4), (TenantState.MOVED, 4))
    assert root.set(b"/t").mzxid > target.raw.moves.of(b"t").left_zxid


def test_every_phase_survives_a_checkpoint(tree: TreeHarness, root: Client, target: TreeHarness) -> None:
    def check_both() -> None:
        for each in tree, target:
            again = loaded(take_everything(each.raw))
            assert (again.moves.by_name, again.moves.hidden) == (each.raw.moves.by_name, each.raw.moves.hidden)
            assert (again.zxid, again.base, again.jumps) == (each.raw.zxid, each.raw.base, each.raw.jumps)
            assert digest_input(again)[1] == digest_input(each.raw)[1]
            assert again.moves.tenant_status(b"t") == state(each)

    assert b"moves" not in digest_input(tree.raw)[1]
    tree.raw.jumps = tree.raw.jumps._replace(lead=1 << 50)
    for act in (
        lambda: freeze(tree),
        lambda: receive(tree, target),
        lambda: load(tree, target),
        lambda: step(tree, Command.MOVE_RELEASE),
        lambda: tree.apply(end_sessions(1, [root.id])[0]),
        lambda: step(target, Command.MOVE_ACTIVATE),
        lambda: purge(tree),
    ):
        act()
        check_both()
    assert target.raw.jumps == tree.raw.jumps  # so a restore of the target stays above the tenant's zxids


def test_the_policy_is_in_force_at_a_target_whose_tenants_are_younger(tree, root, target) -> None:
    target.raw.move_zxid(10_000)
    other = user(target, "super")
    other.create(b"/zookeeper/tenants")
    other.create(b"/zookeeper/tenants/u")
    other.set_acl(b"/zookeeper", only(b"ip", b"10.0.0.3"))
    move(tree, target)
    assert loaded(take_everything(target.raw)).tenants.by_name[b"t"].policy.max_znodes == 100
    assert target.raw.zxid < 10_100
    assert target.acl(b"/zookeeper/lock_delay") == target.acl(b"/zookeeper")


def test_a_freeze_stops_every_write_until_the_abort(tree: TreeHarness, root: Client) -> None:
    freeze(tree)
    before = held(tree)
    for path in b"/t/queue/item-0000000000", POLICY, QUOTA + b"/zookeeper_limits", DELAY + b"/lock":
        assert [root.set(path), root.delete(path), root.set_acl(path, OPEN_ACL)] == [FROZEN] * 3
        assert root.create(path + b"/a") == root.create(path + b"/a", flags=EPHEMERAL) == FROZEN
        assert reads.read(tree.raw, Op.GET_DATA, path, (SUPER,))[0] == 0
    assert root.create_container(b"/t/a") == root.create_ttl(b"/t/a", 5) == FROZEN
    assert root.multi_errors(create(b"/other/a"), check(b"/t"), set_data(b"/t")) == [0, 0, FROZEN]
    put = TxnOp(Kind.PUT, b"/t/a/b", b"", None, 0, -1, None, True)
    assert root.send(TXN, TxnRequest(0, (), (put,), ()).encode())[0] == 0
    assert root.delete(b"/t/missing") == ErrorCode.NO_NODE
    assert sweep_candidates(tree.raw, tree.raw.kinds, lambda *_: True) == []
    stat = tree.stat(b"/t/container")
    assert tree.sweep(b"/t/container", stat.mzxid, stat.pzxid) == FROZEN
    assert held(tree) == before
    assert (root.set(b"/other").version, root.create(b"/tt"), state(tree)) == (1, b"/tt", (TenantState.FROZEN, 1))

    assert step(tree, Command.MOVE_THAW) == 0
    assert (root.set(b"/t").version, state(tree)) == (1, (TenantState.ACTIVE, 3))


def test_ephemerals_that_go_during_the_freeze_change_nothing_of_the_copy(tree, root, target) -> None:
    holder, waiter, leaver, stayer = (user(tree, name) for name in "abcd")
    holder.create(b"/t/lock/a-", b"x", EPHEMERAL_SEQUENTIAL)
    waiting = waiter.create(b"/t/lock/b-", b"x", EPHEMERAL_SEQUENTIAL)
    leaver.create(b"/t/queue/e", b"x", EPHEMERAL)
    stayer.create(b"/t/e", b"x", EPHEMERAL)
    freeze(tree)
    checksum = surveyed(tree).checksum
    assert tree.expire(holder) == waiter.delete(waiting) == leaver.close() == 0
    assert (holders(tree.raw, b"t", tree.raw.sessions), surveyed(tree).checksum) == (([stayer.id], 1), checksum)
    [kept] = tree.raw.kept
    assert tree.sweep(kept, tree.stat(kept).mzxid, tree.stat(kept).pzxid) == 0
    assert surveyed(tree).checksum == checksum

    receive(tree, target)
    load(tree, target)
    assert tree.expire(stayer) == 0
    for path in b"/t", b"/t/lock", b"/t/queue":
        assert target.stat(path)._replace(pzxid=0) == tree.stat(path)._replace(pzxid=0)
    assert target.data(QUOTA + b"/zookeeper_stats") == tree.data(QUOTA + b"/zookeeper_stats") == b"count=7,bytes=3"


def test_nobody_sees_or_makes_a_tenant_that_left_or_is_arriving(tree, root, target) -> None:
    def check_hidden(each: TreeHarness) -> None:
        client = user(each, "super")
        for path in *roots_of(b"t"), b"/t/queue", b"/t/missing":
            assert reads.read(each.raw, Op.EXISTS, path, (SUPER,))[0] == ErrorCode.NO_AUTH
            assert client.create(path) == client.set(path) == client.delete(path) == ErrorCode.NO_AUTH

    freeze(tree)
    receive(tree, target)
    check_hidden(target)
    load(tree, target)
    check_hidden(target)
    assert state(target) == (TenantState.INCOMING, 2)
    assert step(tree, Command.MOVE_FORGET) == STALE
    step(tree, Command.MOVE_RELEASE)
    check_hidden(tree)
    purge(tree)
    check_hidden(tree)
    assert step(tree, Command.MOVE_FORGET) == 0
    assert (root.create(b"/t"), state(tree)) == (b"/t", (TenantState.ABSENT, 2))


def test_the_purge_is_in_batches_without_events_or_history_of_the_tenant(tree, root, target, small_pieces) -> None:
    freeze(tree)
    step(tree, Command.MOVE_RELEASE)
    tree.events()
    since = tree.raw.zxid
    assert step(tree, Command.MOVE_PURGE, payload=encode_strings([b"/other", b"/t", b"/t/queue", b"/t/missing"])) == 0
    assert {b"/other", b"/t/queue"} <= set(tree.raw.nodes)
    assert purge(tree) == 5
    assert [event for event in tree.events() if tenant_of(event[1])] == []
    assert {change.path for change in tree.raw.history.changes(since, tree.raw.zxid, 99)} == {
        *roots_of(b"t"),
        NOTICES + b"/t",
    }
    assert tree.raw.keyspace_bytes == keyspace.measure(tree.raw)


@pytest.mark.parametrize("was_away", [False, True])
def test_a_discarded_copy_leaves_the_target_as_it_was(tree, root, target, was_away: bool, small_pieces) -> None:
    if was_away:
        move(tree, target, 1)
        move(target, tree, 2)
    freeze(tree)
    receive(tree, target)
    load(tree, target)
    target.events()
    purge(target)
    assert held(target) == {}
    assert state(target)[0] is (TenantState.MOVED if was_away else TenantState.ABSENT)
    assert [event for event in target.events() if tenant_of(event[1])] == []
    assert receive(tree, target) == step(target, Command.MOVE_ACTIVATE) == STALE


def test_the_history_of_the_target_stays_right_across_the_jump(tree, root, target) -> None:
    tree.raw.move_zxid(1 << 40)
    client = user(target, "ann")
    client.create(b"/a", b"before")
    history, before = target.raw.history, target.raw.zxid
    target.events()
    move(tree, target)
    arrived = target.raw.zxid
    assert (CHILDREN, b"/") in target.events()
    client.set(b"/a", b"after")
    client.set(b"/t/queue", b"three")
    for revision in before, 1 << 39, arrived:
        assert b"before" in history.node_at(b"/a", revision).node
        assert [past.path for past in history.range_slice(b"/a", revision, b"", 9, {}).nodes] == [b"/a"]
    assert history.node_at(b"/", before).node[-12:-8] == (2).to_bytes(4)
    assert b"two" in history.node_at(b"/t/queue", arrived).node
    with pytest.raises(Compacted, match=str(arrived)):
        history.node_at(b"/t/queue", arrived - 1)
    for prefix in b"/t", b"/", b"/zookeeper/quota":
        with pytest.raises(Compacted):
            history.range_slice(prefix, before, b"", 9, {})


def test_a_time_to_live_starts_again_at_the_target(tree, root, target) -> None:
    move(tree, target)
    arrived = target.raw.zxid
    for aged, paths in (arrived - 1, [b"/t/container"]), (arrived, [b"/t/container", b"/t/ttl"]):
        found = sweep_candidates(target.raw, target.raw.kinds, lambda zxid, *_, aged=aged: zxid <= aged)
        assert sorted(path for path, _, _ in found) == paths


def test_a_session_that_is_ending_cannot_be_resumed(tree: TreeHarness, root: Client) -> None:
    assert tree.apply(end_sessions(1, [root.id, 5])[0])[0] == 0
    assert tree.raw.moves.ending == {root.id}
    assert tree.apply(attach_session(1, root.id, root.attach << 1, 5000))[0] == ErrorCode.SESSION_MOVED
    assert (tree.expire(root), tree.raw.moves.ending) == (0, set())


def test_late_and_repeated_steps_change_nothing(tree, root, target) -> None:
    freeze(tree)
    assert (
        step(tree, Command.MOVE_FREEZE, move_id=8, number=5)
        == step(tree, Command.MOVE_RELEASE, move_id=8)
        == step(tree, Command.MOVE_PURGE)
        == STALE
    )
    step(tree, Command.MOVE_THAW)
    assert (
        step(tree, Command.MOVE_RELEASE, generation=1)
        == step(tree, Command.MOVE_FREEZE, generation=0, number=1)
        == STALE
    )
    assert step(tree, Command.MOVE_FREEZE, name=b"other", generation=0, number=1) == STALE
    freeze(tree, 8)
    receive(tree, target)
    assert (
        receive(tree, target)
        == step(target, Command.MOVE_ACTIVATE)
        == step(target, Command.MOVE_LOAD, number=1)
        == STALE
    )
    assert step(tree, Command.MOVE_RELEASE) == 0
    assert step(tree, Command.MOVE_THAW, generation=4) == STALE
    assert (step(tree, Command.MOVE_THAW), state(tree)) == (0, (TenantState.ACTIVE, 6))  # forced


@pytest.mark.parametrize("lead", [0, 1 << 55])
@pytest.mark.parametrize("is_restored", [False, True])
def test_a_forced_abort_continues_above_every_token_of_the_target(tree, root, lead: int, is_restored: bool) -> None:
    assert step(tree, Command.MOVE_FREEZE, move_id=MOVE, number=1, lead=lead) == 0
    if is_restored:
        _, tree.raw.jumps = tree.raw.jumps.after_loss(tree.raw.zxid, 0)
    else:
        assert step(tree, Command.MOVE_RELEASE) == 0
    tree.now_ms = 1_800_000_000_000
    assert step(tree, Command.MOVE_THAW) == 0
    assert tree.raw.zxid >= tree.now_ms * 1000 + lead


@pytest.mark.parametrize(("level", "last"), [(Level.SAFETY, None), (Level.TENANT_MOVES, Command.MOVE_RELEASE)])
def test_an_abort_before_the_release_or_below_level_4_does_not_jump(tree, root, level: int, last: int | None) -> None:
    tree.raw.level = level
    freeze(tree)
    assert last is None or step(tree, last) == 0
    before = tree.raw.zxid
    assert (step(tree, Command.MOVE_THAW), tree.raw.zxid) == (0, before + 1)


@pytest.mark.parametrize(
    ("path", "flags"), [(b"/t", 0), (QUOTA, 0), (b"/zookeeper/lock_delay", EPHEMERAL)], ids=["top", "quota", "parent"]
)
def test_nothing_at_the_target_is_overwritten(tree, root, target, path: bytes, flags: int) -> None:
    user(target, "ann").create(path, flags=flags)
    freeze(tree)
    assert (receive(tree, target), commands.occupied_path(target.raw, b"t")) == (ErrorCode.NODE_EXISTS, path)


def item(path: bytes, zxid: int = 1, owner: int = 0, data: bytes = encode_buffer(b"")) -> bytes:
    return Item(path, data + new_stat(zxid, 0, owner, 0), None, None, None).encode()


BAD_PIECES = {
    "outside": (item(b"/other"), BAD),
    "no parent": (item(b"/t/a"), BAD),
    "twice": (item(b"/t") * 2, BAD),
    "too many": (item(b"/t") + item(b"/t/a") + item(b"/t/b"), BAD),
    "future": (item(b"/t", 1 << 50), BAD),
    "ephemeral": (item(b"/t", owner=5), ErrorCode.MARSHALLING_ERROR),
    "length": (item(b"/t", data=b"\0\0\0\1"), ErrorCode.MARSHALLING_ERROR),
    "ephemeral parent": (item(DELAY), ErrorCode.NO_CHILDREN_FOR_EPHEMERALS),
    "no room": (item(b"/t", data=encode_buffer(bytes(9000))), ErrorCode.QUOTA_EXCEEDED),
}


@pytest.mark.parametrize("case", BAD_PIECES)
def test_a_bad_piece_changes_nothing(target: TreeHarness, case: str) -> None:
    set_limit(target, 5000)
    assert step(target, Command.MOVE_RECEIVE, generation=2, number=2) == 0
    user(target, "ann").create(b"/zookeeper/lock_delay", flags=EPHEMERAL)
    before = dict(target.raw.nodes)
    assert step(target, Command.MOVE_LOAD, payload=BAD_PIECES[case][0]) == BAD_PIECES[case][1]
    assert target.raw.nodes == before


@given(st.sampled_from(sorted(commands.INTERNAL_OPS)), st.binary(max_size=80))
def test_any_record_is_applied_without_an_exception(op: int, data: bytes) -> None:
    target = TreeHarness()
    set_limit(target, None)
    step(target, Command.MOVE_RECEIVE, generation=2, number=2)
    target.command(op, data)
    step(target, op, payload=data)
    assert step(target, op, name=b"zookeeper") in (BAD, 0)
    assert target.raw.keyspace_bytes == keyspace.measure(target.raw)


def test_a_survey_outlasts_writes(tree: TreeHarness, root: Client) -> None:
    manifest = Manifest(tree.raw, b"t")
    for _ in manifest.survey():
        if b"/t" in manifest.paths:
            root.delete(b"/t/ttl")
    assert b"/t/queue" in manifest.paths
    assert b"/t/ttl" not in manifest.paths


def test_no_move_below_level_3_or_beside_a_foreign_notice(tree: TreeHarness, client: Client) -> None:
    tree.apply(new_term(1, 1, SECRET, tree.raw.options, Level.ONE_ENGINE))
    assert "feature level 2" in why_no_moves(tree.raw)
    assert step(tree, Command.MOVE_RECEIVE, generation=2) == tree.apply(end_sessions(1, [client.id])[0])[0] == STALE
    set_limit(tree, None)
    client.create(NOTICES)
    assert "/zookeeper/moves" in why_no_moves(tree.raw)


def test_a_move_and_a_live_export_exclude_each_other(tree: TreeHarness, root: Client) -> None:
    export = begin(1, MigrationPhase.FROZEN, tree.raw.term)
    freeze(tree)
    assert tree.apply(export)[0] == BAD
    step(tree, Command.MOVE_THAW)
    assert tree.apply(export)[0] == 0
    assert "live migration" in why_no_moves(tree.raw)
    assert tree.raw.moves.of(b"t").phase is Phase.SETTLED
