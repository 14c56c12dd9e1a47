"""What a following member notes of ZooKeeper's writes, and what `verify` makes of the members' notes."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest
from twisted.internet.testing import MemoryReactorClock

from tests.jute.factory import i4
from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import ENSEMBLE, Migrating
from tests.server.harness import HandReplica, set_data
from tests.support.naming import Naming
from tests.tree.following import CHECK, OLD, failed, multi
from tests.tree.tenants import KEY, onboard
from tests.tree.world import TreeHarness, only
from znoded.cli.migrate.client import rehearsal_lines
from znoded.config import parse
from znoded.config.schema import MigrateConfig
from znoded.config.zoo_cfg import Translation
from znoded.daemon.member import assemble_member
from znoded.jute.ops import Op
from znoded.jute.txns import Create, CreateSession, Delete, SetAcl, SetData, Txn
from znoded.member.replication import replica_options
from znoded.migrate.checks.named import Check
from znoded.migrate.checks.refusals import RULES, Rules
from znoded.migrate.checks.rehearsal import Rehearsal, judge_rehearsal
from znoded.migrate.live.control import StepRefused
from znoded.server.state import tree_options
from znoded.tree.acl import OPEN_ACL

QUOTA = b"/zookeeper/quota/q"
LIMITS = {"children_bytes": 1024, "acl_entries": 2, "keyspace_bytes": 12_000}
ACLS = (*[OPEN_ACL] * 6, only(b"ip", b"::1") + OPEN_ACL, only(b"sasl", b"app") + OPEN_ACL)
ACLS += (only(b"ip", b"::1") + only(b"ip", b"::2") + OPEN_ACL,)


def test_the_rules_refuse_what_the_tree_refuses_and_nothing_else():
    config, seen = parse({"limits": LIMITS, "tree": {"ttl_nodes": False}}), set()
    for seed in range(5):
        chance, tree, rules = random.Random(seed), TreeHarness(), Rules(config)
        client = onboard(tree, max_znodes=4, max_value_bytes=500, secrets="refuse")
        tree.raw.options, tree.raw.keyspace_limit_bytes = tree_options(config), LIMITS["keyspace_bytes"]
        for path in (b"/q", b"/t", b"/u", QUOTA, QUOTA + b"/zookeeper_stats"):
            client.create(path)
        client.create(QUOTA + b"/zookeeper_limits", b"countHardLimit=4,byteHardLimit=1500")
        for _ in range(300):
            path = b"/%c/%d" % (chance.choice(b"qtu"), chance.randrange(8)) + chance.choice((b"", b"n" * 300, b"\x1f"))
            data, acl = chance.choice((b"", bytes(400), bytes(1200), KEY)), chance.choice(ACLS)
            is_rare = chance.random() < 0.2
            if path not in tree.raw.nodes and is_rare:
                change, write = Create(Op.CREATE_TTL, path, b"", OPEN_ACL, False, 0, 1), (client.create_ttl, path, 1)
            elif path not in tree.raw.nodes:
                change, write = Create(Op.CREATE, path, data, acl, False, 0, 0), (client.create, path, data, 0, acl)
            elif is_rare:
                change, write = Delete(path), (client.delete, path)
            elif chance.random() < 0.5:
                change, write = SetAcl(path, acl, 0), (client.set_acl, path, acl)
            else:
                change, write = SetData(path, data, 0), (client.set, path, data)
            broken, result = set(rules.broken_by(tree.raw, change)), write[0](*write[1:])
            assert bool(broken) == (isinstance(result, int) and result != 0), (seed, change, result)
            seen |= broken
    assert RULES.keys() - seen == {"frame_bytes", "sessions", "tenant_policy"}


def test_sessions_and_the_path_of_policies_are_judged_too():
    tree, rules = TreeHarness(), Rules(parse({"limits": {"sessions": 1}}))
    assert list(rules.broken_by(tree.raw, CreateSession(10_000))) == []
    tree.session()
    assert list(rules.broken_by(tree.raw, CreateSession(10_000))) == ["sessions"]
    assert list(rules.broken_by(tree.raw, Delete(b"/zookeeper/tenants/mine"))) == ["tenant_policy"]


def test_a_write_that_would_be_refused_is_applied_and_blocks_the_cutover_until_it_is_waived():
    cell = Migrating().snap()
    for path in (b"/q", QUOTA, QUOTA + b"/zookeeper_stats"):
        cell.inform(files.create(path))
    cell.inform(files.create(QUOTA + b"/zookeeper_limits", b"countHardLimit=2"))
    cell.inform(multi(CHECK))
    cell.inform(multi(files.create(b"/q/a"), files.create(b"/q/b"), failed(-101)))
    verdict = cell.step(cell.control.verify())
    assert (verdict.problems, verdict.rehearsal["writes"]) == ([], 4)
    cell.inform(multi(*(files.create(b"/q/%d" % number) for number in range(3))))
    verdict = cell.step(cell.control.verify())
    assert verdict.rehearsal["refused"] == {"quota": {"writes": 1, "path": "'/q/1'", "zxid": cell.tree.zxid}}
    assert (b"/q/2" in cell.tree.nodes, cell.tree.quota_refusals.total()) == (True, 0)
    with pytest.raises(StepRefused) as refused:
        cell.step(cell.control.cutover())
    assert list(refused.value.failed_checks) == ["rehearsal"]
    cell.step(cell.control.cutover(waive={Check.REHEARSAL}), cell.answer)
    assert cell.tree.orders_writes


def test_short_timeouts_are_named_and_do_not_fail():
    cell = Migrating().snap()
    for session, timeout_ms in ((OLD, 6_000), (OLD + 1, 30_000)):
        cell.inform((Op.CREATE_SESSION, i4(timeout_ms)), session, cxid=0)
    verdict = cell.step(cell.control.verify())
    assert (verdict.problems, any("1 sessions have timeouts below" in note for note in verdict.notes)) == ([], True)
    assert f"short timeout:    6000 ms, session {OLD:#x}" in rehearsal_lines(verdict.rehearsal)


@pytest.mark.parametrize(("was_taken", "op"), [(False, Op.MULTI), (True, Op.SET_DATA)])
def test_a_request_of_an_unproven_size_ends_the_link_only_once(was_taken, op):
    cell, value = Migrating(replace(ENSEMBLE, max_buffer_bytes=4 << 20)).snap(), bytes(3 << 20)
    cell.member.pipeline.limit_frames(4 << 20)
    if was_taken:
        cell.inform(files.set_data(b"/", value, 1))
    for expected in (Op.SET_DATA, op):
        cell.client().send(set_data(1, b"/", value))
        assert [each[2] for each in cell.requests()] == [expected]
        cell.hang_up()
        cell.snap()


def report_of(tree, table, times_ms=()):
    rehearsal = Rehearsal(tree, parse(table), Translation("", {}))
    for zxid, time_ms in enumerate(times_ms, 1):
        change = SetData(b"/", bytes(zxid * 500), zxid)
        rehearsal.note(Txn(OLD, 1, zxid, time_ms, Op.SET_DATA, (change,), None), change)
    return rehearsal.report()


def test_the_strictest_member_and_the_highest_load_count():
    tree = TreeHarness().raw
    reports = {
        1: report_of(tree, {}, (1_000, 2_000, 2_500, 2_999, 3_000)),
        2: report_of(tree, {"limits": {"frame_bytes": 1024}}, (1_000, 2_000, 2_500)),
    }
    reports[2]["problems"].append(("logins", "it differs"))
    problems, _, figures = judge_rehearsal(tree, reports, {})
    assert [each.check for each in problems] == [Check.LOGINS, Check.REHEARSAL]
    assert (problems[0].text, "raise limits.frame_bytes" in problems[1].text) == ("member 2: it differs", True)
    assert (figures["writes"], figures["peak_writes_per_second"], figures["largest_request_bytes"]) == (5, 3, 2521)


def test_a_member_counts_each_write_once_and_keeps_the_last_that_broke_each_rule():
    place, service = TreeHarness(), Translation("", {}, table={"tick_ms": 2000, "auth": {"skip_acl": True}})
    place.session()
    limits = {"frame_bytes": 1024, "sessions": 1, "connections": 70, "connections_per_address": 60}
    rehearsal = Rehearsal(place.raw, parse({"limits": limits}), service)
    writes = [
        (4_999, Op.SET_DATA, SetData(b"/a", bytes(1002), 1)),
        (5_000, Op.SET_DATA, SetData(b"/b", bytes(2000), 1)),
        (5_001, Op.SET_DATA, SetData(b"/c", bytes(2000), 1)),
        (5_500, Op.RECONFIG, SetData(b"/zookeeper/config", bytes(3000), 1)),
        (5_600, Op.MULTI, Delete(b"/d"), SetData(b"/e", bytes(966), 1)),
        (5_999, Op.CREATE_SESSION, CreateSession(4000)),
        (6_000, Op.DELETE, Delete(b"/f")),
    ]
    for zxid, (time_ms, op, *changes) in enumerate(writes, 21):
        for change in changes:
            rehearsal.note(Txn(OLD, 1, zxid, time_ms, op, tuple(changes), None), change)
    assert rehearsal.largest_request_bytes == 2022
    assert rehearsal.report() == {
        "problems": [("max-buffer", Naming(1024)), ("logins", Naming("auth.skip_acl"))],
        "notes": [Naming("limits.connections", 70)],
        "load": load(6, 4_999, 4, 2022, "'/b'"),
        "refused": {"frame_bytes": refusals(3, "'/d'", 25), "sessions": refusals(1, Naming("session"), 26)},
        "connections_per_address": 60,
        "connections": 70,
    }


def load(*values):
    names = "writes", "since_ms", "peak_writes_per_second", "largest_request_bytes", "largest_request_path"
    return dict(zip(names, values, strict=True))


def refusals(writes, path, zxid):
    return {"writes": writes, "path": path, "zxid": zxid}


def test_reports_are_merged_by_their_maxima_and_name_the_members_that_differ():
    tree, worst = TreeHarness().raw, {"later rule": refusals(2, "/c", 7), "quota": refusals(9, "/a", 0x1F)}
    plain, some = report_of(tree, {}) | {"notes": ["all"]}, {"problems": [("tls", "two")], "notes": ["all", "some"]}
    reports = {
        6: plain | some | {"load": load(5, 300, 40, 11, "/x"), "refused": worst},
        5: plain | {"load": load(90, 200, 3, 12, "/y"), "problems": [("later check", "one")]},
        4: plain | some | {"load": load(7, 100, 2, 800, "/z"), "refused": {"quota": refusals(8, "/b", 0x2F)}},
    }
    problems, notes, figures = judge_rehearsal(tree, reports, {})
    assert problems == [
        (Check.TLS, Naming(4, 6, "two", without=[5])),
        (Check.SETTINGS, Naming(5, "one")),
        (Check.REHEARSAL, Naming(2, "/c", "0x7", "later rule")),
        (Check.REHEARSAL, Naming(9, "/a", "0x1f", "tree.enforce_quota")),
    ]
    assert notes == ["all", Naming(4, 6, "some")]
    assert figures == figures | load(90, 200, 40, 800, "/z") | {"refused": worst}


def test_the_twenty_busiest_addresses_and_shortest_timeouts_are_shown_and_all_are_counted():
    place = TreeHarness()
    for number in range(30, 0, -1):
        place.session(-number, timeout_ms=15_007 - number)
    hosts = {-number: f"host{min(number, 22)}" for number in range(1, 28)} | {5: "ended"}
    problems, notes, figures = judge_rehearsal(place.raw, {}, hosts)
    assert (problems, notes) == ([], [Naming(23, 15_000)])
    assert figures == load(0, 0, 0, 0, "") | {
        "refused": {},
        "clients_by_address": {"host22": 6} | {f"host{number}": 1 for number in range(3, 22)},
        "addresses": 22,
        "clients_without_address": 3,
        "short_timeouts": [
            {"session": hex((1 << 64) - number), "timeout_ms": 15_007 - number, "address": hosts.get(-number, "")}
            for number in range(30, 10, -1)
        ],
        "short_timeouts_count": 23,
    }


def test_the_clients_must_fit_at_the_members_together():
    place = TreeHarness()
    for number in range(1, 13):
        place.session(number)
    hosts, plain = {number: "busy" if number > 3 else "quiet" for number in range(1, 11)}, report_of(place.raw, {})
    for key, limits, *named in [
        ("connections_per_address", (1, 1), "busy", 7, 2),
        ("connections_per_address", (2, 4), "busy", 7, 6),
        ("connections_per_address", (3, 4)),
        ("connections_per_address", (0, 4)),
        ("connections", (5, 6), 12, 11),
        ("connections", (5, 7)),
    ]:
        reports = {member: plain | {key: limit} for member, limit in enumerate(limits)}
        expected = [(Check.CONNECTIONS, Naming(*named, f"limits.{key}"))] * bool(named)
        assert judge_rehearsal(place.raw, reports, hosts).problems == expected


def test_a_member_without_a_report_of_its_settings_fails_the_verification(monkeypatch):
    cell = Migrating().snap()
    monkeypatch.setattr(cell.follower.rehearsal, "report", dict)
    (problem,) = cell.step(cell.control.verify()).problems
    assert (problem.check, "its settings are not compared" in problem.text) == (Check.SETTINGS, True)


def test_a_member_tells_the_other_founders_whether_it_has_migrate():
    plain = parse({"cluster": {"members": {"1": {"peer": "0.0.0.0:2888"}, "2": {"peer": "two:2888"}}}})
    options = replica_options(replace(plain, migrate=MigrateConfig("zoo.cfg")))
    assert options.table.response != replica_options(plain).table.response
    assert options.with_own_line("server.1=one:2888:3888").table.migrates


def test_a_member_with_migrate_serves_nobody_in_an_empty_cluster_that_was_founded_without():
    config = replace(parse({}), migrate=MigrateConfig("zoo.cfg"))
    member = assemble_member(config, MemoryReactorClock(), HandReplica).server.front_end
    tree = TreeHarness()
    tree.raw = member.tree
    tree.begin_term(1)
    member.availability.serving = member.backend.has_leader = True
    assert member.availability.rejects_clients
    assert member.role.readiness().result.startswith("this member has [migrate]")
    tree.session().create(b"/data")  # then [migrate] is for `export --live`
    assert not member.availability.rejects_clients
