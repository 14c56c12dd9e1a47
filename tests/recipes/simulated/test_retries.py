"""Every retry has a pause, and an error that no retry cures is raised with its cause."""

from itertools import pairwise

import pytest
from kazoo.exceptions import (
    AuthFailedError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NoChildrenForEphemeralsError,
    NoNodeError,
    NotReadOnlyCallError,
    OperationTimeoutError,
)
from kazoo.security import make_acl

from tests.recipes.simulated.conftest import LOCK
from tests.recipes.simulated.pace import Pace
from znoded.jute.ops import Op
from znoded.recipes import AcquireTimeout, CachedConfig, ConfigUnavailable, FencedElection, FencedLock, Standing
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher
from znoded.recipes.retry import Retry

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def sent_s(sim, app):
    """By op, when `app` sent each request. The test fails if they come too fast."""
    times_s, pace = {op: [] for op in Op}, Pace(app)

    def on_request(socket, op):
        pace.note_request(socket, op)
        times_s[op].append(sim.now_s)

    app.on_request = on_request
    return times_s


def gaps_s(times_s):
    return [after - before for before, after in pairwise(times_s)]


def drop_connection_at(app, *ops):
    """Act as a server for which these requests are too large, until the returned set is cleared."""
    note, dropped = app.on_request, set(ops)
    app.on_request = lambda socket, op: note(socket, op) or (op in dropped and socket.reset())
    return dropped


def reap(sim, other, path):
    """Delete `path` whenever it is empty."""
    nodes = sim.server.tree.nodes
    sim.server.on_commit = lambda: path.encode() in nodes and not sim.children(path) and other.delete_async(path)


def test_the_interval_doubles_counts_the_try_and_starts_over(sim):
    retry = Retry(1, 4)
    for took_s, pause_s, failures in ((0, 1, 1), (0.5, 1.5, 2), (0, 4, 3), (3.5, 0.5, 4), (4.5, 0, 1), (3, 0, 2)):
        sim.sleep(took_s)
        assert (retry.pause_s(), retry.failures) == (pytest.approx(pause_s, abs=0.01), failures)
        sim.sleep(pause_s)
    retry.reset()
    assert (retry.failures, retry.pause_s()) == (0, pytest.approx(1))


def test_timers_end_on_time_in_any_order(sim, client):
    dispatcher, began_s, ended_s = per_client(client, Dispatcher), sim.now_s, []
    for delay_s in (2.5, 0.3, 0.3, 0):
        dispatcher.after(delay_s).then(lambda timer: ended_s.append(timer.result() or sim.now_s - began_s))
    sim.sleep(3)
    assert ended_s == pytest.approx([0, 0.3, 0.3, 2.5], abs=0.01)


def test_a_handover_has_no_pause_and_no_further_request(sim, app, client, other):
    holders = [sim.start(FencedLock(other, LOCK).acquire) for _ in range(12)]
    waiter = sim.start(FencedLock(client, LOCK).acquire)
    for each in reversed(sim.children(LOCK)[3:-3]):
        app.requests.clear()
        other.delete(each)
        sim.sleep(0.007)
        assert app.requests in ([], [Op.GET_CHILDREN, Op.GET_DATA])
    app.requests.clear()
    with sim.takes(0, 0.012):
        holders[0].result().release()
        waiter.result()
    assert app.requests[:3] == [Op.GET_CHILDREN, Op.SYNC, Op.EXISTS]


@pytest.mark.parametrize("chroot", ["/company/billing", "/a/b/c/d"])
@pytest.mark.parametrize("path", ["/", "/nightly", "/jobs/nightly"])
def test_a_chroot_without_a_parent_is_named(sim, other, sent_s, chroot, path):
    lock = FencedLock(f"a{chroot}", path)
    with sim.takes(4.5, 0.1), pytest.raises(NoNodeError, match=f"chroot {chroot} "):
        lock.acquire()
    other.ensure_path(chroot.rpartition("/")[0])
    with sim.takes(0, 0.1), lock:
        assert len(sim.children((chroot + path).rstrip("/"))) == 3


def test_an_acquire_with_a_timeout_waits_for_its_chroot(sim, other, sent_s):
    lock = FencedLock("a/company/billing", "/x")
    with sim.takes(30, 0.1), pytest.raises(AcquireTimeout, match="chroot /company/billing "):
        lock.acquire(30)
    assert ["chroot /company/billing " in each for each in sim.logged("WARNING")] == [True]
    waiter = sim.start(lock.acquire, 30)
    sim.sleep(20)
    other.create("/company/billing/x/ahead__lock__", ephemeral=True, sequence=True, makepath=True)
    assert "chroot" not in str(pytest.raises(AcquireTimeout, waiter.result).value)


def test_an_acquire_without_a_timeout_gets_a_chroot_that_is_created_soon(sim, other, sent_s):
    waiter = sim.start(FencedLock("a/company/billing", "/x").acquire)
    sim.sleep(4)
    other.create("/company")
    assert waiter.result().standing is Standing.SAFE


def test_a_chroot_that_may_not_be_created_is_named(other, sent_s):
    other.set_acls(LOCK, [make_acl("world", "anyone", read=True)])
    pytest.raises(NoAuthError, FencedLock(f"a{LOCK}/new", "/x").acquire).match(f"chroot {LOCK}/new ")
    assert "chroot" not in str(pytest.raises(NoAuthError, FencedLock(f"a{LOCK}", "/x").acquire).value)


def test_a_waiter_whose_chroot_is_deleted_names_it(sim, other, sent_s):
    FencedLock(other, f"{LOCK}/x").acquire()
    waiter = sim.start(FencedLock(f"a{LOCK}", "/x").acquire)
    with other.transaction() as transaction:
        for path in (*sim.children(f"{LOCK}/x"), f"{LOCK}/x", LOCK, "/locks"):
            transaction.delete(path)
    pytest.raises(NoNodeError, waiter.result).match(f"chroot {LOCK} ")


def test_a_cached_config_names_a_missing_chroot(sim, other, sent_s):
    for hosts, missing in (("a/no/such", "chroot /no/such "), ("a/locks", "'/app does"), ("a", "'/app does")):
        pytest.raises(ConfigUnavailable, CachedConfig(hosts, "/app", timeout_s=1).start).match(missing)


def test_an_unreadable_chroot_is_not_taken_for_a_missing_one(app, other):
    thread = app.spawn(CachedConfig("a/locks", "/app", timeout_s=1).start)
    app.run_to_reply(Op.EXISTS)
    app.refusals[Op.EXISTS] = NoAuthError
    app.mend()
    pytest.raises(ConfigUnavailable, thread.result).match("'/app does")


def test_creating_the_lock_needs_no_right_to_read_its_parent(app, client, other):
    app.refusals[Op.EXISTS] = NoAuthError
    app.spawn(FencedLock(client, "/locks/new").acquire)
    app.run_to_request(Op.GET_CHILDREN)
    assert app.requests == [Op.GET_ACL, Op.GET_ACL, Op.CREATE, Op.MULTI, Op.GET_CHILDREN]


def test_an_ephemeral_parent_is_raised(client, other, sent_s):
    other.create("/short", ephemeral=True)
    for path in ("/short", "/short/a", "/short/a/b"):
        pytest.raises(NoChildrenForEphemeralsError, FencedLock(client, path).acquire)


@pytest.mark.parametrize("is_cured", [False, True])
@pytest.mark.parametrize("reaped", [LOCK, "/locks"])
def test_a_path_that_is_deleted_again_and_again_is_logged_and_outlasted(sim, client, other, sent_s, reaped, is_cured):
    other.delete("/locks", recursive=True)
    reap(sim, other, reaped)
    thread = sim.start(FencedLock(client, LOCK).acquire, 30)
    sim.sleep(20)
    assert [LOCK in each and "deleted" in each for each in sim.logged("WARNING")] == [True]
    if is_cured:
        sim.server.on_commit = lambda: None
        assert thread.result().standing is Standing.SAFE
    else:
        pytest.raises(AcquireTimeout, thread.result)
        starts_s = [after for before, after in pairwise(sent_s[Op.GET_ACL]) if after - before > 1]
        assert gaps_s(starts_s)[-3:] == pytest.approx([2] * 3, abs=0.01)


def test_a_waiter_that_has_to_queue_anew_outlasts_the_deletions_too(sim, client, other, sent_s):
    other.create(f"{LOCK}/x__lock__", ephemeral=True, sequence=True)
    waiter = sim.start(FencedLock(client, LOCK).acquire)
    reap(sim, other, LOCK)
    with other.transaction() as transaction:
        for path in (*sim.children(LOCK), LOCK):
            transaction.delete(path)
    sim.sleep(20)
    sim.server.on_commit = lambda: None
    assert waiter.result().standing is Standing.SAFE


def test_a_contender_that_is_deleted_each_time_backs_off_and_warns_once(sim, client, other, sent_s):
    sim.server.on_commit = lambda: [other.delete_async(each) for each in sim.children(LOCK)]
    pytest.raises(AcquireTimeout, FencedLock(client, LOCK).acquire, 4)
    assert not sim.logged("WARNING")
    pytest.raises(AcquireTimeout, FencedLock(client, LOCK).acquire, 20)
    assert gaps_s(sent_s[Op.GET_CHILDREN])[-3:] == pytest.approx([2] * 3, abs=0.01)
    assert [LOCK in each and "deleted" in each for each in sim.logged("WARNING")] == [True]


@pytest.mark.parametrize("path", [LOCK, "/missing"])
def test_a_create_that_may_be_too_large_is_logged_and_outlasted(sim, app, client, other, sent_s, path):
    dropped = drop_connection_at(app, Op.MULTI)
    thread = sim.start(FencedLock(client, path, "x" * (900 - len(path))).acquire)
    sim.sleep(20)
    assert [path in each and "900 bytes, may be too large" in each for each in sim.logged("WARNING")] == [True]
    dropped.clear()
    assert thread.result().standing is Standing.SAFE


@pytest.mark.parametrize(("size", "ops"), [(200, [Op.MULTI]), (900, [Op.MULTI, Op.SYNC]), (900, [Op.GET_CHILDREN])])
def test_other_lost_connections_are_outlasted(sim, app, client, other, sent_s, size, ops):
    dropped = drop_connection_at(app, *ops)
    thread = sim.start(FencedLock(client, LOCK, "x" * (size - len(LOCK))).acquire)
    sim.sleep(20)
    assert min(gaps_s(sent_s[ops[-1]])[-3:]) > 1.9
    assert ["ConnectionLoss" in each for each in sim.logged("WARNING")] == [True]
    dropped.clear()
    assert thread.result().standing is Standing.SAFE


def test_creates_that_time_out_are_not_taken_for_too_large(app, client, other, sent_s):
    app.refusals[Op.MULTI] = OperationTimeoutError
    pytest.raises(AcquireTimeout, FencedLock(client, LOCK, "x" * 900).acquire, 20)


def test_a_waiter_that_loses_its_place_again_and_again_keeps_queueing(sim, app, client, other):
    with FencedLock(other, LOCK):
        waiter = sim.start(FencedLock(client, LOCK, "x" * 900).acquire)
        for _ in range(11):
            dropped = drop_connection_at(app, Op.MULTI)
            sim.server.expire(client.client_id[0])
            sim.sleep(0.5)
            dropped.clear()
            sim.sleep(5)
    assert waiter.result().standing is Standing.SAFE


def test_a_predecessor_that_keeps_changing_is_watched_less_often(sim, app, client, other, sent_s):
    first, ahead = (other.create(f"{LOCK}/x__lock__", ephemeral=True, sequence=True) for _ in range(2))
    app.latency_s = 0.0001
    waiter = sim.start(FencedLock(client, LOCK).acquire)
    for _ in range(500):
        other.set(ahead, b"")
    assert gaps_s(sent_s[Op.GET_DATA])[-2:] == pytest.approx([0.25] * 2, abs=0.01)
    other.delete(ahead)
    with sim.takes(0, 0.26):
        sim.until(lambda: first.encode() in app.last_request)
    sim.sleep(0.005)
    other.set(first, b"")
    other.delete(first)
    with sim.takes(0, 0.02):
        waiter.result()


def test_a_release_that_gets_no_answer_backs_off_and_never_gives_up(sim, app, client, sent_s):
    lease = FencedLock(client, LOCK).acquire()
    app.refusals[Op.MULTI] = ConnectionLoss
    with sim.takes(5):
        lease.release()
    sim.sleep(30)
    assert gaps_s(sent_s[Op.MULTI])[-3:] == pytest.approx([1] * 3, abs=0.01)
    app.refusals.clear()
    sim.sleep(1.05)
    assert sim.children(LOCK) == sim.logged("WARNING") == []


def test_a_lock_delay_that_gets_no_answer_does_not_hold_up_the_release(sim, app, client, sent_s):
    lease = FencedLock(client, LOCK).acquire()
    sim.settle()
    app.refusals[Op.GET_DATA] = ConnectionLoss
    app.requests.clear()
    lease.abandon()
    sim.sleep(15)
    assert (app.requests, len(sim.children(LOCK))) == ([Op.GET_DATA] * 4 * 11 + [Op.MULTI], 3)
    lease.release()
    assert sim.children(LOCK) == []


def test_a_leader_that_is_listed_but_cannot_be_read_is_raised(sim, app, client, other, sent_s):
    FencedLock(other, LOCK).acquire()
    app.refusals[Op.GET_DATA] = NoNodeError
    with sim.takes(4.3, 0.1), pytest.raises(NoNodeError, match=f"{LOCK} .*fenced-"):
        FencedElection(client, LOCK).leader()


def test_a_cached_config_whose_reads_break_the_connection_backs_off(sim, app, client, other, sent_s):
    dropped = drop_connection_at(app, Op.GET_DATA)
    config = CachedConfig(client, LOCK, jitter_s=0, timeout_s=30)
    starting = sim.start(config.start)
    sim.sleep(10)
    assert gaps_s(sent_s[Op.SYNC])[-3:] == pytest.approx([1] * 3, abs=0.15)
    dropped.clear()
    starting.result()
    drop_connection_at(app, Op.GET_DATA)
    sent_s[Op.SYNC].clear()
    other.set(LOCK, b"new")
    sim.sleep(0.5)
    assert len(sent_s[Op.SYNC]) > 2, "a success has reset the backoff"
    config.close()


def test_a_cached_config_backs_off_from_a_stream_of_rejected_values(sim, client, other, sent_s):
    with CachedConfig(client, LOCK, jitter_s=0, validate=lambda znodes: int(znodes.get("", 0))):
        for _ in range(80):
            other.set(LOCK, b"many")
            sim.settle()
    assert gaps_s(sent_s[Op.SYNC])[-1] == pytest.approx(1, abs=0.01)


def test_a_file_that_cannot_be_written_delays_no_value(sim, client, other, tmp_path):
    (tmp_path / "taken").touch()
    with CachedConfig(client, LOCK, jitter_s=0, cache_file=tmp_path / "taken/file") as config:
        for data in (b"%d" % number for number in range(8)):
            other.set(LOCK, data)
            sim.settle()
            assert config.value == {"": data}


def test_an_own_client_tries_its_hosts_without_a_pause_between_them(sim, app, other):
    began_s = sim.now_s
    with CachedConfig("a,b,c", LOCK):
        assert app.dials[0].at_s == pytest.approx(began_s, abs=0.002)
        app.cut()
        app.dials.clear()
        sim.sleep(3)
    assert sum(gap_s < 0.002 for gap_s in gaps_s([each.at_s for each in app.dials])) > len(app.dials) / 2


def test_a_long_timer_does_not_hide_that_the_client_was_stopped(sim, app, client):
    per_client(client, Dispatcher).after(30)
    app.cut()
    sim.settle()
    client.stop()
    client.start_async()
    sim.settle()
    waiter = sim.start(FencedLock(client, LOCK).acquire)
    client.stop()
    with sim.takes(0.5, 0.5):
        pytest.raises(ConnectionClosedError, waiter.result)


def test_a_leader_is_sought_without_a_pause_while_the_lead_passes_on(sim, app, client, other):
    nodes = [other.create(f"{LOCK}/x__lock__", b"%d" % number, ephemeral=True, sequence=True) for number in range(14)]
    thread = app.spawn(FencedElection(client, LOCK).leader)
    with sim.takes(0.1, 0.1):
        for node in nodes[:-1]:
            app.run_to_request(Op.GET_DATA)
            other.delete(node)
        app.mend()
        assert thread.result().identifier == "13"


@pytest.mark.parametrize(("error", "warnings"), [(NoAuthError, 1), (OperationTimeoutError, 0), (AuthFailedError, 0)])
def test_only_a_refused_confirmation_is_logged_and_only_once(sim, app, client, error, warnings):
    FencedLock(client, LOCK).acquire()
    app.refusals[Op.SYNC] = error
    sim.sleep(7)
    assert len(sim.logged("WARNING")) == warnings


def test_an_own_client_backs_off_from_a_server_that_drops_it_after_the_handshake(sim, app, other):
    with CachedConfig("a,b,c", LOCK):
        app.on_reply = lambda socket, op: op is None and sim.world.at(0.002, "drop", socket.reset)
        app.disconnect()
        sim.sleep(10)
        assert gaps_s([each.at_s for each in app.dials])[-6:] == pytest.approx([1] * 6, abs=0.1)
        app.on_reply = lambda _socket, _op: None
        sim.sleep(3)
        app.cut("ab")
        app.disconnect()
        app.cut("ab")
        sim.sleep(0.2)
        assert [each.host for each in app.sockets if not each.is_closed] == ["c"]


def test_a_former_holder_survives_asking_a_read_only_server_whether_it_is_writable(sim, app):
    client = app.connect(read_only=True)
    FencedLock(client, LOCK).acquire().release()
    sim.server.set_read_only(True)
    sim.sleep(15)
    assert (client.connected, ("a", "isro") in app.greetings, app.dials[-1].timeout_s) == (True, True, 12)


def test_locks_outlast_a_read_only_phase_and_say_why_they_are_in_jeopardy(sim, app, sent_s):
    client = app.connect(read_only=True)
    lease = FencedLock(client, LOCK).acquire()
    waiter = sim.start(FencedLock(client, LOCK).acquire)
    for _ in range(2):
        sim.server.set_read_only(True)
        sim.sleep(7)
        pytest.raises(NotReadOnlyCallError, FencedLock(client, LOCK).acquire)
        assert lease.standing is Standing.JEOPARDY
        assert [each.index("NotReadOnly") < each.index(LOCK) for each in sim.logged("WARNING")] == [True]
        sim.server.set_read_only(False)
        assert lease.wait_until_safe(1)
    lease.release()
    assert waiter.result().standing is Standing.SAFE
