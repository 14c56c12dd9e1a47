"""Registration and discovery on Kazoo, and the observers of an election."""

import json
from contextlib import ExitStack
from itertools import permutations

import pytest
from kazoo.exceptions import ConnectionClosedError, NoAuthError
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from tests.recipes.simulated.conftest import LOCK
from znoded.jute.ops import Op
from znoded.library_core import config_cache
from znoded.recipes import ConfigUnavailable, Discovery, FencedElection, Instance, Leader, Registration

pytestmark = pytest.mark.tier("ci")


PATH = "/services/billing"
NODE = f"{PATH}/h:1"
PRIVATE = [make_digest_acl("alice", "secret", all=True)]
ALICE = [("digest", "alice:secret")]


@pytest.fixture
def exits(sim):
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def seen():
    return []


@pytest.fixture
def found(exits, other, seen):
    return exits.enter_context(Discovery(other, PATH, on_change=lambda each: seen.append([i.payload for i in each])))


@pytest.fixture
def register(sim, exits):
    def register(client, payload=None, **options):
        registration = exits.enter_context(Registration(client, PATH, "h", 1, payload=payload, **options))
        sim.settle()
        return registration

    return register


@pytest.mark.parametrize("is_own", [True, False])
def test_an_instance_is_listed_until_it_leaves(sim, app, client, found, seen, register, is_own):
    before = app.threads
    registration = register("a" if is_own else client, {"zone": "a"})
    assert found.instances == (registration.instance,) == (Instance("h:1", "h", 1, None, {"zone": "a"}),)
    assert (registration.is_registered, registration.error, found.is_current) == (True, None, True)
    registration.close()
    assert sim.children(PATH) == []
    sim.settle()
    assert (seen, registration.is_registered, app.threads) == ([[], [{"zone": "a"}], []], False, before)
    assert registration.start().is_registered
    assert sim.records == []


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_restarted_instance_replaces_its_entry_and_the_old_one_leaves_it_alone(
    sim, app, client, found, seen, register, is_shared
):
    old, new = register(client, "old"), register(client if is_shared else app.connect(), "new")
    sim.sleep(30)
    assert (old.is_registered, "another instance" in str(old.error), new.is_registered) == (False, True, True)
    old.close()
    sim.sleep(1)
    assert seen == [[], ["old"], ["new"]]


def test_an_instance_that_is_replaced_during_its_start_leaves_its_successor_alone(sim, app, client, other, exits):
    other.ensure_path(PATH)
    old = Registration(client, PATH, "h", 1, payload="old")
    exits.callback(old.close)
    app.spawn(old.start)
    app.run_to_reply(Op.CREATE)
    new = exits.enter_context(Registration(other, PATH, "h", 1, payload="new"))
    app.mend()
    sim.sleep(3)
    assert (old.is_registered, new.is_registered) == (False, True)


def test_a_replaced_instance_returns_when_the_other_leaves(sim, found, register):
    old, new = register("a", "old"), register("a", "new")
    new.close()
    sim.settle()
    assert (found.instances, old.is_registered, old.error) == ((old.instance,), True, None)


@pytest.mark.parametrize("loss", ["deletion", "parent", "expiry", "partition"])
def test_it_returns_after_a_loss(sim, app, client, other, found, register, loss):
    registration = register(client)
    first = other.exists(NODE)
    if loss == "expiry":
        sim.server.expire(client.client_id[0])
    elif loss == "partition":
        app.cut()
        sim.sleep(60)
        assert (found.instances, registration.is_registered, "no answer" in str(registration.error)) == (
            (),
            False,
            True,
        )
        app.mend()
    else:
        txn = other.transaction()
        for path in [NODE, PATH][: 1 + (loss == "parent")]:
            txn.delete(path)
        txn.commit()
    sim.sleep(3)
    assert (found.instances, registration.is_registered, registration.error) == ((registration.instance,), True, None)
    assert other.exists(NODE).czxid > first.czxid


@pytest.mark.parametrize("op", [Op.EXISTS, Op.CREATE, Op.MULTI])
@pytest.mark.parametrize("is_closed", [False, True])
def test_a_lost_reply_neither_loses_nor_leaks_the_entry(sim, app, client, other, exits, op, is_closed):
    other.ensure_path(PATH)
    if op == Op.MULTI:
        other.create(NODE, ephemeral=True)
    registration = Registration(client, PATH, "h", 1)
    exits.callback(registration.close)
    app.spawn(registration.start)
    app.run_to_reply(op)
    app.cut()
    if is_closed:
        registration.close()
    sim.sleep(1)
    app.mend()
    sim.sleep(3)
    stat = other.exists(NODE)
    assert (stat and stat.ephemeralOwner, registration.is_registered) == (
        (None, False) if is_closed else (client.client_id[0], True)
    )


def test_a_close_in_an_outage_removes_the_entry_when_it_ends(sim, app, register):
    registration = register("a")
    app.cut()
    sim.settle()
    with sim.takes(0):
        registration.close()
    app.mend()
    sim.sleep(2)
    assert (sim.children(PATH), app.threads, app.open_sockets) == ([], [], [])


def test_it_backs_off_from_a_client_that_deletes_each_new_znode(sim, app, client, other, register):
    other.ensure_path(PATH)
    sim.server.on_commit = lambda: NODE.encode() in sim.server.tree.nodes and other.delete_async(NODE)
    app.latency_s = 0.01
    registration = register(client)
    assert 5 < app.requests.count(Op.CREATE) < 50
    sim.server.on_commit = lambda: None
    sim.sleep(3)
    assert registration.is_registered


def test_the_list_stays_in_an_outage_and_a_start_in_one_registers_later(sim, app, other, exits, register, tmp_path):
    earlier = register(other, id="earlier")
    running = exits.enter_context(Discovery("a", PATH, cache_file=tmp_path / "f"))
    app.cut()
    with sim.takes(1 + 0.05):
        registration = register("a", timeout_s=1)
    assert not registration.is_registered
    assert any(NODE in each for each in sim.logged("WARNING"))
    pytest.raises(ConfigUnavailable, Discovery("a", PATH, timeout_s=1).start)
    started = exits.enter_context(Discovery("a", PATH, cache_file=tmp_path / "f"))
    sim.sleep(60)
    assert (running.instances, started.instances, running.is_current) == ((earlier.instance,),) * 2 + (False,)
    earlier.close()
    app.mend()
    sim.sleep(3)
    assert running.instances == started.instances == (registration.instance,)


def test_a_refusal_is_raised_and_leaves_nothing_running(sim, app, other):
    other.create(NODE, b"mine", makepath=True)
    pytest.raises(ValueError, Registration("a", PATH, "h", 1).start).match("persistent.*another id")
    other.create("/private", acl=PRIVATE)
    pytest.raises(NoAuthError, Registration("a", "/private/s", "h", 1).start).match("/private/s/h:1")
    sim.settle()
    assert (other.get(NODE)[0], app.threads, app.open_sockets) == (b"mine", [], [])


def test_other_znodes_hide_no_instance_and_a_change_reads_one(sim, app, client, other, exits, register):
    registration = register(other)
    other.create(f"{PATH}/junk", None)
    other.create(f"{PATH}/secret", b'{"id": "secret"}', acl=PRIVATE)
    found = exits.enter_context(Discovery(client, PATH))
    assert found.instances == (registration.instance,)
    other.delete(f"{PATH}/secret")
    sim.settle()
    app.requests.clear()
    other.set(NODE, b'{"id": "h:1", "enabled": false}')
    sim.settle()
    assert (found.instances, app.requests.count(Op.GET_DATA)) == ((), 1)
    assert ["'junk'" in each for each in sim.logged("WARNING")] == [True]


def test_a_service_that_is_too_large_keeps_its_list(sim, other, found, register, monkeypatch):
    monkeypatch.setattr(config_cache, "MAX_ZNODES", 1)
    first, _ = register(other), register(other, id="second")
    assert (found.instances, "more than 1 znodes" in str(found.error)) == ((first.instance,), True)


def test_an_update_changes_the_entry_in_place_and_outlasts_the_session(sim, client, other, found, seen, register):
    registration = register(client, "old", metadata={"zone": "a"})
    first = other.exists(NODE)
    registration.update(payload="new")
    assert (other.exists(NODE).czxid, other.exists(NODE).version) == (first.czxid, 1)
    registration.update(metadata={"zone": "b"})
    sim.server.expire(client.client_id[0])
    sim.sleep(3)
    assert found.instances == (registration.instance,) == (Instance("h:1", "h", 1, None, "new", {"zone": "b"}),)


def test_a_refused_update_changes_nothing(sim, client, other, found, register):
    registration = register(client, "old")
    pytest.raises(ValueError, registration.update, payload=b"bytes")
    other.set_acls(NODE, [make_acl("world", "anyone", read=True)])
    pytest.raises(NoAuthError, registration.update, payload="new").match(NODE)
    sim.sleep(1)
    assert (registration.instance.payload, registration.is_registered, registration.error) == ("old", True, None)
    assert found.instances == (registration.instance,)


def test_a_replaced_instance_neither_updates_nor_drains_its_successor(sim, app, client, found, register):
    old, new = register(client, "old", metadata={}), register(app.connect(), "new")
    old.update(payload="older")
    old.drain()
    sim.sleep(1)
    assert found.instances == (new.instance,)


@pytest.mark.parametrize("metadata", [None, {"zone": "a"}])
def test_a_drained_instance_is_not_listed_until_a_new_start(sim, client, other, found, register, metadata):
    registration = register(client, metadata=metadata)
    registration.drain()
    if metadata:
        fields = json.loads(other.get(NODE)[0])
        assert (fields["enabled"], fields["payload"]["metadata"]["instance_status"]) == (False, "OUT_OF_SERVICE")
    else:
        assert sim.children(PATH) == []
    registration.update(payload="new")
    sim.sleep(1)
    assert found.instances == ()
    sim.server.expire(client.client_id[0])
    sim.sleep(100)
    assert (found.instances, registration.is_registered, registration.error) == ((), False, None)
    registration.close()
    registration.start()
    sim.settle()
    assert found.instances == (Instance("h:1", "h", 1, None, "new", metadata or {}),)


@pytest.mark.parametrize("metadata", [None, {}])
@pytest.mark.parametrize("order", list(permutations(range(3))))
@pytest.mark.parametrize("end", [Registration.close, Registration.drain])
def test_equal_entries_are_one_instance_until_the_last_ends(sim, app, exits, found, end, order, metadata):
    payloads = {"a": 1, "b": 2}, {"b": 2, "a": 1}, {"a": 1, "b": 2}
    workers = [Registration("a", PATH, "h", 1, payload=each, metadata=metadata) for each in payloads]
    for start in [app.spawn(exits.enter_context, each) for each in workers]:
        start.result()
    living = [workers[number] for number in order]
    while living:
        sim.settle()
        assert found.instances == (living[0].instance,)
        assert {(each.is_registered, each.error) for each in living} == {(True, None)}
        end(living.pop())
    sim.settle()
    assert (found.instances, sim.records) == ((), [])


def test_any_of_equal_entries_updates_their_instance(sim, found, seen, register):
    workers = [register("a", "first") for _ in range(3)]
    for worker, payload in zip(workers * 2, ["second"] * 3 + [1, 2, 3], strict=True):
        worker.update(payload=payload)
        sim.settle()
        assert (seen[-1], [each.is_registered for each in workers]) == ([payload], [True] * 3)
    assert sim.records == []


def test_the_expiry_of_an_equal_predecessor_does_not_delist_its_successor(sim, client, found, seen, register):
    crashed = sim.program("crashed")
    predecessor = crashed.connect()
    register(predecessor)
    crashed.cut()
    successor = register(client)
    sim.sleep(60)
    assert ([] in seen[1:], found.instances, successor.is_registered) == (False, (successor.instance,), True)
    crashed.mend()


@pytest.mark.parametrize(
    ("above", "default_acl", "stays"),
    [
        (None, None, False),
        (None, PRIVATE, False),
        (PRIVATE, None, False),
        (PRIVATE, CREATOR_ALL_ACL, False),
        ([make_digest_acl(each, "secret", True, True, True, True) for each in ("alice", "bob")], None, False),
        (OPEN_ACL_UNSAFE, PRIVATE, True),
        ([make_acl("world", "anyone", read=True, create=True)], None, True),
    ],
)
def test_a_service_goes_with_its_last_instance_unless_it_has_its_own_acl(sim, app, other, above, default_acl, stays):
    if above:
        other.create("/services", acl=above)
    with Registration(app.connect(auth_data=ALICE, default_acl=default_acl), PATH, "h", 1):
        sim.sleep(70)
        assert sim.children(PATH) == [NODE]
    sim.sleep(70)
    assert (sim.children("/services"), b"/services" in sim.server.tree.nodes) == ([PATH] * stays, True)


@pytest.mark.parametrize("exists", [True, False])
def test_a_start_does_not_wait_after_a_race_for_the_services_znode(sim, app, client, other, exits, exists):
    if exists:
        other.ensure_path(PATH)
    start = app.spawn(exits.enter_context, Registration(client, PATH, "h", 1))
    app.run_to_reply(Op.GET_ACL)
    other.delete(PATH) if exists else other.ensure_path(PATH)
    app.mend()
    sim.sleep(0.5)
    assert (sim.children(PATH), start.result().is_registered, sim.records) == ([NODE], True, [])


def test_a_service_that_went_during_an_outage_is_empty_at_once(sim, app, client, other, exits, register):
    registration = register(other)
    found = exits.enter_context(Discovery(client, PATH))
    app.cut()
    registration.close()
    sim.sleep(70)
    app.mend()
    sim.sleep(5)
    assert (other.exists(PATH), found.instances, found.error) == (None, (), None)


@pytest.mark.parametrize("is_own", [True, False])
def test_an_observer_sees_each_leader_through_an_outage_until_it_is_cancelled(sim, app, client, other, is_own):
    before, seen, path = app.threads, [], f"{LOCK}/new"
    election = FencedElection("a" if is_own else client, path)
    observer = sim.start(seen.extend, election.observe())
    first = FencedElection(other, path, "first").campaign()
    waiter = sim.start(FencedElection(other, path, "second").campaign)
    assert seen == [None, Leader("first", first.token)]
    app.cut()
    first.release()
    sim.sleep(60)
    app.mend()
    sim.sleep(3)
    assert seen[2:] == [Leader("second", waiter.result().token)]
    waiter.result().release()
    sim.settle()
    election.cancel()
    observer.result()
    sim.settle()
    assert (seen[3:], app.threads, list(election.observe())) == ([None], before, [])


def test_an_observer_raises_what_no_retry_cures(sim, client, other):
    other.create("/private", acl=PRIVATE)
    pytest.raises(NoAuthError, next, FencedElection(client, "/private").observe())
    observer = sim.start(list, FencedElection(client, LOCK).observe())
    client.stop()
    pytest.raises(ConnectionClosedError, observer.result)
