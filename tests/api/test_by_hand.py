"""The API as people use it with curl: text values, GET reads, listing, recursive delete, and streams over HTTP/1.0."""

from __future__ import annotations

import json

import pytest

from tests.api.harness import ApiHarness, b64
from znoded.api.keys import subtree_delete
from znoded.tree.history import history

ALICE = "alice:secret"
ONLY_ALICE = [{"perms": ["read", "write", "create", "delete", "admin"], "scheme": "auth", "id": ""}]


def put_all(api, keys, user="", **options):
    ops = [{"op": "put", "key": key, "text": "", "parents": True, **options} for key in keys]
    for start in range(0, len(ops), 128):
        revision = api.done("txn", {"then": ops[start : start + 128]}, user=user)["revision"]
    return revision


def names(api, key, limit=1000, **fields):
    found = []
    while True:
        page = api.done("list", {"key": key, "limit": limit, **fields})
        found += [child["name"] for child in page["children"]]
        if not page["more"]:
            assert page["child_count"] == len(found)
            return found
        fields |= {"after": page["children"][-1]["key"], "revision": page["revision"]}


def test_text_is_stored_as_utf_8_and_a_value_stays_base64(api: ApiHarness):
    ops = [{"op": "put", "key": "/text", "text": "blü"}, {"op": "put", "key": "/value", "value": "blue"}]
    api.done("txn", {"then": ops})
    text, value = (api.done(f"get?key={key}")["item"] for key in ("/text", "/value"))
    assert (text["value"], text["text"]) == (b64("blü".encode()), "blü")
    assert (value["value"], value["text"]) == ("blue", None)
    assert api.done("txn", {"compare": [{"target": "value", "key": "/text", "is": "=", "text": "blü"}]})["succeeded"]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "value or text is missing"),
        ({"value": "", "text": ""}, "not both"),
        ({"value": "green"}, 'as "text"'),
        ({"text": "\ud800"}, "surrogates"),
        ({"text": "", "key": "/a/"}, 'without a trailing slash; use "/a"'),
        ({"text": "", "key": "/a/", "op": "create", "parents": True}, "trailing slash"),
        ({"text": "", "key": "a"}, "begins with a slash"),
        ({"text": "", "key": "/a//b"}, "two slashes"),
    ],
)
def test_a_mistake_is_explained(api: ApiHarness, fields, message):
    status, content = api.ask("txn", {"then": [{"op": "put", "key": "/a", **fields}]})
    assert status == 400
    assert message in content["error"]["message"]


def test_every_read_works_by_get(api: ApiHarness):
    first = api.put("/a/b c", b"old")
    api.put("/a/b c", b"new")
    assert api.done(f"get?key=/a/b%20c&revision={first}")["item"]["text"] == "old"
    assert [item["value"] for item in api.done("range?prefix=/a&keys_only=true")["items"]] == [None, None]
    assert api.done("list?key=/a&consistency=serializable")["children"][0]["item"]["text"] == "new"
    token = api.done("lock/acquire", {"session": api.session(), "lock": "/l", "text": "host-1"})["token"]
    assert api.done("lock/info?lock=/l")["holder"]["text"] == "host-1"
    assert api.done(f"fence/check?lock=/l&token={token}")["valid"]
    assert api.refused("range?prefix=/a&keys_only=maybe") == "bad_request"
    assert api.refused("get?key=/" + "%E3%A3%AF" * 2000) == "bad_request"
    assert api.refused("delete?key=/a") == api.refused("txn") == "no_such_method"
    assert api.site.requests["get", "ok"] == 1


@pytest.mark.tier("ci")
@pytest.mark.parametrize("wide", [3, 2000])
@pytest.mark.parametrize("limit", [1, 2, 1000])
def test_a_listing_has_one_level_now_and_in_the_past(api: ApiHarness, monkeypatch, limit, wide):
    monkeypatch.setattr(history, "MAX_SORTED_CHILDREN", wide)
    below = [f"/p/{name}/{number}" for name in ("a", "a-b", "z") for number in range(110)]
    then = put_all(api, [*below, "/p/a.b", "/p/a0", "/p/é", "/p-other/x", "/pp"])
    api.done("delete", {"key": "/p/a-b", "recursive": True})
    put_all(api, ["/p/new/x"])
    assert names(api, "/p", limit) == ["a", "a.b", "a0", "new", "z", "é"]
    assert names(api, "/p", limit, revision=then) == ["a", "a-b", "a.b", "a0", "z", "é"]
    assert names(api, "/", limit) == ["p", "p-other", "pp", "zookeeper"]
    assert names(api, "/pp") == []
    assert api.done("list?key=/p&limit=1")["children"][0]["child_count"] == 110
    assert api.refused("list?key=/none") == "no_such_key"


def test_a_recursive_delete_runs_in_small_transactions(api: ApiHarness):
    before = put_all(api, ["/t-other", *(f"/t/{a}/{b}" for a in range(3) for b in range(200))])
    assert api.refused("delete", {"key": "/t"}) == "not_empty"
    first = api.done("delete", {"key": "/t", "recursive": True, "timeout_ms": 0})
    assert (first["deleted"], first["more"]) == (subtree_delete.BATCH_KEYS, True)
    rest = api.done("delete", {"key": "/t", "recursive": True})
    assert (rest["deleted"], rest["more"]) == (604 - subtree_delete.BATCH_KEYS, False)
    assert rest["revision"] - before > 604 // subtree_delete.BATCH_KEYS
    assert api.done("delete", {"key": "/t-other"})["deleted"] == 1
    assert api.refused("delete", {"key": "/t", "recursive": True}) == "no_such_key"


@pytest.mark.parametrize(
    "op", [{"op": "put", "key": "/t/a/late", "text": ""}, {"op": "delete", "key": "/t/a"}], ids=["put", "delete"]
)
def test_a_recursive_delete_copes_with_concurrent_changes(api: ApiHarness, op):
    put_all(api, ["/t/a", "/t/b"])
    api.dial().send("txn", {"then": [op]})
    assert not api.done("delete", {"key": "/t", "recursive": True})["more"]
    assert api.refused("get?key=/t") == "no_such_key"


def test_a_recursive_delete_that_cannot_succeed_deletes_nothing(api: ApiHarness):
    put_all(api, ["/mine"], ALICE, acl=ONLY_ALICE)
    put_all(api, ["/mine/open/x"], ALICE)
    before = api.member.tree.zxid
    for key, code in [("/", "bad_request"), ("/zookeeper", "bad_request"), ("/mine/open", "no_auth")]:
        assert api.refused("delete", {"key": key, "recursive": True}) == code
    error = api.ask("delete", {"key": "/mine", "recursive": True})[1]["error"]
    assert (error["code"], error["key"], error["deleted"]) == ("no_auth", "/mine", 0)
    assert api.member.tree.zxid == before


def test_a_stream_over_http_1_0_has_no_chunks(api: ApiHarness):
    old, new = api.dial(to="127.0.0.1"), api.dial()
    old.channel.dataReceived(b"GET /v1/watch?key=/a&with_text=true HTTP/1.0\r\nHost: upstream_name\r\n\r\n")
    new.send("watch?key=/a")
    api.settle()
    api.put("/a", b"blue")
    api.site.feed.stop()
    head, _, body = old.transport.value().partition(b"\r\n\r\n")
    assert b"x-accel-buffering: no" in head.lower()
    assert b"chunked" not in head
    _progress, events, error = map(json.loads, body.splitlines())
    assert (events["events"][0]["text"], error["error"]["code"]) == ("blue", "stopping")
    assert "text" not in new.lines()[1]["events"][0]


def test_a_public_name_is_refused_over_http_1_0_too(api: ApiHarness):
    client = api.dial(to="127.0.0.1")
    client.channel.dataReceived(b"GET /v1/get?key=/ HTTP/1.0\r\nHost: other.example\r\n\r\n")
    api.settle()
    assert client.answer()[1]["error"]["code"] == "wrong_host"


def test_a_resuming_browser_gets_a_temporary_error_as_an_event(api: ApiHarness):
    api.member.availability.serving = False
    assert api.refused("watch?key=/a", headers={"Accept": "text/event-stream"}) == "not_leader"
    client = api.dial()
    client.send("watch?key=/a", headers={"Accept": "text/event-stream", "Last-Event-ID": "1"})
    api.settle()
    head, _, body = client.transport.value().partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200")
    assert body.startswith(b'event: error\ndata: {"type":"error","error":{"code":"not_leader"')


@pytest.mark.parametrize(("method", "status"), [("GET", "200 OK"), ("HEAD", "405 Method Not Allowed")])
def test_a_response_has_each_header_once_and_a_body_unless_it_answers_a_head(api: ApiHarness, method, status):
    client = api.dial()
    client.channel.dataReceived(f"{method} /v1/get?key=/ HTTP/1.1\r\nConnection: close\r\n\r\n".encode())
    api.settle()
    head, _, body = client.transport.value().decode().partition("\r\n\r\n")
    first, *lines = head.split("\r\n")
    headers = dict(each.split(": ") for each in lines)
    assert (first, len(headers), bool(body)) == (f"HTTP/1.1 {status}", len(lines), method == "GET")
    assert int(headers.pop("Content-Length")) == len(body) or not body
    assert headers.pop("Date").endswith(" GMT")
    assert headers.pop("Server").startswith("Twisted")
    assert headers == {
        "Content-Type": "application/json",
        "X-Content-Type-Options": "nosniff",
        "Cache-Control": "no-store",
        "Connection": "close",
        **({"Allow": "POST, GET"} if method == "HEAD" else {}),
    }
