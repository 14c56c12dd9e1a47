"""A member keeps a week of history. Whatever holds its history in memory keeps an hour, and gets no more."""

import pytest

from tests.proxy.harness import A
from tests.server.harness import create
from znoded.config import parse
from znoded.config.proxy_file import load_proxy
from znoded.config.several_cells import cell_config
from znoded.daemon.worker import _as_worker
from znoded.net.reactor.interface import wall_ms
from znoded.proxy.feed import downstream, wire
from znoded.proxy.newcomer import as_proxy
from znoded.tree.options import TreeOptions

HOUR_MS = 3_600_000


def test_a_member_keeps_a_week():
    assert parse({}).history.retention_ms == TreeOptions().history_retention_ms == 7 * 24 * HOUR_MS


@pytest.mark.parametrize("convert", [_as_worker, as_proxy])
@pytest.mark.parametrize(
    ("own", "kept_ms"), [({}, HOUR_MS), ({"retention_ms": "2d"}, HOUR_MS), ({"retention_ms": "1s"}, 1000)]
)
def test_a_worker_and_a_member_that_waits_as_a_proxy_keep_at_most_an_hour(convert, own, kept_ms):
    assert convert(parse({"history": own})).history.retention_ms == kept_ms


@pytest.mark.parametrize(("own", "kept_ms"), [({}, HOUR_MS), ({"history.retention_ms": "2d"}, 48 * HOUR_MS)])
def test_a_proxy_keeps_an_hour_of_each_cluster_unless_it_is_set(own, kept_ms):
    cells = {"proxy.cells": {"a": {"upstream": ["a:1"]}, "b": {"upstream": ["b:1"]}}, "proxy.default_cell": "a"}
    assert cell_config(load_proxy(None, cells | own).config, "b").history.retention_ms == kept_ms


@pytest.mark.parametrize(
    ("retention", "is_of_0_10", "age_ms", "has_it"),
    [
        ("1h", False, HOUR_MS // 2, True),
        ("1h", False, 2 * HOUR_MS, False),
        ("3h", False, 2 * HOUR_MS, True),
        ("3h", True, HOUR_MS // 2, True),
        ("3h", True, 2 * HOUR_MS, False),
    ],
)
def test_the_first_copy_has_only_what_the_proxy_would_keep(net, monkeypatch, retention, is_of_0_10, age_ms, has_it):
    server = net.server(A)
    server.ask(server.client(), create(1, b"/a"))
    revision, encode = server.member.tree.zxid, wire.encode
    monkeypatch.setattr(downstream, "wall_ms", lambda: wall_ms() + age_ms)

    def without_retention(kind, *parts):
        return encode(kind, parts[0][: wire.SUBSCRIBE.size]) if kind == wire.Kind.SUBSCRIBE else encode(kind, *parts)

    if is_of_0_10:
        monkeypatch.setattr(wire, "encode", without_retention)
    tree = net.proxy(A, **{"history.retention_ms": retention}).member.tree
    assert b"/a" in tree.nodes
    assert tree.history.oldest == (0 if has_it else revision)
