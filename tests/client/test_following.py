"""Rules that every follower keeps: refusals, verification, the cost of a change, and deadlines."""

from collections import Counter

import pytest

from tests.api.harness import ApiHarness
from tests.client.loops import CANCELLED
from tests.client.testbed import SILENCE, late, refusal, worlds
from tests.jute import factory
from tests.server.harness import close
from znoded.client import ApiError, ConfigUnavailable, HandshakeRefused
from znoded.jute.ops import Op, Perm
from znoded.jute.records import Acl, SetAclRequest
from znoded.library_core import config_file
from znoded.library_core.following import VERIFY_S
from znoded.library_core.service_listing import DOUBT_S

PATH = "/services/billing"
DATA = '{"id": ""}'
LATEST_S = 1.25 * VERIFY_S + 2
UNREADABLE = Perm.ALL & ~Perm.READ
HIDDEN = [{"perms": ["write", "admin"], "scheme": "world", "id": "anyone"}]
caches = pytest.mark.parametrize("kind", ["cached_config", "discover"])
pytestmark = [pytest.mark.tier("ci"), worlds("asyncio", "twisted")]


@pytest.fixture
def file(tmp_path):
    return tmp_path / "cache"


@pytest.fixture
def service(world):
    put(world, f"{PATH}/a", f"{PATH}/b")


def put(world, *keys, text=DATA, hidden=()):
    """Write the keys in as few transactions as possible. Those in `hidden` are created unreadable."""
    ops = [{"op": "put", "key": key, "text": text, "parents": True} for key in keys]
    ops += [{"op": "put", "key": key, "text": text, "acl": HIDDEN} for key in hidden]
    for first in range(0, len(ops), 100):
        world.server.done("txn", {"then": ops[first : first + 100]})


def set_acl(world, key, perms):
    body = SetAclRequest(key.encode(), (Acl(perms, b"world", b"anyone"),), -1).encode()
    world.server.client().send(factory.request(1, Op.SET_ACL, body), close(2))
    world.server.settle()


def start(world, kind="discover", path=PATH, **options):
    return world.result(getattr(world.client, kind)(path, **options).start(), 1)


def ids(found):
    return "".join(each.id for each in found.instances)


def cost(world, time_s):
    """Return the requests of the next `time_s` by their paths, and how many of them read a page with values."""
    world.log.clear()
    world.run(time_s)
    with_values = sum(each.fields.get("keys_only") is False for each in world.log)
    return Counter(each.path for each in world.log if each.path != "multiplex"), with_values


# ---- refusals


@caches
def test_a_refused_login_fails_a_start_at_once_and_replaces_no_value(world, service, file, kind):
    running = start(world, kind, cache_file=file)
    world.answer("*", refusal("auth_failed", 401))
    world.break_connections()
    pytest.raises(ConfigUnavailable, start, world, kind).match("auth_failed")
    pytest.raises(ApiError, world.result, world.client.register(PATH, "h", 1).start()).match("auth_failed")
    started = start(world, kind, cache_file=file)
    world.run(10)
    for each in running, started:
        assert (len(each.value), each.is_current, each.error.code) == (2, False, "auth_failed")
    world.answer("*", None)
    world.run(4)
    assert [(each.is_current, each.error) for each in (running, started)] == [(True, None)] * 2


@caches
@pytest.mark.parametrize("hidden", [[PATH], [f"{PATH}/a", f"{PATH}/b"]], ids=["service", "instances"])
def test_an_acl_fails_a_start_at_once_and_replaces_no_value(world, service, file, kind, hidden):
    running = start(world, kind, cache_file=file)
    value, saved = running.value, file.read_bytes()
    for key in hidden:
        set_acl(world, key, UNREADABLE)
    pytest.raises(ConfigUnavailable, start, world, kind).match("ACL")
    started = start(world, kind, cache_file=file)
    world.run(LATEST_S + 10)
    for each in running, started:
        assert (each.value, each.is_current, "ACL" in str(each.error)) == (value, False, True)
    assert file.read_bytes() == saved
    for key in hidden:
        set_acl(world, key, Perm.ALL)
    world.run(4)
    assert [(each.is_current, each.error) for each in (running, started)] == [(True, None)] * 2


def test_a_refused_handshake_fails_each_start_at_once(world):
    async def connect(*_):
        raise OSError("CERTIFICATE_VERIFY_FAILED")

    world.process.io.connect = connect
    pytest.raises(HandshakeRefused, world.result, world.client.register(PATH, "h", 1).start(), 1).match("certificate")
    for kind in "cached_config", "discover":
        pytest.raises(ConfigUnavailable, start, world, kind).match("certificate")


# ---- a missing service


@pytest.mark.parametrize("path", [PATH, "/billing"])
def test_an_emptied_server_keeps_the_list_for_a_while(world, file, path):
    put(world, "/earlier")
    put(world, f"{path}/a")
    running = start(world, path=path, cache_file=file)
    world.break_connections()
    world.server = ApiHarness()
    put(world, "/services/another")
    started = start(world, path=path, cache_file=file)
    world.run(DOUBT_S - 5)
    for each in running, started:
        assert (ids(each), each.is_current, "emptied" in str(each.error)) == ("a", False, True)
    assert list(config_file.load(file, path)) == ["a"]
    world.run(12)
    assert [(ids(each), each.is_current, each.error) for each in (running, started)] == [("", True, None)] * 2


@pytest.mark.parametrize("when", ["connected", "disconnected", "stopped"])
def test_a_service_that_has_gone_is_empty_at_once(world, file, when):
    found = start(world, cache_file=file)
    put(world, f"{PATH}/a")
    assert world.run(1, until=lambda: found.instances)
    if when == "stopped":
        world.result(found.close())
    elif when == "disconnected":
        world.break_connections()
    for key in [f"{PATH}/a", PATH] + ["/services"] * (when == "connected"):
        world.delete(key)
    world.result(found.start(), 1)
    world.run(1)
    assert (ids(found), found.is_current, config_file.load(file, PATH)) == ("", True, {})


# ---- verification


@caches
@pytest.mark.parametrize("count", [1, 20])
def test_changes_that_an_acl_hid_arrive(world, kind, count):
    keys = [f"{PATH}/{number}" for number in range(count)]
    put(world, *keys, f"{PATH}/gone")
    cache = start(world, kind)
    for key in *keys, f"{PATH}/gone":
        set_acl(world, key, UNREADABLE)
    put(world, *keys, text='{"id": "", "port": 1}')
    world.delete(f"{PATH}/gone")
    world.run(2)
    for key in keys:
        set_acl(world, key, Perm.ALL)
    assert len(cache.value) == count + 1
    world.run(LATEST_S)
    assert (cache.value, len(cache.value), cache.is_current) == (start(world, kind).value, count, True)


def test_a_registration_returns_after_a_deletion_that_an_acl_hid(world):
    registration, key = world.result(world.client.register(PATH, "h", 1).start(), 0.1), f"{PATH}/h:1"
    world.run(1)
    set_acl(world, key, UNREADABLE)
    world.delete(key)
    world.run(LATEST_S)
    assert (world.queue(PATH), registration.is_registered) == ([key], True)


def test_a_verification_is_cheap_and_unseen(world):
    put(world, *(f"/app/{number}/n" for number in range(50)), *(f"/billing/{number}" for number in range(50)))
    seen, states = [], set()
    config = start(world, "cached_config", "/app", on_change=seen.append)
    found = start(world, path="/billing", on_change=seen.append)
    registration = world.result(world.client.register(PATH, "h", 1).start(), 0.1)
    world.run(1)
    world.answer("*", lambda _: states.add((config.is_current, found.is_current, registration.is_registered)))
    requests, with_values = cost(world, LATEST_S)
    assert ([requests[path] for path in ("range", "list", "get", "watch")], with_values) == ([1, 8 + 1, 1, 0], 0)
    assert (states, len(seen)) == ({(True, True, True)}, 2)


@pytest.mark.parametrize("hidden", ["known", "beside", "below a new key", "elsewhere"])
def test_a_transaction_is_not_shown_without_its_unreadable_part(world, hidden):
    put(world, *(f"/app/{number:02}/n" for number in range(12)))
    config = start(world, "cached_config", "/app", jitter_s=0)
    value = config.value
    if hidden == "known":
        set_acl(world, "/app/11/n", UNREADABLE)
        put(world, "/app/00/n", "/app/11/n", text="new")
    elif hidden == "beside":
        put(world, "/app/00/n", text="new", hidden=["/app/00/secret"])
    elif hidden == "below a new key":
        put(world, "/app/00/m", hidden=["/app/00/m/secret"])
    else:
        put(world, hidden=["/app/11/n/secret"])
    world.run(2 * LATEST_S if hidden == "elsewhere" else 5)
    assert (config.value, config.is_current, "ACL of /app/" in str(config.error)) == (value, False, True)


# ---- the cost of a change


def test_a_burst_costs_a_discovery_no_request_and_few_lists(world):
    put(world, *(f"{PATH}/{number}" for number in range(300)))
    seen = []
    found = start(world, on_change=seen.append)
    world.log.clear()
    for number in range(50):
        world.delete(f"{PATH}/{number}")
        put(world, f"{PATH}/new-{number}")
        world.run(0.002)
    world.run(1)
    assert (world.log, found.is_current, len(seen) < 10) == ([], True, True)
    assert found.instances == start(world).instances


def test_a_change_costs_a_configuration_no_value_and_no_request_for_other_keys(world):
    put(world, *(f"/app/{number}/n" for number in range(50)))
    config = start(world, "cached_config", "/app", jitter_s=0)
    world.run(1)
    for number in range(10):
        put(world, "/app/7/n", text=str(number))
    requests, with_values = cost(world, 1)
    assert (config.value["7/n"], config.is_current, with_values) == (b"9", True, 0)
    assert requests <= Counter(range=2, list=2, get=1)


# ---- deadlines


@pytest.mark.parametrize(
    ("kind", "path"),
    [("cached_config", each) for each in ("watch", "range", "list")] + [("discover", "list"), ("discover", "get")],
)
def test_a_start_keeps_its_deadline_with_a_silent_member_and_leaves_no_task(world, service, kind, path):
    world.answer(path, SILENCE)
    pytest.raises(ConfigUnavailable, world.result, getattr(world.client, kind)(PATH, timeout_s=2).start(), 2.01)
    world.run(1)
    world.process.enter(world.client.close)
    world.run(30)
    assert not world.process.tasks


@pytest.mark.parametrize("path", ["watch", "session/create", "get", "txn"])
def test_a_cancelled_registration_ends_soon_and_leaves_nothing(world, path):
    world.result(world.client.get("/"))
    sessions = set(world.tree.sessions)
    world.answer(path, late())
    world.answer("session/close", late(3))
    starting = world.start(world.client.register(PATH, "h", 1).start())
    world.run(1)
    starting.cancel()
    pytest.raises(CANCELLED, world.result, starting, 0.3)
    world.run(1)
    assert world.queue(PATH) == []
    world.run(30)
    world.process.enter(world.client.close)
    world.run(30)
    assert (set(world.tree.sessions), world.process.tasks) == (sessions, {})
