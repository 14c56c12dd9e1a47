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
    World,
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


def move(source: World, target: World, move_id: int = MOVE) -> None:
    freeze(source, move_id)
    assert receive(source, target) == 0
    load(source, target)
    assert step(source, Command.MOVE_RELEASE) == 0
    assert step(target, Command.MOVE_ACTIVATE, zxid=source.tree.zxid) == 0
    purge(source)


def held(house: World) -> dict[bytes, tuple[object, ...]]:
    tree = house.tree
    return {
        path: (node, tree.acls.get(path), tree.created.get(path), tree.kinds.get(path))
        for path, node in tree.nodes.items()
        if tenant_of(path) == b"t" and path != POLICY
    }


def state(house: World) -> tuple[TenantState, int]:
    return house.tree.moves.whereabouts(b"t")


@pytest.fixture
def root(house: World) -> Client:
    """The superuser of a cell whose tenant has a little of everything."""
    root = onboard(house, max_znodes=100)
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
def target() -> World:
    target = World()
    set_limit(target, None)
    return target


@pytest.fixture
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy, "PIECE_ZNODES", 4)
    monkeypatch.setattr(copy, "PIECE_BYTES", 300)
    monkeypatch.setattr(copy, "SORTED_AT_ONCE", 2)


def test_a_tenant_arrives_whole_and_can_move_back(house: World, root: Client, target: World, small_pieces) -> None:
    before, policy = held(house), house.data(POLICY)
    assert (state(house), state(target)) == ((TenantState.ACTIVE, 0), (TenantState.ABSENT, 0))
    move(house, target)
    assert (held(target), held(house), target.data(POLICY)) == (before, {}, policy)
    assert (state(house), state(target)) == ((TenantState.MOVED, 2), (TenantState.ACTIVE, 2))
    assert usage(target.tree) == {b"t": (7, 3)}
    assert usage(house.tree) == house.tree.quotas == {}
    assert target.tree.quotas[b"/t"].nodes == 20
    assert json.loads(house.data(NOTICES + b"/t"))["phase"] == "away"

    assert user(target, "ann").create(b"/t/queue/item-", flags=SEQUENTIAL) == b"/t/queue/item-0000000002"
    assert target.stat(b"/t/queue").pzxid > house.tree.moves.of(b"t").left_zxid
    changed = held(target)
    move(target, house, MOVE + 1)
    assert held(house) == changed
    assert (state(house), state(target)) == ((TenantState.ACTIVE, 4), (TenantState.MOVED, 4))
    assert root.set(b"/t").mzxid > target.tree.moves.of(b"t").left_zxid


def test_every_phase_survives_a_checkpoint(house: World, root: Client, target: World) -> None:
    def check_both() -> None:
        for each in house, target:
            again = loaded(take_everything(each.tree))
            assert (again.moves.by_name, again.moves.hidden) == (each.tree.moves.by_name, each.tree.moves.hidden)
            assert (again.zxid, again.base, again.jumps) == (each.tree.zxid, each.tree.base, each.tree.jumps)
            assert digest_input(again)[1] == digest_input(each.tree)[1]
            assert again.moves.whereabouts(b"t") == state(each)

    assert b"moves" not in digest_input(house.tree)[1]
    house.tree.jumps = house.tree.jumps._replace(lead=1 << 50)
    for act in (
        lambda: freeze(house),
        lambda: receive(house, target),
        lambda: load(house, target),
        lambda: step(house, Command.MOVE_RELEASE),
        lambda: house.apply(end_sessions(1, [root.id])[0]),
        lambda: step(target, Command.MOVE_ACTIVATE),
        lambda: purge(house),
    ):
        act()
        check_both()
    assert target.tree.jumps == house.tree.jumps  # so a restore of the target stays above the tenant's zxids


def test_the_policy_is_in_force_at_a_target_whose_tenants_are_younger(house, root, target) -> None:
    target.tree.move_zxid(10_000)
    other = user(target, "super")
    other.create(b"/zookeeper/tenants")
    other.create(b"/zookeeper/tenants/u")
    other.set_acl(b"/zookeeper", only(b"ip", b"10.0.0.3"))
    move(house, target)
    assert loaded(take_everything(target.tree)).tenants.by_name[b"t"].policy.max_znodes == 100
    assert target.tree.zxid < 10_100
    assert target.acl(b"/zookeeper/lock_delay") == target.acl(b"/zookeeper")


def test_a_freeze_stops_every_write_until_the_abort(house: World, root: Client) -> None:
    freeze(house)
    before = held(house)
    for path in b"/t/queue/item-0000000000", POLICY, QUOTA + b"/zookeeper_limits", DELAY + b"/lock":
        assert [root.set(path), root.delete(path), root.set_acl(path, OPEN_ACL)] == [FROZEN] * 3
        assert root.create(path + b"/a") == root.create(path + b"/a", flags=EPHEMERAL) == FROZEN
        assert reads.read(house.tree, Op.GET_DATA, path, (SUPER,))[0] == 0
    assert root.create_container(b"/t/a") == root.create_ttl(b"/t/a", 5) == FROZEN
    assert root.multi_errors(create(b"/other/a"), check(b"/t"), set_data(b"/t")) == [0, 0, FROZEN]
    put = TxnOp(Kind.PUT, b"/t/a/b", b"", None, 0, -1, None, True)
    assert root.send(TXN, TxnRequest(0, (), (put,), ()).encode())[0] == 0
    assert root.delete(b"/t/missing") == ErrorCode.NO_NODE
    assert sweep_candidates(house.tree, house.tree.kinds, lambda *_: True) == []
    stat = house.stat(b"/t/container")
    assert house.sweep(b"/t/container", stat.mzxid, stat.pzxid) == FROZEN
    assert held(house) == before
    assert (root.set(b"/other").version, root.create(b"/tt"), state(house)) == (1, b"/tt", (TenantState.FROZEN, 1))

    assert step(house, Command.MOVE_THAW) == 0
    assert (root.set(b"/t").version, state(house)) == (1, (TenantState.ACTIVE, 3))


def test_ephemerals_that_go_during_the_freeze_change_nothing_of_the_copy(house, root, target) -> None:
    holder, waiter, leaver, stayer = (user(house, name) for name in "abcd")
    holder.create(b"/t/lock/a-", b"x", EPHEMERAL_SEQUENTIAL)
    waiting = waiter.create(b"/t/lock/b-", b"x", EPHEMERAL_SEQUENTIAL)
    leaver.create(b"/t/queue/e", b"x", EPHEMERAL)
    stayer.create(b"/t/e", b"x", EPHEMERAL)
    freeze(house)
    checksum = surveyed(house).checksum
    assert house.expire(holder) == waiter.delete(waiting) == leaver.close() == 0
    assert (holders(house.tree, b"t", house.tree.sessions), surveyed(house).checksum) == (([stayer.id], 1), checksum)
    [kept] = house.tree.kept
    assert house.sweep(kept, house.stat(kept).mzxid, house.stat(kept).pzxid) == 0
    assert surveyed(house).checksum == checksum

    receive(house, target)
    load(house, target)
    assert house.expire(stayer) == 0
    for path in b"/t", b"/t/lock", b"/t/queue":
        assert target.stat(path)._replace(pzxid=0) == house.stat(path)._replace(pzxid=0)
    assert target.data(QUOTA + b"/zookeeper_stats") == house.data(QUOTA + b"/zookeeper_stats") == b"count=7,bytes=3"


def test_nobody_sees_or_makes_a_tenant_that_left_or_is_arriving(house, root, target) -> None:
    def check_hidden(each: World) -> None:
        client = user(each, "super")
        for path in *roots_of(b"t"), b"/t/queue", b"/t/missing":
            assert reads.read(each.tree, Op.EXISTS, path, (SUPER,))[0] == ErrorCode.NO_AUTH
            assert client.create(path) == client.set(path) == client.delete(path) == ErrorCode.NO_AUTH

    freeze(house)
    receive(house, target)
    check_hidden(target)
    load(house, target)
    check_hidden(target)
    assert state(target) == (TenantState.INCOMING, 2)
    assert step(house, Command.MOVE_FORGET) == STALE
    step(house, Command.MOVE_RELEASE)
    check_hidden(house)
    purge(house)
    check_hidden(house)
    assert step(house, Command.MOVE_FORGET) == 0
    assert (root.create(b"/t"), state(house)) == (b"/t", (TenantState.ABSENT, 2))


def test_the_purge_is_in_batches_without_events_or_history_of_the_tenant(house, root, target, small_pieces) -> None:
    freeze(house)
    step(house, Command.MOVE_RELEASE)
    house.events()
    since = house.tree.zxid
    assert step(house, Command.MOVE_PURGE, payload=encode_strings([b"/other", b"/t", b"/t/queue", b"/t/missing"])) == 0
    assert {b"/other", b"/t/queue"} <= set(house.tree.nodes)
    assert purge(house) == 5
    assert [event for event in house.events() if tenant_of(event[1])] == []
    assert {change.path for change in house.tree.history.changes(since, house.tree.zxid, 99)} == {
        *roots_of(b"t"),
        NOTICES + b"/t",
    }
    assert house.tree.keyspace_bytes == keyspace.measure(house.tree)


@pytest.mark.parametrize("was_away", [False, True])
def test_a_discarded_copy_leaves_the_target_as_it_was(house, root, target, was_away: bool, small_pieces) -> None:
    if was_away:
        move(house, target, 1)
        move(target, house, 2)
    freeze(house)
    receive(house, target)
    load(house, target)
    target.events()
    purge(target)
    assert held(target) == {}
    assert state(target)[0] is (TenantState.MOVED if was_away else TenantState.ABSENT)
    assert [event for event in target.events() if tenant_of(event[1])] == []
    assert receive(house, target) == step(target, Command.MOVE_ACTIVATE) == STALE


def test_the_history_of_the_target_stays_right_across_the_jump(house, root, target) -> None:
    house.tree.move_zxid(1 << 40)
    client = user(target, "ann")
    client.create(b"/a", b"before")
    history, before = target.tree.history, target.tree.zxid
    target.events()
    move(house, target)
    arrived = target.tree.zxid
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


def test_a_time_to_live_starts_again_at_the_target(house, root, target) -> None:
    move(house, target)
    arrived = target.tree.zxid
    for aged, paths in (arrived - 1, [b"/t/container"]), (arrived, [b"/t/container", b"/t/ttl"]):
        found = sweep_candidates(target.tree, target.tree.kinds, lambda zxid, *_, aged=aged: zxid <= aged)
        assert sorted(path for path, _, _ in found) == paths


def test_a_session_that_is_ending_cannot_be_resumed(house: World, root: Client) -> None:
    assert house.apply(end_sessions(1, [root.id, 5])[0])[0] == 0
    assert house.tree.moves.ending == {root.id}
    assert house.apply(attach_session(1, root.id, root.attach << 1, 5000))[0] == ErrorCode.SESSION_MOVED
    assert (house.expire(root), house.tree.moves.ending) == (0, set())


def test_late_and_repeated_steps_change_nothing(house, root, target) -> None:
    freeze(house)
    assert (
        step(house, Command.MOVE_FREEZE, move_id=8, number=5)
        == step(house, Command.MOVE_RELEASE, move_id=8)
        == step(house, Command.MOVE_PURGE)
        == STALE
    )
    step(house, Command.MOVE_THAW)
    assert (
        step(house, Command.MOVE_RELEASE, generation=1)
        == step(house, Command.MOVE_FREEZE, generation=0, number=1)
        == STALE
    )
    assert step(house, Command.MOVE_FREEZE, name=b"other", generation=0, number=1) == STALE
    freeze(house, 8)
    receive(house, target)
    assert (
        receive(house, target)
        == step(target, Command.MOVE_ACTIVATE)
        == step(target, Command.MOVE_LOAD, number=1)
        == STALE
    )
    assert step(house, Command.MOVE_RELEASE) == 0
    assert step(house, Command.MOVE_THAW, generation=4) == STALE
    assert (step(house, Command.MOVE_THAW), state(house)) == (0, (TenantState.ACTIVE, 6))  # forced


@pytest.mark.parametrize("lead", [0, 1 << 55])
@pytest.mark.parametrize("is_restored", [False, True])
def test_a_forced_abort_continues_above_every_token_of_the_target(house, root, lead: int, is_restored: bool) -> None:
    assert step(house, Command.MOVE_FREEZE, move_id=MOVE, number=1, lead=lead) == 0
    if is_restored:
        _, house.tree.jumps = house.tree.jumps.after_loss(house.tree.zxid, 0)
    else:
        assert step(house, Command.MOVE_RELEASE) == 0
    house.now_ms = 1_800_000_000_000
    assert step(house, Command.MOVE_THAW) == 0
    assert house.tree.zxid >= house.now_ms * 1000 + lead


@pytest.mark.parametrize(("level", "last"), [(Level.SAFETY, None), (Level.TENANT_MOVES, Command.MOVE_RELEASE)])
def test_an_abort_before_the_release_or_below_level_4_does_not_jump(house, root, level: int, last: int | None) -> None:
    house.tree.level = level
    freeze(house)
    assert last is None or step(house, last) == 0
    before = house.tree.zxid
    assert (step(house, Command.MOVE_THAW), house.tree.zxid) == (0, before + 1)


@pytest.mark.parametrize(
    ("path", "flags"), [(b"/t", 0), (QUOTA, 0), (b"/zookeeper/lock_delay", EPHEMERAL)], ids=["top", "quota", "parent"]
)
def test_nothing_at_the_target_is_overwritten(house, root, target, path: bytes, flags: int) -> None:
    user(target, "ann").create(path, flags=flags)
    freeze(house)
    assert (receive(house, target), commands.occupied_path(target.tree, b"t")) == (ErrorCode.NODE_EXISTS, path)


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
def test_a_bad_piece_changes_nothing(target: World, case: str) -> None:
    set_limit(target, 5000)
    assert step(target, Command.MOVE_RECEIVE, generation=2, number=2) == 0
    user(target, "ann").create(b"/zookeeper/lock_delay", flags=EPHEMERAL)
    before = dict(target.tree.nodes)
    assert step(target, Command.MOVE_LOAD, payload=BAD_PIECES[case][0]) == BAD_PIECES[case][1]
    assert target.tree.nodes == before


@given(st.sampled_from(sorted(commands.INTERNAL_OPS)), st.binary(max_size=80))
def test_any_record_is_applied_without_an_exception(op: int, data: bytes) -> None:
    target = World()
    set_limit(target, None)
    step(target, Command.MOVE_RECEIVE, generation=2, number=2)
    target.command(op, data)
    step(target, op, payload=data)
    assert step(target, op, name=b"zookeeper") in (BAD, 0)
    assert target.tree.keyspace_bytes == keyspace.measure(target.tree)


def test_a_survey_outlasts_writes(house: World, root: Client) -> None:
    manifest = Manifest(house.tree, b"t")
    for _ in manifest.survey():
        if b"/t" in manifest.paths:
            root.delete(b"/t/ttl")
    assert b"/t/queue" in manifest.paths
    assert b"/t/ttl" not in manifest.paths


def test_no_move_below_level_3_or_beside_a_foreign_notice(house: World, client: Client) -> None:
    house.apply(new_term(1, 1, SECRET, house.tree.options, Level.ONE_ENGINE))
    assert "feature level 2" in why_no_moves(house.tree)
    assert step(house, Command.MOVE_RECEIVE, generation=2) == house.apply(end_sessions(1, [client.id])[0])[0] == STALE
    set_limit(house, None)
    client.create(NOTICES)
    assert "/zookeeper/moves" in why_no_moves(house.tree)


def test_a_move_and_a_live_export_exclude_each_other(house: World, root: Client) -> None:
    export = begin(1, MigrationPhase.FROZEN, house.tree.term)
    freeze(house)
    assert house.apply(export)[0] == BAD
    step(house, Command.MOVE_THAW)
    assert house.apply(export)[0] == 0
    assert "live migration" in why_no_moves(house.tree)
    assert house.tree.moves.of(b"t").phase is Phase.SETTLED
