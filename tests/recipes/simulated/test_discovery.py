"""Registration and discovery on Kazoo, and the observers of an election."""

from contextlib import ExitStack

import pytest
from kazoo.exceptions import ConnectionClosedError, NoAuthError
from kazoo.security import make_digest_acl

from tests.recipes.simulated.conftest import LOCK
from znoded.common import config_cache
from znoded.jute.ops import Op
from znoded.recipes import ConfigUnavailable, Discovery, FencedElection, Instance, Leader, Registration

PATH = "/services/billing"
NODE = f"{PATH}/h:1"
PRIVATE = [make_digest_acl("alice", "secret", all=True)]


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
