"""Reads, writes and transactions, with each of their options."""

import operator
from dataclasses import replace
from unittest.mock import ANY

import pytest

from tests.client.testbed import PRIVATE, in_thirds, in_turn, refusal, worlds
from znoded.client import ApiError, Child, Children, Committed, Item, Page, Unavailable

RELATIONS = {"=": operator.eq, "!=": operator.ne, "<": operator.lt, ">": operator.gt}


def item(key, value, created, modified=None, version=0, session=None):
    return Item(key, value, version, created, modified or created, ANY, ANY, session)


def values(world, prefix):
    return {each.key: each.value for each in world.result(world.client.all(prefix)).items}


@worlds("asyncio", "twisted", "plain")
def test_a_key_is_put_read_and_deleted(world):
    client, result = world.client, world.result
    world.pieces = in_thirds
    assert result(client.get("/ü")) is None
    first, second, third = (result(client.put("/ü", value)) for value in (b"\x00\xff", b"", b"\xfb\xff?"))
    assert result(client.get("/ü")) == item("/ü", b"\xfb\xff?", first, third, 2)
    assert result(client.get("/ü", revision=second)) == item("/ü", b"", first, second, 1)
    assert result(client.get("/ü", revision=first - 1)) is None
    assert world.refused(client.delete("/ü", version=1)) == "bad_version"
    assert result(client.delete("/ü", version=2)) == world.tree.zxid
    assert result(client.get("/ü")) is None


def test_a_refusal_has_the_status_and_the_fields_of_the_error(world):
    with pytest.raises(ApiError) as caught:
        world.result(world.client.delete("/absent"))
    error = caught.value
    assert (error.status, error.code, error.details["key"]) == (404, "no_such_key", "/absent")
    assert all(error.details[name] in str(error) for name in ("code", "message", "action"))


def test_a_read_is_linearizable_unless_it_names_a_revision_or_allows_stale_state(world):
    client, revision = world.client, world.server.put("/a")
    for read in (client.get, client.range, client.children):
        for options, expected in [
            ({}, (None, "linearizable")),
            ({"serializable": True}, (None, "serializable")),
            ({"serializable": True, "revision": revision}, (revision, "linearizable")),
        ]:
            world.result(read("/a", **options))
            sent = world.log[-1].fields
            assert (sent.get("revision"), sent.get("consistency", "linearizable")) == expected
    assert world.refused(client.get("/a", revision=revision + 9)) == "future_revision"
    world.answer("get", refusal("compacted", 410))
    world.refused(client.get("/a", revision=0))
    assert world.log[-1].fields["revision"] == 0


def test_range_and_children_give_pages(world):
    keys = ["/p", "/p/a", "/p/a/x", "/p/a/y", "/p/b", "/p/c"]
    p, a, x, y, b, c = items = tuple(item(key, key.encode(), world.server.put(key, key.encode())) for key in keys)
    past, now = y.create_revision, world.server.put("/q")
    for options, page in [
        ({}, Page(items, False, now)),
        ({"limit": 2, "after": "/p/a"}, Page((x, y), True, now)),
        ({"limit": 1, "keys_only": True}, Page((replace(p, value=b""),), True, now)),
        ({"revision": past}, Page((p, a, x, y), False, past)),
    ]:
        assert world.result(world.client.range("/p", **options)) == page
    children = Child("a", "/p/a", 2, a), Child("b", "/p/b", 0, b), Child("c", "/p/c", 0, c)
    for options, page in [
        ({}, Children(children, 3, False, now)),
        ({"limit": 1, "after": "/p/a"}, Children(children[1:2], 3, True, now)),
        ({"limit": 1, "keys_only": True}, Children((Child("a", "/p/a", 2, replace(a, value=b"")),), 3, True, now)),
        ({"revision": past}, Children(children[:1], 1, False, past)),
    ]:
        assert world.result(world.client.children("/p", **options)) == page
    assert [world.requests(path)[0].fields["limit"] for path in ("range", "list")] == [100, 100]


def test_all_shows_one_revision_although_the_keys_change_between_its_pages(world):
    def with_small_pages(request):
        assert request.fields["limit"] <= 1000
        answer = world.server.ask("range", {**request.fields, "limit": 2})
        world.server.put("/p/d", b"later")
        return answer

    keys = ["/p", "/p/a", "/p/b", "/p/c", "/p/d"]
    items = tuple(item(key, key.encode(), world.server.put(key, key.encode())) for key in keys)
    world.answer("range", with_small_pages)
    assert world.result(world.client.all("/p")) == Page(items, False, items[-1].create_revision)
    past = items[2].create_revision
    assert world.result(world.client.all("/p", revision=past)) == Page(items[:3], False, past)


@worlds("asyncio", "plain")
def test_an_acl_admits_only_its_user(world):
    alice, impostor = (world.new_client(user=("älice", password)) for password in ("se:cret?>", "guess"))
    world.server.put("/p")
    world.result(alice.put("/p/a", b"mine", acl=PRIVATE))
    world.result(alice.txn().create("/p/b", b"mine", acl=PRIVATE).commit())
    for key in ("/p/a", "/p/b"):
        assert world.result(alice.get(key)).value == b"mine"
        assert world.server.ask("get", {"key": key}, user="älice:se:cret?>")[0] == 200
        assert world.refused(impostor.get(key)) == world.refused(world.client.get(key)) == "no_auth"
    assert world.result(impostor.children("/p")).children[0] == Child("a", "/p/a", None, None)


def test_parents_are_created_only_on_request(world):
    client = world.client
    for number, write in enumerate([
        client.put,
        lambda *given, **options: client.txn().put(*given, **options).commit(),
        lambda *given, **options: client.txn().create(*given, **options).commit(),
    ]):  # fmt: skip
        assert world.refused(write(f"/{number}/a", b"x")) == "no_such_key"
        world.result(write(f"/{number}/a", b"x", parents=True))
        assert values(world, f"/{number}") == {f"/{number}": b"", f"/{number}/a": b"x"}


def test_each_comparison_looks_at_its_own_field(world):
    created, *_, modified = (world.server.put("/a", b"m") for _ in range(3))
    assert len({2, created, modified}) == 3
    for method, actual, other in [
        ("when_value", b"m", b"n"),
        ("when_version", 2, 1),
        ("when_create_revision", created, created + 1),
        ("when_mod_revision", modified, modified - 1),
    ]:
        for relation, operand in [("=", actual), *((relation, other) for relation in RELATIONS)]:
            done = world.result(getattr(world.client.txn(), method)("/a", relation, operand).commit())
            assert done.succeeded is RELATIONS[relation](actual, operand), (method, relation, operand)


def test_a_transaction_runs_one_branch_and_returns_its_results_in_order(world):
    def commit():
        txn = world.client.txn().when_absent("/x").when_absent("/b").when_value("/y", "!=", b"").when_absent("/z")
        return world.result(txn.create("/b").set("/a", b"then").otherwise().delete("/a").get("/b").get("/x").commit())

    start = world.server.put("/a")
    a, b = item("/a", b"then", start, start + 1, 1), item("/b", b"", start + 1)
    assert commit() == Committed(True, (("/b", b), ("/a", a)), start + 1)
    assert commit() == Committed(False, (("/a", None), ("/b", b), ("/x", None)), start + 2)


def test_create_set_and_delete_require_what_put_does_not(world):
    txn = world.client.txn
    for _ in range(3):
        world.server.put("/a", b"old")
    assert world.refused(txn().create("/a").commit()) == "key_exists"
    assert world.refused(txn().set("/b", b"").commit()) == "no_such_key"
    assert world.refused(txn().set("/a", b"", 0).commit()) == "bad_version"
    assert world.refused(txn().delete("/a", 0).commit()) == "bad_version"
    world.result(txn().set("/a", b"newer", 2).set("/a", b"newest").commit())
    assert values(world, "/a") == {"/a": b"newest"}
    world.result(world.client.delete("/a"))
    assert b"/a" not in world.tree.nodes


def test_only_ephemeral_keys_go_with_the_session_of_their_transaction(world):
    session, other = world.session(), world.session()
    txn = world.client.txn(session).create("/p").create("/p/n-", b"1", sequential=True).put("/p/put", b"2")
    txn.create("/p/e", ephemeral=True).put("/p/f", b"", ephemeral=True).in_session(session)
    with pytest.raises(ValueError, match="session"):
        txn.in_session(other)
    assert [each.session for _, each in world.result(txn.commit()).results] == [None] * 3 + [session.id] * 2
    world.result(session.close())
    assert world.refused(world.client.txn().in_session(session).put("/p/late", b"").commit()) == "session_expired"
    assert values(world, "/p") == {"/p": b"", "/p/n-0000000000": b"1", "/p/put": b"2"}


def test_a_recursive_delete_goes_on_until_nothing_is_left_and_counts_all_steps(world):
    world.server.put("/p/a/b/c")
    world.answer("delete", in_turn((200, {"deleted": 500, "more": True}), (200, {"deleted": 70, "more": True})))
    assert world.result(world.client.delete_recursive("/p/a")) == 573
    assert values(world, "/p") == {"/p": b""}
    assert all(0 < request.fields["timeout_ms"] < 10_000 for request in world.requests("delete"))


@pytest.mark.parametrize("steps", [0, 1])
def test_no_step_of_a_recursive_delete_is_repeated(world, steps):
    """A repeat could delete keys that were created after the first request had finished."""
    world.answer("delete", in_turn(*[(200, {"deleted": 5, "more": True})] * steps, (502, b"")))
    with pytest.raises(Unavailable):
        world.result(world.client.delete_recursive("/p"))
