"""A lock whose holder's session expired is kept for a while (docs/develop/fencing.md)."""

from __future__ import annotations

import pytest

from tests.support.effort import no_more_work_than
from tests.tree.tables import Checkpoint, state
from tests.tree.world import (
    CHILDREN,
    CREATED,
    DELETED,
    EPHEMERAL,
    EPHEMERAL_SEQUENTIAL,
    Client,
    TreeHarness,
    check,
    delete,
    set_data,
    world,
)
from znoded.common.feature_level import Level
from znoded.common.lock_queue import DELAYED, MAX_DELAY_MS, LockQueue, parse
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Perm
from znoded.tree.lock_delay import Delays, delay_ms

DELAY_MS = 5000


@pytest.fixture
def lock(tree: TreeHarness, client: Client) -> bytes:
    """The parent of a lock with a delay."""
    client.create(b"/lock")
    client.create(b"/zookeeper/lock_delay")
    client.create(b"/zookeeper/lock_delay/lock", b"%d" % DELAY_MS)
    return b"/lock"


def contend(session: Client, lock: bytes, name: bytes = b"x__lock__") -> bytes:
    path = session.create(lock + b"/" + name, flags=EPHEMERAL_SEQUENTIAL)
    assert isinstance(path, bytes)
    return path


def kept(path: bytes) -> bytes:
    """The path of what is kept of a holder."""
    lock, _, name = path.rpartition(b"/")
    return lock + b"/kept-" + name


def over(tree: TreeHarness, after_ms: int, limit: int = 100) -> list[tuple[bytes, int, int]]:
    """What is to be deleted so long after the first look."""
    delays = Delays()
    delays.expired(tree.raw, 0, limit)
    return delays.expired(tree.raw, after_ms, limit)


def due(tree: TreeHarness, after_ms: int, limit: int = 100) -> list[bytes]:
    return [path for path, _, _ in over(tree, after_ms, limit)]


@pytest.mark.parametrize(("kind", "marker"), [(b"__WRIT__", b"__lock__"), (b"__READ__", b"__rlock__")])
@pytest.mark.parametrize("level", [Level.LINEAGE, Level.NUMBERED_CONTENDERS])
def test_from_level_7_a_holder_that_the_server_named_leaves_a_placeholder_for_curators_mutex_too(
    tree: TreeHarness, lock: bytes, level, kind, marker
) -> None:
    tree.raw.level, holder = level, tree.session(1)
    start = b"0000000000-" + b"a" * 32 + b"-" + b"b" * 8 + kind
    path = contend(holder, lock, start + b"0000000000" + marker)
    tree.expire(holder)
    expected = [kept(path), lock + b"/kept-" + start + b"lock__lock-0000000000"][
        : 1 + (level == Level.NUMBERED_CONTENDERS)
    ]
    assert (tree.children(lock), tree.stat(lock).num_children) == (expected, len(expected))
    assert [state for _, state in LockQueue(sorted(map(parse, expected))).states()] == [DELAYED]
    assert due(tree, DELAY_MS + 1) == expected


def test_a_fresh_server_shows_nothing_of_it(tree: TreeHarness) -> None:
    assert tree.children(b"/zookeeper") == [b"/zookeeper/config", b"/zookeeper/quota"]


def test_the_delay_is_what_the_znode_says(tree: TreeHarness, client: Client, lock: bytes) -> None:
    assert delay_ms(tree.raw, lock) == DELAY_MS
    assert delay_ms(tree.raw, b"/other") == 0
    assert delay_ms(tree.raw, b"/") == 0
    for text in (b"0", b"", None, b"-5", b"5 s", b"0" * 1_000_000 + b"x", b"9" * 1_000_000 + b"x"):
        client.set(b"/zookeeper/lock_delay/lock", text)
        assert delay_ms(tree.raw, lock) == 0
    for text, expected in ((b"007", 7), (b"60001", MAX_DELAY_MS), (b"9" * 5_000, MAX_DELAY_MS), (b"0" * 5_000, 0)):
        client.set(b"/zookeeper/lock_delay/lock", text)
        assert delay_ms(tree.raw, lock) == expected


def test_a_holder_that_expires_is_kept_until_the_delay_is_over(tree: TreeHarness, lock: bytes) -> None:
    holder, waiter = tree.session(1), tree.session(2)
    held, waiting = contend(holder, lock), contend(waiter, lock)
    before = tree.stat(held)
    tree.events()
    assert tree.expire(holder) == 0
    ended_ms = tree.now_ms
    assert tree.events() == [(DELETED, held), (CHILDREN, lock), (CREATED, kept(held)), (CHILDREN, lock)]
    after = tree.stat(kept(held))
    assert (after.czxid, after.ephemeral_owner) == (before.czxid, 1)
    assert (after.version, after.mtime, after.mzxid) == (1, ended_ms, tree.raw.zxid)
    assert tree.children(lock) == sorted((kept(held), waiting))
    parent = tree.stat(lock)
    assert (parent.num_children, parent.pzxid) == (2, tree.raw.zxid)
    assert due(tree, DELAY_MS - 1) == []
    [(path, mzxid, pzxid)] = over(tree, DELAY_MS)
    assert tree.sweep(path, mzxid, pzxid) == 0
    assert tree.events() == [(DELETED, kept(held)), (CHILDREN, lock)]
    assert tree.children(lock) == [waiting]
    assert due(tree, 10 * DELAY_MS) == []


def test_a_clean_end_frees_it_at_once(tree: TreeHarness, lock: bytes) -> None:
    holder = tree.session(1)
    contend(holder, lock)
    assert holder.close() == 0
    assert tree.children(lock) == []
    releasing = tree.session(2)
    releasing.delete(contend(releasing, lock))
    tree.expire(releasing)
    assert tree.children(lock) == []


def test_a_waiter_that_expires_is_not_kept(tree: TreeHarness, lock: bytes) -> None:
    holder, waiter = tree.session(1), tree.session(2)
    held = contend(holder, lock)
    contend(waiter, lock)
    tree.expire(waiter)
    assert tree.children(lock) == [held]


def test_without_a_delay_on_its_parent_nothing_is_kept(tree: TreeHarness, client: Client, lock: bytes) -> None:
    client.create(b"/free")
    holder = tree.session(1)
    contend(holder, b"/free")
    holder.create(b"/lock/plain", flags=EPHEMERAL)
    tree.expire(holder)
    assert tree.children(b"/free") == tree.children(lock) == []


def test_without_any_delay_nothing_is_kept(tree: TreeHarness, client: Client) -> None:
    client.create(b"/lock")
    holder = tree.session(1)
    contend(holder, b"/lock")
    tree.expire(holder)
    assert tree.children(b"/lock") == []


def test_both_znodes_of_one_holder_are_kept(tree: TreeHarness, lock: bytes) -> None:
    holder, waiter = tree.session(1), tree.session(2)
    pair = [contend(holder, lock, name) for name in (b"me__lock__", b"me__lock__lock-")]
    contend(waiter, lock, b"_c_you-lock-")
    tree.expire(waiter)
    tree.expire(holder)
    assert tree.children(lock) == sorted(map(kept, pair))


@pytest.mark.parametrize("name", [b"__rlock__", b"__READ__"])
def test_readers_that_share_a_lock_are_all_kept_and_those_behind_a_writer_are_not(
    tree: TreeHarness, lock: bytes, name: bytes
) -> None:
    tree.raw.created[lock] = 2**31 - 2  # the numbers go on below 0
    sessions = [tree.session(number) for number in range(1, 5)]
    names = (b"a" + name, b"b" + name, b"c__lock__", b"d" + name)
    first, second, _, _ = (contend(session, lock, each) for session, each in zip(sessions, names, strict=True))
    for session in reversed(sessions):
        tree.expire(session)
    assert tree.children(lock) == sorted((kept(first), kept(second)))


def test_what_is_kept_may_be_deleted_and_is_put_back_if_that_was_part_of_a_failed_multi(
    tree: TreeHarness, client: Client, lock: bytes
) -> None:
    holder = tree.session(1)
    held = contend(holder, lock)
    tree.expire(holder)
    before = state(tree.raw)
    assert client.multi_errors(delete(kept(held)), check(b"/nowhere"))[1] == ErrorCode.NO_NODE
    assert state(tree.raw)["nodes"] == before["nodes"]
    assert due(tree, tree.now_ms + DELAY_MS) == [kept(held)]
    assert client.delete(kept(held)) == 0
    assert tree.raw.kept == {}


def test_a_guarded_write_of_the_expired_holder_fails(tree: TreeHarness, client: Client, lock: bytes) -> None:
    holder = tree.session(1)
    held = contend(holder, lock)
    assert isinstance(client.multi(check(held, 0), set_data(lock)), list)
    tree.expire(holder)
    assert client.multi_errors(check(held, 0), set_data(lock))[0] == ErrorCode.NO_NODE
    assert client.multi_errors(check(kept(held), 0), set_data(lock))[0] == ErrorCode.BAD_VERSION


def test_what_is_kept_has_no_children_and_keeps_its_acl(tree: TreeHarness, client: Client, lock: bytes) -> None:
    holder = tree.session(1)
    held = holder.create(b"/lock/x__lock__", flags=EPHEMERAL_SEQUENTIAL, acl=world(Perm.READ | Perm.CREATE))
    assert isinstance(held, bytes)
    tree.expire(holder)
    assert tree.acl(kept(held)) == world(Perm.READ | Perm.CREATE)
    assert client.create(kept(held) + b"/child") == ErrorCode.NO_CHILDREN_FOR_EPHEMERALS


def test_a_delay_that_is_taken_away_is_over(tree: TreeHarness, client: Client, lock: bytes) -> None:
    holders = [tree.session(number) for number in (1, 2, 3)]
    for number, holder in enumerate(holders):
        client.create(b"/lock-%d" % number)
        client.create(b"/zookeeper/lock_delay/lock-%d" % number, b"1000")
        contend(holder, b"/lock-%d" % number)
        tree.expire(holder)
    client.delete(b"/zookeeper/lock_delay/lock-1")
    assert due(tree, 100) == [b"/lock-1/kept-x__lock__0000000000"]
    assert len(due(tree, 1000, limit=2)) == 2


def test_a_sweep_is_refused_when_it_is_kept_no_more(tree: TreeHarness, client: Client, lock: bytes) -> None:
    holder = tree.session(1)
    held = contend(holder, lock)
    tree.expire(holder)
    [candidate] = over(tree, DELAY_MS)
    client.set(kept(held))
    assert tree.sweep(*candidate) == ErrorCode.BAD_VERSION
    client.delete(kept(held))
    assert tree.sweep(*candidate) == ErrorCode.NO_NODE


def test_it_survives_a_checkpoint(tree: TreeHarness, lock: bytes) -> None:
    holder, waiter = tree.session(1), tree.session(2)
    held = contend(holder, lock)
    contend(waiter, lock)
    tree.expire(holder)
    checkpoint = Checkpoint()
    checkpoint.write(tree.raw.take_changes())
    loaded = checkpoint.load()
    assert state(loaded) == state(tree.raw)
    assert loaded.kept == tree.raw.kept == {kept(held): holder.id}


def test_nothing_is_kept_where_its_other_name_is_taken(tree: TreeHarness, client: Client, lock: bytes) -> None:
    holder = tree.session(1)
    held = contend(holder, lock)
    client.create(kept(held), b"mine")
    tree.expire(holder)
    assert tree.children(lock) == [kept(held)]
    assert tree.data(kept(held)) == b"mine"
    assert tree.raw.kept == {}


def test_a_quota_counts_what_is_kept_once(tree: TreeHarness, client: Client, lock: bytes) -> None:
    holder = tree.session(1)
    holder.create(lock + b"/x__lock__", b"12345", flags=EPHEMERAL_SEQUENTIAL)
    for path in (b"", b"/lock"):
        client.create(b"/zookeeper/quota" + path)
    client.create(b"/zookeeper/quota/lock/zookeeper_limits", b"count=-1,bytes=-1")
    client.create(b"/zookeeper/quota/lock/zookeeper_stats", b"count=0,bytes=0")
    before = tree.data(b"/zookeeper/quota/lock/zookeeper_stats")
    tree.expire(holder)
    assert tree.data(b"/zookeeper/quota/lock/zookeeper_stats") == before
    tree.sweep(*over(tree, DELAY_MS)[0])
    assert tree.data(b"/zookeeper/quota/lock/zookeeper_stats") == b"count=1,bytes=0"


def test_a_delay_begins_with_the_first_look_at_each_that_is_kept(tree: TreeHarness, lock: bytes) -> None:
    delays, holders = Delays(), [tree.session(1), tree.session(2)]
    held = [contend(holder, lock, b"x__rlock__") for holder in holders]
    tree.expire(holders[0])
    assert delays.expired(tree.raw, 1_000, 10) == []
    tree.expire(holders[1])
    assert delays.expired(tree.raw, 3_000, 10) == []
    assert [path for path, _, _ in delays.expired(tree.raw, 1_000 + DELAY_MS, 10)] == [kept(held[0])]
    assert len(delays.expired(tree.raw, 3_000 + DELAY_MS, 10)) == 2


def test_another_one_of_the_same_name_has_its_own_delay(tree: TreeHarness, client: Client, lock: bytes) -> None:
    holder, delays = tree.session(1), Delays()
    held = contend(holder, lock)
    tree.expire(holder)
    assert delays.expired(tree.raw, 0, 10) == []
    client.set(kept(held))
    assert delays.expired(tree.raw, DELAY_MS, 10) == []
    assert len(delays.expired(tree.raw, 2 * DELAY_MS, 10)) == 1


@pytest.mark.parametrize("is_ahead", [False, True])
def test_a_session_with_thousands_of_contenders_ends_soon(tree: TreeHarness, lock: bytes, is_ahead: bool) -> None:
    """The whole cell waits for it."""
    holder, other = tree.session(1), tree.session(2)
    if is_ahead:
        contend(other, lock)
    for _ in range(3000):
        contend(holder, lock)
    with no_more_work_than(steps=100_000_000):
        tree.expire(holder)
    assert len(tree.raw.kept) == (0 if is_ahead else 3000)


@pytest.mark.parametrize("order", [1, -1])
def test_what_is_kept_does_not_depend_on_the_order_of_a_sessions_ephemerals(tree, client, lock, order):
    """On the circle of sequence numbers, each of these three is ahead of the next."""
    mine = [b"/lock/id-1000000000", b"/lock/id-3000000000"]
    for path in mine:
        client.create(path, flags=EPHEMERAL)
    client.create(b"/lock/id-3500000000")
    tree.raw.sessions[client.id].ephemerals = mine[::order]
    assert tree.expire(client) == 0
    assert not tree.raw.kept


@pytest.mark.parametrize("level", [Level.DELAY_IGNORES_PERSISTENT - 1, Level.DELAY_IGNORES_PERSISTENT])
def test_a_persistent_child_ahead_does_not_cancel_the_delay(tree: TreeHarness, lock: bytes, level: int) -> None:
    tree.raw.level, holder = level, tree.session(1)
    holder.create(lock + b"/0000000000")
    path = contend(holder, lock)
    tree.expire(holder)
    assert (kept(path) in tree.raw.nodes) == (level is Level.DELAY_IGNORES_PERSISTENT)


def test_an_expiry_among_many_nested_locks_calls_the_pulse(tree: TreeHarness, lock: bytes, monkeypatch) -> None:
    monkeypatch.setattr("znoded.tree.lock_delay.STEPS_PER_PULSE", 2)
    tree.raw.level, holder, pulses = Level.DELAY_IGNORES_PERSISTENT, tree.session(1), []
    for number in range(4):
        holder.create(lock + b"/%010d" % number)
    path = contend(holder, lock)
    tree.raw.pulse = lambda: pulses.append(None)
    tree.expire(holder)
    assert kept(path) in tree.raw.nodes
    assert len(pulses) >= 4
