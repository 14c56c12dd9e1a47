"""What the state digest covers, the alarms, and the comparison of two states."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.tree.tables import Checkpoint, use_everything
from tests.tree.work import attributes_of
from tests.tree.world import SECRET, TreeHarness, world
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Perm
from znoded.tree import alarms, tables
from znoded.tree.alarms import Alarm
from znoded.tree.differences import State, differences
from znoded.tree.proposals import new_term
from znoded.tree.sessions import Session
from znoded.tree.tenants.state import Tenants
from znoded.tree.tree import Tree

ALARM = Alarm(b"member 2", 7, 1000)
#: Attributes of a tree that are computed from compared ones when a checkpoint is loaded.
DERIVED = {"children", "children_bytes", "quotas", "kept", "keyspace_bytes", "base"}
DERIVED |= {"overhead_bytes", "memory_limit_bytes", "quota_paths", "indexes", "shared_acls", "child_lists"}
#: Those that may differ between members, or last for one command.
LOCAL = {
    "pulse",
    "shown_config",
    "refusals",
    "quota_refusals",
    "txn_refusals",
    "keyspace_refusals",
    "history",
    "jumps",
    "events",
    "time_ms",
    "undo",
}
LOCAL |= {"dirty", "dirty_bytes", "large", "largest_bytes", "_encoded_sender", "_sender", "author"}


def at_level(level=Level.SAFETY):
    tree = TreeHarness()
    assert tree.apply(new_term(tree.now_ms, 1, SECRET, tree.raw.options, level)) == (0, b"")
    return tree


def used():
    tree = at_level()
    return tree, use_everything(tree)


def state_of(tree):
    return State(tree.raw.zxid, tables.take_everything(tree.raw))


def digest_input(tree):
    changes = tables.take_everything(tree)
    return [changes[table] for table in tables.COMPARED], tables.compared_meta(tree)


OTHER_VALUES = {
    "nodes": lambda tree: {**tree.nodes, b"/a": tree.nodes[b"/a"].replace(b"data", b"dada")},
    "created": lambda tree: {**tree.created, b"/c": 9},
    "acls": lambda tree: {**tree.acls, b"/a": world(Perm.READ)},
    "kinds": lambda tree: {**tree.kinds, b"/t": 1001},
    "sessions": lambda tree: {},
    "receipts": lambda tree: dict.fromkeys(tree.sessions, 1),
    "alarms": lambda tree: {ALARM.subject: ALARM},
    "options": lambda tree: replace(tree.options, acl_entries=5),
    "tenants": lambda tree: Tenants(tree, 1),
    "moves": lambda tree: SimpleNamespace(meta=lambda: {b"moves": b"other"}),
    "migration": lambda tree: SimpleNamespace(encode=lambda: b"other"),
    "voter_memory": lambda tree: {1: 1},
    "session_numbers": lambda tree: {9: 9},
    "level": lambda tree: Level.TENANT_MOVES,
    "level_version": lambda tree: "other",
    **dict.fromkeys(("cell_secret", "membership"), lambda tree: b"other"),
    **dict.fromkeys(("zxid", "term", "config_version"), lambda tree: 999),
    **dict.fromkeys(("keyspace_limit_bytes", "keyspace_default_bytes"), lambda tree: 999),
}


def test_each_attribute_of_a_tree_is_compared_derived_or_local():
    assert attributes_of(Tree()) == {*OTHER_VALUES, *DERIVED, *LOCAL}


def test_each_attribute_of_a_tree_and_of_its_history_has_a_slot():
    tree = used()[0].raw
    assert vars(tree) == vars(tree.history.log) == {}


@pytest.mark.parametrize("name", OTHER_VALUES)
def test_the_digest_covers(name):
    tree = used()[0].raw
    before = digest_input(tree)
    setattr(tree, name, OTHER_VALUES[name](tree))
    assert digest_input(tree) != before


@pytest.mark.parametrize("name", sorted(set(Session.__slots__) - {"id", "ephemerals", "ephemeral_bytes"}))
def test_the_digest_covers_of_a_session(name):
    tree = used()[0].raw
    before = digest_input(tree)
    (session,) = tree.sessions.values()
    setattr(session, name, bytes(16) if name == "password" else getattr(session, name) + 1)
    assert digest_input(tree) != before


def test_changes_for_the_digest_of_a_proxy_are_taken_once():
    tree, client = used()
    tables.take_compared(tree.raw)
    client.delete(b"/t")
    assert tables.take_compared(tree.raw)[tables.KINDS] == {b"/t": None}
    assert not any(tables.take_compared(tree.raw).values())


def test_an_alarm_keeps_its_first_finding_and_is_stored():
    tree, checkpoint = at_level(), Checkpoint()
    for alarm in (ALARM, ALARM._replace(log_index=8)):
        assert tree.apply(alarms.raise_command(alarm)) == (0, b"")
    checkpoint.write(tree.raw.take_changes())
    assert checkpoint.load().alarms == {ALARM.subject: ALARM}


def test_clearing_spares_alarms_that_the_operator_has_not_seen():
    tree, other, later = at_level(), ALARM._replace(subject=b"proxy a"), ALARM._replace(log_index=9)
    clear = alarms.clear_command(0, [ALARM])
    for command in (alarms.raise_command(ALARM), alarms.raise_command(other), clear):
        tree.apply(command)
    assert list(tree.raw.alarms.values()) == [other]
    tree.apply(alarms.raise_command(later))
    tree.apply(clear)
    assert list(tree.raw.alarms.values()) == [other, later]


def test_alarms_are_limited_in_number_and_size():
    tree = at_level()
    for number in range(alarms.ALARMS_LIMIT + 1):
        tree.apply(alarms.raise_command(ALARM._replace(subject=b"%d" % number + b"x" * 1000)))
    assert list(map(len, tree.raw.alarms)) == [alarms.SUBJECT_BYTES_LIMIT] * alarms.ALARMS_LIMIT


def test_an_alarm_needs_its_feature_level_and_a_whole_record():
    tree = at_level(Level.TENANT_MOVES)
    assert tree.apply(alarms.raise_command(ALARM))[0] == ErrorCode.UNIMPLEMENTED
    assert at_level().apply(alarms.raise_command(ALARM)[:-1])[0] == ErrorCode.MARSHALLING_ERROR
    assert not tree.raw.alarms


def test_differences_at_one_zxid_name_all_but_the_data():
    (right, _), (wrong, _) = used(), used()
    for name in ("nodes", "created", "acls", "sessions"):
        setattr(wrong.raw, name, OTHER_VALUES[name](wrong.raw))
    del wrong.raw.kinds[b"/t"]
    lines = list(differences(state_of(wrong), state_of(right)))
    assert lines[0].startswith("znode /a: data checksum ")
    assert "dada" not in lines[0]
    assert lines[1:] == [
        "ACL of /a: differs",
        "sequence counter of /c: differs",
        "TTL or container mark of /t: only in the second",
        "session 0xfaffffffffffffbe differs",
    ]


def test_what_was_written_in_between_is_no_difference():
    (older, _), (newer, client) = used(), used()
    client.set(b"/t", b"later")
    client.set_acl(b"/c", world(Perm.READ))
    client.create(b"/new")
    for name in (b"/zookeeper_limits", b"/zookeeper_stats", b""):
        assert client.delete(b"/zookeeper/quota/q" + name) == 0
    assert list(differences(state_of(older), state_of(newer))) == []
    older.raw.nodes[b"/a/only"] = older.raw.nodes[b"/q"]
    assert list(differences(state_of(newer), state_of(older))) == ["znode /a/only: only in the second"]
