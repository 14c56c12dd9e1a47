"""The client's cached configuration follows its subtree, rejects bad values, and starts and runs without a cluster."""

import pytest

from tests.client.testbed import PRIVATE, refusal, worlds
from znoded.client import ConfigUnavailable
from znoded.library_core import config_cache, config_file


def numbers(znodes):
    return {name: int(data or 0) for name, data in znodes.items()}


@pytest.fixture
def file(tmp_path):
    return tmp_path / "cache/config"


@pytest.fixture
def seen():
    return []


@pytest.fixture
def make(world, file, seen):
    world.result(world.client.put("/app/db/n", b"7", parents=True))
    defaults = {"validate": numbers, "cache_file": file, "on_change": seen.append, "jitter_s": 0}
    return lambda path="/app", client=world.client, **options: client.cached_config(path, **defaults | options)


def state(config):
    return config.value["db/n"], config.is_current, config.error


def put(world, key, value, **options):
    world.result(world.client.put(key, value, **options))
    world.run(0.1)


def cut(world):
    world.answer("*", refusal("not_leader"))
    world.break_connections()
    world.run()


@worlds("asyncio", "twisted", "plain")
def test_it_follows_only_between_start_and_close(world, make, seen, file):
    config = make("//app/")
    pytest.raises(ConfigUnavailable, lambda: config.value).match("/app")
    assert world.result(config.start(), 0.1) is world.result(config.start()) is config
    assert state(config) == (7, True, None)
    world.result(world.client.txn().put("/app", b"1").put("/app/db/n", b"8").put("/apple", b"red").commit())
    world.run(0.1)
    assert config_file.load(file, "/app") == {"": b"1", "db": b"", "db/n": b"8"}
    world.result(config.close())
    put(world, "/app/db/n", b"9")
    assert (state(config), seen) == ((8, False, None), [{"db": 0, "db/n": 7}, {"": 1, "db": 0, "db/n": 8}])
    assert state(world.result(config.start(), 0.1)) == (9, True, None)


def test_the_end_of_the_client_closes_it(world, make):
    config = world.result(make().start(), 0.1)
    world.result(world.client.__aexit__())
    world.run()
    assert (config.is_current, world.wires) == (False, [])


def test_changes_during_the_jitter_are_read_at_once(world, make, seen, monkeypatch):
    monkeypatch.setattr("random.uniform", lambda _low, high: high)
    config = world.result(make(jitter_s=3).start(), 0.1)
    for value in b"8", b"9":
        put(world, "/app/db/n", value)
    assert state(config) == (7, False, None)
    world.run(3)
    assert (state(config), len(seen), len(world.requests("range"))) == ((9, True, None), 2, 2)


@pytest.mark.parametrize("fault", ["rejected", "deleted", "unreadable", "large"])
def test_the_last_good_value_stays_and_is_saved(world, make, file, monkeypatch, caplog, fault):
    config, alice = world.result(make().start(), 0.1), world.new_client(user=("alice", "secret"))
    monkeypatch.setattr(config_cache, "MAX_ZNODES", 3 if fault == "large" else 9)
    txn, cause = {
        "rejected": (alice.txn().put("/app/db/n", b"many"), "many"),
        "deleted": (alice.txn().delete("/app/db/n").delete("/app/db").delete("/app"), "/app does not exist"),
        "unreadable": (alice.txn().put("/app/db/n", b"8").put("/app/db/m", b"8", acl=PRIVATE), "ACL of /app/db/m"),
        "large": (alice.txn().put("/app/db/m", b"8"), "more than 3 znodes"),
    }[fault]
    world.result(txn.commit())
    world.run(10)
    assert state(config)[:2] == (7, False)
    assert cause in str(config.error)
    assert [cause in each.message for each in caplog.records] == [True]
    assert len(world.requests("watch")) < 20
    assert state(world.result(make().start(), 0.1))[:2] == (7, False)
    if fault in ("unreadable", "large"):
        world.delete("/app/db/m")
    put(world, "/app/db/n", b"3", parents=True)
    world.run(2.5)
    assert state(config) == (3, True, None)


@pytest.mark.tier("ci")
@worlds("asyncio", "twisted")
def test_it_starts_and_runs_through_an_outage(world, make):
    running = world.result(make().start(), 0.1)
    cut(world)
    assert state(running) == (7, False, None)
    assert state(world.result(make().start(), 2.1)) == (7, False, None)
    with pytest.raises(ConfigUnavailable, match="within 10 s, and none is saved.*no answer"):
        world.result(make(cache_file=None).start(), 10.1)
    world.run(120)
    assert "no answer" in str(running.error)
    world.server.done("txn", {"then": [{"op": "put", "key": "/app/db/n", "text": "8"}]})
    world.answer("*", None)
    world.run(2.5)
    assert state(running) == (8, True, None)


def test_a_failover_is_no_error(world, make, caplog):
    config = world.result(make().start(), 0.1)
    world.run(60)
    world.break_connections()
    world.run(0.2)
    assert (state(config), caplog.records) == ((7, True, None), [])


def test_a_file_that_cannot_be_written_is_tried_again(world, make, file):
    file.parent.touch()
    config = world.result(make().start(), 0.1)
    assert state(config) == (7, True, None)
    file.parent.unlink()
    world.run(11)
    assert config_file.load(file, "/app")["db/n"] == b"7"


def test_all_pages_are_of_one_revision(world, make):
    for first in range(0, 1100, 100):
        ops = [{"op": "put", "key": f"/app/{number:04}", "text": "1"} for number in range(first, first + 100)]
        world.server.done("txn", {"then": ops})
    changes = [[{"op": "put", "key": key, "text": "2"} for key in ("/app/0000", "/app/1099", "/app/db/n")]]

    def change_after_the_first_page(request):
        if "after" in request.fields and changes:
            world.server.done("txn", {"then": changes.pop()})

    world.answer("list", change_after_the_first_page)
    seen = []
    world.result(make(on_change=seen.append).start(), 1)
    world.run(1)
    assert [(each["0000"], each["1099"], each["db/n"], len(each)) for each in seen] == [
        (1, 1, 7, 1102),
        (2, 2, 2, 1102),
    ]


@pytest.mark.parametrize("name", ["validate", "on_change", "timeout_s", "jitter_s"])
def test_an_async_callback_and_a_missing_duration_are_refused(make, name):
    async def callback(_value):
        pass

    pytest.raises(ValueError, make, **{name: None if name.endswith("_s") else callback}).match(f"^{name} is ")
