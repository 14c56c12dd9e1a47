"""Registration and discovery over the HTTP API."""

from itertools import permutations

import pytest

from tests.client.loops import Process
from tests.client.testbed import PRIVATE, refusal, worlds
from znoded.client import ApiError, ConfigUnavailable, Instance, Registration

pytestmark = pytest.mark.tier("ci")


PATH = "/services/billing"
KEY = f"{PATH}/h:1"


@pytest.fixture
def seen():
    return []


@pytest.fixture
def found(world, seen):
    def on_change(instances):
        seen.append([each.payload for each in instances])

    return world.result(world.client.discover(PATH, on_change=on_change).start(), 0.1)


def register(world, payload=None, client=None, **options):
    registration = (client or world.client).register(PATH, "h", 1, payload=payload, **options)
    world.result(registration.start(), 0.1)
    world.run()
    return registration


def owner(world):
    return world.result(world.client.get(KEY), 2).session


def cut(world):
    world.answer("*", refusal("not_leader"))
    world.break_connections()


@worlds("asyncio", "twisted", "plain")
def test_an_instance_is_listed_until_it_leaves(world, found, seen):
    registration = register(world, {"zone": "a"})
    assert found.instances == (registration.instance,) == (Instance("h:1", "h", 1, None, {"zone": "a"}),)
    assert (registration.is_registered, registration.error, found.is_current) == (True, None, True)
    world.result(registration.close())
    world.run()
    assert (seen, registration.is_registered, len(world.requests("list"))) == ([[], [{"zone": "a"}], []], False, 1)


@worlds("asyncio", "twisted")
def test_the_end_of_the_client_ends_its_registrations(world, found):
    client = world.new_client()
    register(world, client=client)
    world.result(client.__aexit__())
    world.run(5)
    assert (found.instances, len(world.requests("session/create"))) == ((), 1)


def test_a_restarted_instance_replaces_its_entry_and_the_old_process_leaves_it_alone(world, found, seen):
    old, new = register(world, "old"), register(world, "new")
    world.run(30)
    assert (old.is_registered, "another instance" in str(old.error), new.is_registered) == (False, True, True)
    world.result(old.close())
    world.run(1)
    assert seen == [[], ["old"], ["new"]]


def test_a_replaced_instance_returns_when_the_other_leaves(world, found):
    old, new = register(world, "old"), register(world, "new")
    world.result(new.close())
    world.run(0.1)
    assert (found.instances, old.is_registered, old.error) == ((old.instance,), True, None)


@worlds("asyncio", "twisted")
def test_it_returns_after_a_deletion_and_after_an_expiry(world, found):
    process = Process(world, "twisted")
    world.processes.append(process)
    registration = world.new_client(process=process).register(PATH, "h", 1, session_timeout_ms=4000)
    process.enter(lambda: process.io.spawn(registration.start()))
    world.run(0.1)
    first = owner(world)
    world.delete(KEY)
    world.run(0.1)
    assert owner(world) == first
    process.pause(10)
    world.run(9)
    assert found.instances == ()
    world.run(3)
    assert (found.instances, registration.is_registered) == ((registration.instance,), True)
    assert owner(world) != first


def test_both_outlast_a_long_outage(world, found, seen):
    registration = register(world, "x")
    first = owner(world)
    cut(world)
    world.run(6)
    assert (found.instances, found.is_current, registration.is_registered) == ((registration.instance,), False, False)
    world.answer("*", None)
    world.run(3)
    assert (owner(world), registration.is_registered, found.is_current, seen) == (first, True, True, [[], ["x"]])
    cut(world)
    world.run(200)
    assert "no answer" in str(registration.error)
    assert found.instances
    world.answer("*", None)
    world.run(5)
    assert (found.instances, registration.is_registered, found.error) == ((registration.instance,), True, None)


def test_a_start_in_an_outage_registers_later_and_finds_only_what_is_saved(world, tmp_path, caplog):
    earlier = register(world, id="earlier", session_timeout_ms=40_000)
    world.result(world.client.discover(PATH, cache_file=tmp_path / "f").start(), 0.1)
    cut(world)
    registration = world.result(world.client.register(PATH, "h", 1, timeout_s=1).start(), 1.1)
    assert not registration.is_registered
    assert f"{KEY}: the registration is not confirmed" in caplog.text
    pytest.raises(ConfigUnavailable, world.result, world.client.discover(PATH, timeout_s=1).start(), 1.1)
    found = world.result(world.client.discover(PATH, cache_file=tmp_path / "f").start(), 2.1)
    assert found.instances == (earlier.instance,)
    world.answer("*", None)
    world.run(3)
    assert found.instances == (earlier.instance, registration.instance)


def test_a_refusal_is_raised_and_leaves_no_session(world):
    alice = world.new_client(user=("alice", "secret"))
    world.result(alice.put(KEY, b"mine", parents=True))
    sessions = set(world.tree.sessions)
    pytest.raises(ValueError, register, world).match("persistent.*another id")
    assert world.result(world.client.get(KEY)).value == b"mine"
    world.result(alice.put("/private", b"", acl=PRIVATE))
    pytest.raises(ApiError, world.result, world.client.register("/private/s", "h", 1).start(), 0.1).match("no_auth")
    assert set(world.tree.sessions) == sessions


def test_other_keys_hide_no_instance(world, found, caplog):
    registration = register(world)
    txn = world.new_client(user=("alice", "secret")).txn().put(f"{PATH}/junk", b"\xff").put(f"{PATH}/junk/deep", b"")
    world.result(txn.put(f"{PATH}/secret", b'{"id": "secret"}', acl=PRIVATE).put(PATH, b"x").commit())
    world.run()
    assert ["'junk'" in each.message for each in caplog.records] == [True]
    later = world.result(world.client.discover(PATH).start(), 0.1)
    assert found.instances == later.instances == (registration.instance,)


def test_a_slow_callback_skips_to_the_latest_list(world):
    sizes = []

    def on_change(instances):
        sizes.append(len(instances))
        world.process.pause(0.05)

    found = world.result(world.client.discover(PATH, on_change=on_change).start(), 0.1)
    world.run(1)
    for number in range(100):
        put = {"op": "put", "key": f"{PATH}/{number}", "text": '{"id": ""}', "parents": True}
        world.server.done("txn", {"then": [put]})
    world.run(0.5)
    assert (len(found.instances), len(sizes) < 5) == (100, True)


def test_a_close_ends_the_wait_of_a_start(world, caplog):
    cut(world)
    registration, found = world.client.register(PATH, "h", 1), world.client.discover(PATH)
    starts = [world.start(each.start()) for each in (registration, found, found)]
    world.run(1)
    assert [each.is_done for each in starts] == [False] * 3
    world.results([registration.close(), found.close()])
    assert (world.result(starts[0]), caplog.records) == (registration, [])
    assert {type(each.outcome) for each in starts[1:]} == {ConfigUnavailable}


def test_its_own_write_does_not_make_a_registration_doubt(world):
    registration = world.result(world.client.register(PATH, "h", 1).start(), 0.1)
    assert not world.run(1, until=lambda: not registration.is_registered)


def test_it_backs_off_from_a_client_that_deletes_each_new_key(world, caplog):
    world.answer("get", lambda _request: world.delete(KEY) if KEY.encode() in world.tree.nodes else None)
    registration = world.result(world.client.register(PATH, "h", 1).start(), 10.1)
    world.run(2)
    assert 5 < len(world.requests("txn")) < 40
    assert "keeps changing the key" in caplog.text
    world.answer("get", None)
    world.run(2)
    assert registration.is_registered


@worlds("asyncio", "twisted")
def test_an_update_changes_the_key_in_place_and_outlasts_a_deletion(world, found):
    registration = register(world, "old", metadata={"zone": "a"})
    world.result(registration.update(payload="new"))
    assert world.result(world.client.get(KEY)).version == 1
    world.results([registration.update(metadata={"zone": "b"}), registration.update(payload="newer")], 0.2)
    world.delete(KEY)
    world.run(0.1)
    assert found.instances == (registration.instance,) == (Instance("h:1", "h", 1, None, "newer", {"zone": "b"}),)


def test_a_refused_update_changes_nothing(world, found):
    registration = register(world, "old")
    world.answer("txn", refusal("no_auth", 403))
    assert world.refused(registration.update(payload="new")) == "no_auth"
    world.answer("txn", None)
    world.run(0.1)
    assert (registration.instance.payload, registration.is_registered, registration.error) == ("old", True, None)
    assert found.instances == (registration.instance,)


@pytest.mark.parametrize("metadata", [None, {"zone": "a"}])
def test_a_drained_instance_is_not_listed_until_a_new_start(world, found, metadata):
    registration = register(world, metadata=metadata)
    world.result(registration.drain())
    world.run(100)
    assert (found.instances, registration.is_registered, registration.error) == ((), False, None)
    assert (KEY.encode() in world.tree.nodes) == bool(metadata)
    world.result(registration.close())
    world.result(registration.start(), 0.1)
    world.run()
    assert found.instances == (Instance("h:1", "h", 1, None, None, metadata or {}),)


@pytest.mark.parametrize("metadata", [None, {}])
@pytest.mark.parametrize("order", list(permutations(range(3))))
@pytest.mark.parametrize("end", [Registration.close, Registration.drain])
def test_equal_entries_are_one_instance_until_the_last_ends(world, found, caplog, end, order, metadata):
    workers = world.results([world.new_client().register(PATH, "h", 1, metadata=metadata).start() for _ in order], 1)
    living = [workers[number] for number in order]
    while living:
        world.run()
        assert found.instances == (living[0].instance,)
        assert {(each.is_registered, each.error) for each in living} == {(True, None)}
        world.result(living[0].update(payload=len(living)))
        world.run()
        assert [each.payload for each in found.instances] == [len(living)]
        world.results([each.update(payload=len(living)) for each in living[1:]])
        world.result(end(living.pop()))
    world.run()
    assert (found.instances, caplog.records) == ((), [])


@pytest.mark.parametrize("acl", [None, PRIVATE])
def test_a_service_goes_with_its_last_instance_unless_it_has_its_own_acl(world, acl):
    world.result(world.client.put("/services", b""))
    registration = register(world, client=world.new_client(user=("alice", "secret")), acl=acl)
    world.result(registration.close())
    world.run(70)
    assert (PATH.encode() in world.tree.nodes) == bool(acl)


def test_it_registers_at_a_server_that_knows_no_containers(world, found, caplog):
    def answer(request):
        return refusal("bad_request", 400) if "parent_container" in request.fields["then"][-1] else None

    world.answer("txn", answer)
    registration = register(world)
    assert (found.instances, caplog.records) == ((registration.instance,), [])
