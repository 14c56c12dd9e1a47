"""A recursive delete that is refused, overtaken, or stopped half way."""

from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred

from tests.api.calls import delete, outcome, put, result, send, stall_log, write
from tests.api.harness import ApiHarness
from znoded.api.keys import subtree_delete

DELETE = {"key": "/t", "recursive": True}


def anyone(*perms):
    return [{"scheme": "world", "id": "anyone", "perms": perms}]


def fill(api, count, text=""):
    write(api, *(put(f"/t/{number:02}", text, parents=True) for number in range(count)))


@pytest.fixture
def _small_batches(monkeypatch):
    monkeypatch.setattr(subtree_delete, "BATCH_KEYS", 3)


@pytest.mark.usefixtures("_small_batches")
@pytest.mark.parametrize(
    ("guard", "key"),
    [
        (put("/t/a", acl=anyone("read")), "/t/a/b"),
        (put("/t/a", acl=anyone("delete")), "/t/a"),
        (put("/zookeeper/tenants/t", '{"prefixes": {"/t/a": {"roles": {"reader": []}}}}', parents=True), "/t/a"),
    ],
)
def test_a_refusal_names_the_key_and_counts_what_is_gone(api, guard, key):
    write(api, put("/t"), guard, put("/t/a/b", parents=True))
    fill(api, 7)
    assert outcome(api.ask("delete", DELETE)) == {"code": "no_auth", "key": key, "deleted": 6}
    assert len(api.done("list?key=/t")["children"]) == 2


def test_a_key_that_cannot_be_deleted_is_named(api):
    revision = write(api, put("/p", acl=anyone("read")), put("/p/a"), put("/p/a/b"))
    for key, error in {
        "/t": {"code": "no_such_key", "key": "/t", "revision": revision, "consistency": "linearizable"},
        "/p/a": {"code": "no_auth", "key": "/p/a"},
        "/zookeeper": {"code": "bad_request", "field": "key"},
    }.items():
        assert outcome(api.ask("delete", DELETE | {"key": key})) == error


@pytest.mark.usefixtures("_small_batches")
def test_it_stops_after_its_timeout(api):
    fill(api, 20)
    api.pass_time(1)
    client = send(api, "delete", DELETE | {"timeout_ms": 2001})
    for _ in range(5):
        stall_log(api, 1)
        api.replica.commit()
    assert client.answer()[1].items() >= {"deleted": 9, "more": True}.items()


def test_a_key_that_is_created_again_afterwards_stays(api):
    fill(api, 2)
    client = send(api, "delete", DELETE)
    write(api, put("/t", "new"))
    assert client.answer()[1].items() >= {"deleted": 3, "more": False}.items()
    assert api.done("get?key=/t")["item"]["text"] == "new"


def test_keys_that_another_client_deletes_are_not_counted(api):
    for others, timeout_ms in ((["/t/00"], 9), (["/t/00", "/t/01", "/t"], 9), (["/t/00", "/t/01", "/t"], 0)):
        fill(api, 2)
        send(api, "txn", {"then": list(map(delete, others))})
        answer = api.done("delete", DELETE | {"timeout_ms": timeout_ms})
        assert (answer["deleted"], answer["more"]) == (3 - len(others), False)


def test_a_stop_leaves_its_outcome_unknown(api):
    fill(api, 2)
    client = send(api, "delete", DELETE)
    Deferred.fromCoroutine(api.site.stop())
    assert result(client) == "outcome_unknown"


def test_its_transactions_fit_into_a_small_frame():
    api = ApiHarness(**{"limits.frame_bytes": 4096})
    api.put("/t/large", bytes(3950))
    for number in range(9):
        api.put("/t/" + str(number) * 1000)
    assert api.done("delete", DELETE)["deleted"] == 11


def test_a_transaction_is_filled_up_to_its_bytes(api, monkeypatch):
    key_bytes = subtree_delete.OP_BYTES + len("/t/00") + 4 + 100 + 68
    fill(api, 20, "x" * 100)
    for limit_bytes, count in ((5 * key_bytes, 5), (5 * key_bytes - 1, 4)):
        monkeypatch.setattr(subtree_delete, "BATCH_BYTES", limit_bytes)
        assert api.done("delete", DELETE | {"timeout_ms": 0})["deleted"] == count
