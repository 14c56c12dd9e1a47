"""Rules that every follower keeps: refusals, verification, the cost of a change, and deadlines."""

from collections import Counter
from contextlib import ExitStack

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError, SessionClosedRequireSaslError
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.recipes.simulated.testbed import simulated
from znoded.jute.ops import Op
from znoded.library_core import config_file
from znoded.library_core.following import VERIFY_S
from znoded.library_core.service_listing import DOUBT_S
from znoded.recipes import CachedConfig, ConfigUnavailable, Discovery, FencedElection, FencedLock, Leader, Registration

PATH = "/services/billing"
DATA = b'{"id": ""}'
UNREADABLE = [make_acl("world", "anyone", write=True, create=True, delete=True, admin=True)]
LATEST_S = 1.25 * VERIFY_S + 2
caches = pytest.mark.parametrize("kind", [CachedConfig, Discovery])


@pytest.fixture
def enter(sim):
    with ExitStack() as stack:
        yield stack.enter_context


@pytest.fixture
def file(tmp_path):
    return tmp_path / "cache"


@pytest.fixture
def service(other):
    for name in "ab":
        other.create(f"{PATH}/{name}", DATA, makepath=True)


def ids(found):
    return "".join(each.id for each in found.instances)


def empty_the_server(sim):
    sim.app.cut()
    sim.app.server = type(sim.server)(sim.world)
    sim.settle()
    sim.app.mend()


# ---- refusals


def test_a_missing_login_fails_each_start_at_once(file):
    with simulated(auth={"require": ["sasl"], "sasl_users": {"owner": "example"}}) as sim:
        with sim.takes(0, 0.5):
            pytest.raises(SessionClosedRequireSaslError, Registration("a", PATH, "h", 1).start).match("login")
        with sim.takes(0, 0.5):
            pytest.raises(SessionClosedRequireSaslError, next, FencedElection("a", PATH).observe()).match("login")
        for kind in CachedConfig, Discovery:
            with sim.takes(0, 0.5):
                pytest.raises(ConfigUnavailable, kind("a", PATH).start).match("requires a login")
        config_file.save(file, PATH, {"a": DATA})
        with Discovery("a", PATH, cache_file=file) as found:
            sim.sleep(10)
            assert (ids(found), found.is_current, "requires a login" in str(found.error)) == ("a", False, True)
        sim.sleep(2)
        assert (sim.app.threads, sim.app.open_sockets) == ([], [])


@pytest.mark.tier("ci")
@caches
@pytest.mark.parametrize("hidden", [[PATH], [f"{PATH}/a", f"{PATH}/b"]], ids=["service", "instances"])
def test_an_acl_fails_a_start_at_once_and_replaces_no_value(sim, other, service, enter, file, kind, hidden):
    running = enter(kind("a", PATH, cache_file=file))
    value, saved = running.value, file.read_bytes()
    for path in hidden:
        other.set_acls(path, UNREADABLE)
    with sim.takes(0):
        pytest.raises(ConfigUnavailable, kind("a", PATH).start).match(f"ACL.* {PATH}")
        started = enter(kind("a", PATH, cache_file=file))
    sim.sleep(3 * VERIFY_S)
    for each in running, started:
        assert (each.value, each.is_current, "ACL" in str(each.error)) == (value, False, True)
    assert file.read_bytes() == saved
    for path in hidden:
        other.set_acls(path, OPEN_ACL_UNSAFE)
    sim.sleep(4)
    assert [(each.is_current, each.error) for each in (running, started)] == [(True, None)] * 2


def test_an_instance_that_has_left_is_dropped_although_the_rest_is_hidden(sim, other, service, enter):
    other.set_acls(f"{PATH}/b", UNREADABLE)
    found = enter(Discovery("a", PATH))
    assert (ids(found), found.error) == ("a", None)
    other.delete(f"{PATH}/a")
    sim.settle()
    assert ids(found) == ""
    sim.until(lambda: "ACL" in str(found.error), LATEST_S)


def test_what_validate_raises_is_no_refusal(sim, other, service):
    def validate(_znodes):
        raise ConnectionError("the database is down")

    with sim.takes(3):
        pytest.raises(ConfigUnavailable, CachedConfig("a", PATH, validate=validate, timeout_s=3).start).match("3 s")


@caches
def test_a_missing_chroot_fails_a_start_at_once_and_replaces_no_value(sim, enter, file, kind):
    with sim.takes(0):
        pytest.raises(ConfigUnavailable, kind("a/prod", PATH).start).match("chroot /prod ")
    config_file.save(file, f"/prod{PATH}", {"a": DATA})
    started = enter(kind("a/prod", PATH, cache_file=file))
    sim.sleep(3 * DOUBT_S)
    assert (len(started.value), started.is_current, "chroot /prod " in str(started.error)) == (1, False, True)
    assert config_file.load(file, f"/prod{PATH}") == {"a": DATA}


def test_an_observer_raises_below_a_missing_chroot_but_not_for_a_missing_election(other):
    pytest.raises(NoNodeError, next, FencedElection("a/prod", PATH).observe()).match("chroot /prod ")
    other.create("/prod")
    assert next(FencedElection("a/prod", PATH).observe()) is None


@pytest.mark.filterwarnings("ignore:No chroot path exists")
@pytest.mark.parametrize("default_acl", [None, OPEN_ACL_UNSAFE])
def test_a_registration_creates_only_the_last_level_of_its_chroot(app, enter, default_acl):
    deep, shallow = (app.connect(hosts, default_acl=default_acl) for hosts in ("a/no/such", "a/prod"))
    pytest.raises(NoNodeError, Registration(deep, PATH, "h", 1).start).match("chroot /no/such ")
    assert enter(Registration(shallow, PATH, "h", 1)).is_registered


# ---- a missing service


@pytest.mark.parametrize("path", [PATH, "/billing"])
def test_an_emptied_server_keeps_the_list_for_a_while(sim, app, other, enter, file, path):
    other.create(f"{path}/a", DATA, makepath=True)
    running = enter(Discovery("a", path, cache_file=file))
    empty_the_server(sim)
    app.connect().create("/services/another", makepath=True)
    started = enter(Discovery("a", path, cache_file=file))
    sim.sleep(DOUBT_S - 5)
    for each in running, started:
        assert (ids(each), each.is_current, "emptied" in str(each.error)) == ("a", False, True)
    assert config_file.load(file, path) == {"a": DATA}
    sim.sleep(12)
    assert [(ids(each), each.is_current, each.error) for each in (running, started)] == [("", True, None)] * 2


def test_an_instance_that_registers_again_ends_the_doubt(sim, other, enter):
    registration, seen = enter(Registration("a", PATH, "h", 1)), []
    found = enter(Discovery("a", PATH, on_change=seen.append))
    empty_the_server(sim)
    sim.sleep(5)
    assert (seen, found.is_current, registration.is_registered) == ([(registration.instance,)], True, True)


@pytest.mark.parametrize("when", ["connected", "disconnected", "stopped"])
def test_a_service_that_has_gone_is_empty_at_once(sim, app, other, enter, file, when):
    found = enter(Discovery("a", PATH, cache_file=file))
    other.create(f"{PATH}/a", DATA, makepath=True)
    sim.until(lambda: found.instances)
    if when == "stopped":
        found.close()
    elif when == "disconnected":
        app.cut()
    with other.transaction() as transaction:
        for path in [f"{PATH}/a", PATH] + ["/services"] * (when == "connected"):
            transaction.delete(path)
    app.mend()
    found.start()
    sim.sleep(2)
    assert (ids(found), found.is_current, config_file.load(file, PATH)) == ("", True, {})


# ---- verification


@caches
@pytest.mark.parametrize("hidden", [PATH, f"{PATH}/a"], ids=["child", "value"])
def test_a_change_that_an_acl_hid_arrives_and_so_does_the_next(sim, other, service, enter, kind, hidden):
    def change(number):
        before = cache.value
        if hidden == PATH:
            other.create(f"{PATH}/{number}", DATA)
        else:
            other.set(hidden, b'{"id": "", "port": %d}' % number)
        return lambda: cache.value != before and cache.is_current

    cache = enter(kind("a", PATH))
    other.set_acls(hidden, UNREADABLE)
    has_arrived = change(1)
    other.set_acls(hidden, OPEN_ACL_UNSAFE)
    sim.sleep(2)
    assert not has_arrived()
    sim.until(has_arrived, LATEST_S)
    sim.until(change(2), 2)


def test_a_waiter_gets_the_lock_after_a_release_that_an_acl_hid(sim, other):
    lease = FencedLock(other, "/lock").acquire()
    waiter = sim.start(FencedLock("a", "/lock").acquire)
    sim.sleep(1)
    for path in "/lock", *sim.children("/lock"):
        other.set_acls(path, UNREADABLE)
    lease.release()
    for path in "/lock", *sim.children("/lock"):
        other.set_acls(path, OPEN_ACL_UNSAFE)
    sim.sleep(2)
    assert not waiter.is_done
    sim.until(lambda: waiter.is_done, LATEST_S)
    waiter.result().release()


def test_a_waiter_gets_the_lock_of_an_emptied_server(sim, other):
    other.create("/lock/lock-", ephemeral=True, sequence=True, makepath=True)
    waiter = sim.start(FencedLock("a", "/lock").acquire)
    sim.sleep(1)
    empty_the_server(sim)
    sim.until(lambda: waiter.is_done, 10)
    waiter.result().release()


def test_a_registration_returns_after_a_deletion_that_an_acl_hid(sim, other, enter):
    registration, node = enter(Registration("a", PATH, "h", 1)), f"{PATH}/h:1"
    other.set_acls(node, UNREADABLE)
    other.delete(node)
    sim.until(lambda: sim.children(PATH) and registration.is_registered, LATEST_S)
    assert other.exists(node)


def test_an_observer_sees_a_leader_that_an_acl_hid_and_raises_if_the_acl_stays(sim, other):
    other.ensure_path(PATH)
    seen = []
    observer = sim.start(seen.extend, FencedElection("a", PATH).observe())
    other.set_acls(PATH, UNREADABLE)
    node = other.create(f"{PATH}/{'0' * 32}__lock__", b"first", ephemeral=True, sequence=True)
    other.set_acls(PATH, OPEN_ACL_UNSAFE)
    sim.sleep(LATEST_S)
    assert seen == [None, Leader("first", other.exists(node).czxid)]
    other.set_acls(PATH, UNREADABLE)
    sim.sleep(LATEST_S)
    pytest.raises(NoAuthError, observer.result).match(PATH)


def test_a_verification_is_cheap_and_unseen(sim, app, client, other, enter):
    with other.transaction() as transaction:
        for path in ("/billing", *(f"/billing/{number}" for number in range(100))):
            transaction.create(path, DATA)
    registration, seen, states = enter(Registration(client, PATH, "h", 1)), [], set()
    config, found = (enter(kind(client, "/billing", on_change=seen.append)) for kind in (CachedConfig, Discovery))
    sim.sleep(2)
    app.requests.clear()
    app.on_request = lambda *_: states.add((config.is_current, found.is_current, registration.is_registered))
    sim.sleep(LATEST_S)
    assert (states, len(seen)) == ({(True, True, True)}, 2)
    assert Counter(app.requests) - Counter({Op.PING: 1000}) == Counter(
        {Op.SYNC: 1, Op.EXISTS: 2, Op.MULTI_READ: 2, Op.GET_CHILDREN: 1}
    )


# ---- the cost of a change


def test_a_change_of_a_large_service_reads_what_changed_and_a_burst_shares_its_listings(sim, app, other, enter):
    with other.transaction() as transaction:
        transaction.create("/billing")
        transaction.create("/billing/hidden", acl=UNREADABLE)
        for number in range(1000):
            transaction.create(f"/billing/{number}", DATA)
    found = enter(Discovery("a", "/billing"))
    app.requests.clear()
    other.set("/billing/0", b'{"id": "", "port": 1}')
    sim.sleep(1)
    assert (found.instances[0].port, [op for op in app.requests if op != Op.PING]) == (1, [Op.GET_DATA])
    app.requests.clear()
    for number in range(30):
        other.create(f"/billing/new-{number}", DATA)
    sim.sleep(1)
    assert (len(found.instances), app.requests.count(Op.GET_DATA)) == (1030, 30)
    assert app.requests.count(Op.GET_CHILDREN) <= 3


# ---- deadlines


@caches
@pytest.mark.parametrize("op", [Op.SYNC, Op.GET_CHILDREN, Op.GET_DATA])
def test_a_start_keeps_its_deadline_with_a_silent_server_and_leaves_nothing(sim, app, service, kind, op):
    sessions = set(sim.server.tree.sessions)
    with sim.takes(2, 0.3):
        starting = app.spawn(kind("a", PATH, timeout_s=2).start)
        app.run_to_reply(op)
        pytest.raises(ConfigUnavailable, starting.result)
    app.mend()
    sim.sleep(1)
    assert (app.threads, app.open_sockets, set(sim.server.tree.sessions)) == ([], [], sessions)


@pytest.mark.parametrize("op", [Op.EXISTS, Op.GET_ACL, Op.CREATE])
def test_a_registration_keeps_its_deadlines_with_a_silent_server_and_leaves_nothing(sim, app, other, op):
    other.ensure_path(PATH)
    sessions, registration = set(sim.server.tree.sessions), Registration("a", PATH, "h", 1, timeout_s=1)
    with sim.takes(1):
        starting = app.spawn(registration.start)
        app.run_to_reply(op)
        assert not starting.result().is_registered
    began_s = sim.now_s
    registration.close()
    assert sim.now_s - began_s <= 5.01
    app.mend()
    sim.sleep(2)
    assert (sim.children(PATH), app.threads, set(sim.server.tree.sessions)) == ([], [], sessions)


def test_a_close_ends_the_wait_of_a_start(sim, app):
    app.cut()
    found = Discovery("a", PATH)
    starting = sim.start(found.start)
    with sim.takes(0, 0.3):
        found.close()
        pytest.raises(ConfigUnavailable, starting.result)
