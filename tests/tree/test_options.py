"""Options decide what commands do, so the log has them: what was applied is replayed as it was under any others."""

from __future__ import annotations

import pytest

from tests.jute.factory import i8, string
from tests.tree.tables import state
from tests.tree.world import TreeHarness
from znoded.config import parse
from znoded.jute.errors import ErrorCode, Refused
from znoded.tree.commands import Command
from znoded.tree.create import check_limits
from znoded.tree.options import REPLICATED, TreeOptions
from znoded.tree.tree import Tree

OTHERS = TreeOptions(
    ttl_nodes=False,
    enforce_quota=False,
    reconfig=True,
    sasl_ids=True,
    x509_ids=True,
    children_bytes=3,
    acl_entries=2,
)


def test_a_log_is_replayed_under_its_own_options() -> None:
    tree = TreeHarness()
    client = tree.session()
    assert client.create_ttl(b"/ttl", 1000) == b"/ttl"
    for number in range(5):
        assert client.create(b"/n%d" % number) == b"/n%d" % number
    replayed = Tree(OTHERS)
    for zxid, command in enumerate(tree.log, 1):
        replayed.apply(zxid, command)
    assert state(replayed) == state(tree.raw)


def test_new_options_count_from_the_next_term_on() -> None:
    tree = TreeHarness()
    client = tree.session()
    tree.begin_term(2, options=OTHERS)
    assert client.create_ttl(b"/ttl", 1000) == ErrorCode.UNIMPLEMENTED
    assert tree.raw.options == OTHERS


def test_how_much_of_the_history_is_kept_is_everybodys_own_choice() -> None:
    kept = TreeOptions(history_bytes=1)
    assert kept.with_encoded(OTHERS.encode()).history_bytes == 1


def test_a_term_with_undecodable_options_is_a_marshalling_error() -> None:
    tree = TreeHarness()
    for options in (string(b""), string(None), string(OTHERS.encode()[:-1])):
        assert tree.command(Command.NEW_TERM, i8(5) + string(b"secret") + options) == ErrorCode.MARSHALLING_ERROR
    assert tree.raw.term == 1
    assert tree.raw.options == TreeOptions()


def test_the_replicated_options_are_taken_from_the_configuration() -> None:
    config = parse({"tree": {"reconfig": True}, "limits": {"acl_entries": 7}, "auth": {"sasl_users": {"ann": "pw"}}})
    expected = TreeOptions(reconfig=True, acl_entries=7, sasl_ids=True, history_bytes=1)
    assert TreeOptions(history_bytes=1).configured(config) == expected


def test_an_option_has_its_default_below_its_level(monkeypatch) -> None:
    monkeypatch.setitem(REPLICATED, "acl_entries", REPLICATED["acl_entries"]._replace(level=3))
    assert OTHERS.with_encoded(OTHERS.encode(2), 2).acl_entries == TreeOptions().acl_entries
    assert TreeOptions().with_encoded(OTHERS.encode(3), 3) == OTHERS


def test_a_create_may_reach_a_limit_and_not_exceed_it() -> None:
    tree = Tree(OTHERS)
    check_limits(tree, b"/zookeeper/quota/abc", 0)
    with pytest.raises(Refused):
        check_limits(tree, b"/zookeeper/quota/abcd", 0)
    assert tree.refusals == {"children_bytes": 1}
