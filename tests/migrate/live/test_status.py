"""What the status of a migration makes of the replicated state and the members' reports."""

from __future__ import annotations

import re
from dataclasses import asdict

import msgspec

from znoded.access.viewer import Viewer
from znoded.admin.responses.migration import MigrationStatus
from znoded.config.old_ensemble import OldServer
from znoded.migrate.checks.named import Check
from znoded.migrate.checks.probe import UNIDENTIFIED, UNREACHABLE
from znoded.migrate.checks.session_locator import Straggler, Strays
from znoded.migrate.checks.survey import Report, SurveyResult
from znoded.migrate.live.status import GUESSABLE, HIDDEN, problems_of, status_of, without_hidden_paths
from znoded.tree.acl import SUPER
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.migration.txns import add_session
from znoded.tree.options import TreeOptions
from znoded.tree.tree import Tree


def situation(phase=Phase.FOLLOWING, leader=(), other=(), strays=(), silent=(), servers=(), **state):
    """Return a tree with three sessions, and a survey of member 101 and its leader 102."""
    tree = Tree(TreeOptions())
    tree.migration, tree.zxid = Migration(phase, **{"is_up": True} | state), 90
    for session in (41, 42, 43):
        add_session(tree, session, 9_000)
    fields = {101: dict(other), 102: {"leads": True, **dict(leader)}}
    reports = {number: Report(number, **{"is_configured": True} | each) for number, each in fields.items()}
    return tree, SurveyResult(reports, {*reports, *silent}, Strays(list(strays)), list(servers), ["spare:1"])


def status(*phase, waived=(), **facts):
    return status_of(*situation(*phase, **facts), True, waived)


def test_the_status_has_the_keys_and_the_types_of_its_response():
    found = status(strays=[42], waived=[Check.SESSIONS], silent=[103])
    found.stragglers = [Straggler("0x2a", "client:1", "zk:2181", "server.1 (zk)", 9_000, 1, ["/lock"])]
    assert msgspec.convert(asdict(found), MigrationStatus) == asdict(found)


def test_the_status_has_the_figures_of_the_tree_and_the_leader():
    found = status(
        leader={"link_address": "zk:2888", "lag_txns": 7}, strays=[42, -1], foreign_write_ms=1234, stray_writes=5
    )
    expected = {"phase": "following", "zxid": 90, "link": "up", "link_address": "zk:2888", "lag_txns": 7, "sessions": 3}
    expected |= {"sessions_elsewhere_count": 2, "sessions_elsewhere": ["0xffffffffffffffff", "0x2a"], "stray_writes": 5}
    expected |= {"last_foreign_write_ms": 1234, "passwords_guessable": True, "warnings": [GUESSABLE]}
    assert {name: asdict(found)[name] for name in expected} == expected
    assert (status().step, status().blockers) == ("cutover", [])
    many = status(strays=range(130))
    assert (many.sessions_elsewhere_count, len(many.sessions_elsewhere)) == (130, 100)
    assert [status(is_up=False, link=each).link for each in (0, 21)] == ["down", "syncing"]
    assert re.findall(r"\d+", status(other={"is_configured": False}).warnings[1]) == ["101"]
    assert [len(status(Phase.OWN, is_up=each).warnings) for each in (False, True)] == [1, 2]


def test_each_phase_is_blocked_by_its_own_checks_and_the_first_names_the_step():
    leader = {"open_ports": {"a:1": "is open", "b:1": UNREACHABLE}, "addresses_needed": 4, "addresses_known": ["a:1"]}
    facts = {"leader": leader, "other": {"addresses_known": ["a:1", "b:1"]}, "strays": [41, 42], "silent": [105, 103]}
    facts |= {"is_up": False, "own_config": b"", "stray_writes": 5, "reason": b"lost \xff"}
    waived = []
    for step, check, pattern in [
        ("follow", Check.LINK, "connecting"),
        ("retreat", Check.RETREAT, "/zookeeper/config"),
        ("move", Check.SESSIONS, r"2 \w+ 3 "),
        ("close", Check.PORTS_CLOSED, "^a:1 is open.* 102"),
        ("close", Check.PORTS_REACHABLE, "^b:1"),
        ("list-addresses", Check.ADDRESSES, " 4 .* 2 .*a:1, b:1"),
        ("cutover", Check.MEMBERS, " 103, 105 "),
    ]:
        found = status(waived=waived, **facts)
        assert (found.step, list(found.waived_checks)) == (step, [each.label for each in waived])
        assert re.search(pattern, *found.failed_checks[check.label])
        waived.append(check)
    assert (found.open_ports, found.next, len(found.blockers)) == (["a:1", "b:1"], "znoded migrate cutover", 1)
    for phase, step, checks, pattern in [
        (Phase.OWN, "finish", ["stray-writes", "ports-closed"], "ALARM.* 5 .*ALARM: a:1"),
        (Phase.FROZEN, "start-zookeeper", ["link"], "connecting"),
        (Phase.DIVERGED, "decide", ["diverged"], "lost \ufffd"),
    ]:
        found = status(phase, **facts)
        assert (found.step, list(found.failed_checks), found.open_ports) == (step, checks, ["a:1"])
        assert re.search(pattern, " ".join(found.blockers))
        assert bool(status(phase, waived=set(Check), **facts).blockers) == (phase is Phase.FROZEN)


def test_a_missing_link_is_explained_by_the_leader():
    for leader, named in [
        ({"leads": False}, "no leader"),
        ({"is_configured": False}, "102"),
        ({"link_problem": "TLS"}, "TLS"),
    ]:
        assert named in status(is_up=False, leader=leader).blockers[0]


def test_a_member_that_reached_a_port_is_believed_over_one_that_did_not():
    found = status(Phase.OWN, other={"open_ports": {"a:1": UNIDENTIFIED}}, leader={"open_ports": {"a:1": UNREACHABLE}})
    assert re.search("^a:1.* 101", *found.failed_checks["ports-closed"])


def test_writes_are_uncounted_only_while_a_link_syncs_after_the_cutover():
    for phase, is_up, address, is_uncounted in [
        (Phase.OWN, False, "zk:1", True),
        (Phase.OWN, True, "zk:1", False),
        (Phase.OWN, False, "", False),
        (Phase.FROZEN, False, "zk:1", False),
    ]:
        problems = dict(problems_of(*situation(phase, {"link_address": address}, is_up=is_up)))
        assert (Check.STRAY_WRITES in problems) == is_uncounted


def test_a_retreat_needs_more_than_half_of_the_voters_with_a_client_port():
    for voters, observers, serving, missing in [
        ("abc", "de", "ab", ""),
        ("abcd", "e", "abe", "cd"),
        ("", "abc", "a", "bc"),
        ("abc", "", ["a", "spare"], ""),
    ]:
        servers = [OldServer(ord(each), "", each in observers, (f"{each}:1", "z:2")) for each in voters + observers]
        leader = {"serving": {f"{each}:1": False for each in serving}, "open_ports": {"c:1": "is standalone"}}
        problems = problems_of(*situation(leader=leader, servers=[*servers, OldServer(9, "")]))
        texts = [text for check, text in problems if check is Check.PORTS_OPEN]
        assert [(re.search(r"(\w):\d", each)[1], "standalone" in each) for each in texts] == [
            (each, each == "c") for each in missing
        ]


def test_a_migration_that_began_or_ended_during_the_survey_has_no_step():
    tree, surveyed = situation(strays=[41])
    assert status_of(tree, None, False, ()).step == "none"
    tree.migration = None
    for is_configured in (False, True):
        found = status_of(tree, surveyed, is_configured, ())
        assert (found.phase, found.step, len(found.warnings), list(problems_of(tree, surveyed))) == (
            "none",
            "none",
            is_configured,
            [],
        )


def test_a_path_is_shown_only_to_a_caller_who_could_list_its_parent():
    paths = ["'/a'", "'/gone/a'", "'/cut sho"]
    for viewer, shown in [(None, 0), (Viewer(()), 1), (Viewer((SUPER,)), 3)]:
        answer = without_hidden_paths({"texts": [*paths, 7]}, situation()[0], viewer)
        assert answer == {"texts": [*paths[:shown], *[HIDDEN] * (3 - shown), 7]}


def test_one_member_is_enough_to_block_the_cutover_whether_it_leads_or_not():
    for check, seen in [
        ("addresses", {"addresses_needed": 2, "addresses_known": ["a:1", "a:1"]}),
        ("ports-closed", {"open_ports": {"a:1": UNIDENTIFIED}}),
        ("ports-reachable", {"open_ports": {"a:1": UNREACHABLE}}),
    ]:
        assert list(status(leader=seen).failed_checks) == list(status(other=seen).failed_checks) == [check]
    tree, surveyed = situation(silent=[103])
    surveyed.members.remove(101)
    assert list(status_of(tree, surveyed, True, ()).failed_checks) == ["members"]


def test_a_link_that_still_syncs_blocks_the_cutover():
    assert list(status(is_up=False, link=21, leader={"link_address": "zk:1"}).failed_checks) == ["link"]


def test_every_path_of_a_text_is_hidden_from_an_ordinary_login_whatever_its_quotes():
    text = " ".join(map(repr, ("/a", "/gone/a", "/gone/it's", "/gone/'\"", "/b")))
    shown = without_hidden_paths(text, situation()[0], Viewer(((b"digest", b"super:hash"),)))
    assert shown == f"'/a' {HIDDEN} {HIDDEN} {HIDDEN} '/b'"
