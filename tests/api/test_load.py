"""What `znoded top` sees of the API's calls and streams."""

from __future__ import annotations

from random import Random

from tests.api.calls import put, start, write
from tests.api.harness import b64
from tests.api.streams import ONLY_CREATOR
from znoded.status.load.observer import Load

ANN = {"host": "10.0.0.7", "user": "ann:pw"}
STAT = 68


def record(api):
    """Begin a recording that never expires."""
    api.member.state.load = Load(api.member.tree, lambda: 1e12, Random(1))
    api.member.state.load.answer({"mark": "m", "interval_s": 30})


def rows(api):
    """Return the reads, writes, bytes and events of ANN, by path."""
    answer = api.member.state.load.answer({"since": "m", "path": "/"})
    ann = (0, "10.0.0.7", 0, "digest:ann")
    return {path: counts for who, path, *counts in answer["rows"] if answer["clients"][who] == ann}


def test_each_call_counts_for_its_paths(api):
    write(api, put("/aa", "x" * 100), put("/aa/child"))
    session, compare = {"session": api.session()}, {"target": "value", "key": "/c", "is": "=", "text": "abc"}
    ops = [{"op": "get", "key": "/aa"}, put("/b", "12345"), {"op": "put", "key": "/d", "value": b64(bytes(30))}]
    of_ops = {"/aa": [1, 0, 3, 0], "/b": [0, 1, 7, 0], "/d": [0, 1, 32, 0]}
    for *call, expected in [
        ("get?key=/aa", {"/aa": [1, 0, 3 + STAT + 100, 0]}),
        ("list?key=/aa", {"/aa": [1, 0, 3 + STAT + api.member.tree.children_bytes[b"/aa"], 0]}),
        ("lock/info?lock=/aa", {"/aa": [1, 0, 3, 0]}),
        ("txn", {"compare": [compare], "then": ops, "else": [put("/e")]}, {"/c": [1, 0, 2, 0], **of_ops}),
        ("txn", {"else": ops}, of_ops),
        ("delete", {"key": "/aa"}, {"/aa": [0, 1, 3, 0]}),
        ("lock/acquire", session | {"lock": "/l", "text": "12345"}, {"/l": [0, 1, 7, 0]}),
        ("lock/release", session | {"lock": "/l", "token": 1}, {"/l": [0, 1, 2, 0]}),
        ("election/campaign", session | {"election": "/e"}, {"/e": [0, 1, 2, 0]}),
        ("session/keepalive", session, {}),
    ]:
        record(api)
        start(api, *call, **ANN)
        assert rows(api) == expected, call
    body = start(api, "range?prefix=/aa", **ANN).transport.value().partition(b"\r\n\r\n")[2]
    assert rows(api) == {"/aa": [1, 0, 3 + STAT + 100 + len(body), 0]}


def test_an_event_counts_for_each_stream_that_gets_it(api):
    for path in ["watch?prefix=/a"] * 3 + ["election/observe?election=/e"] * 2:
        start(api, path, **ANN)
    leader, session = put("/e/0000000001", parents=True, ephemeral=True), api.owner
    record(api)
    write(api, put("/a"), put("/a/b"), put("/a/private", acl=ONLY_CREATOR), leader, session=session)
    assert rows(api) == {"/a": [0, 0, 6, 3], "/a/b": [0, 0, 12, 3], "/e": [0, 0, 4, 2]}
    assert sum(api.member.state.stats.watch_delays.counts) == 8
