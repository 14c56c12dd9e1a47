"""A survey of the members: who answers, what each reports, and which answers count."""

import json
from types import SimpleNamespace

import pytest

from tests.migrate.checks.members import Members
from tests.support.naming import Naming
from znoded.migrate.checks.old_ports import PortScan
from znoded.migrate.checks.session_locator import Strays
from znoded.migrate.checks.survey import Report, SurveyResult
from znoded.migrate.live.link import Stage
from znoded.tree.migration.state import ELSEWHERE, Phase


@pytest.fixture
def cluster():
    return Members()


def connection(session_id, owns_session=True, has_ended=False):
    return SimpleNamespace(session_id=session_id, owns_session=owns_session, has_ended=has_ended)


def test_each_member_reports_its_ports_and_clients_and_the_leader_also_the_link_and_the_hosts(cluster):
    for session_id, address in {5: "a:1", 6: "a:2", 7: "b:3", 8: "", 4: "untracked:1"}.items():
        cluster.session(session_id, address)
    del cluster.leader.sessions[4]
    cluster.session(9, "c:4", ELSEWHERE)
    cluster.leader.admission = [connection(5), connection(6, owns_session=False), connection(7, has_ended=True)]
    cluster.third.admission = [connection(each) for each in (4, 6, 7, 8)]
    cluster.asker.sight, cluster.third.sight = PortScan(serving={"x": True}), PortScan(serving={"y": False})
    reports = {
        101: Report(101, True, [5], {"notes": []}, True, "zk:2888", "slow", 17, {"a": [5, 6], "b": [7]}),
        102: Report(102, True, [], {"notes": []}, serving={"x": True}),
        103: Report(103, False, [4, 6, 7, 8], serving={"y": False}),
    }
    surveyed = cluster.survey()
    assert surveyed == SurveyResult(reports, {101, 102, 103}, Strays([9], {9: "c:4"}), ("a server",), ("an address",))
    assert (surveyed.serving, surveyed.client_hosts) == ({"x": True, "y": False}, {5: "a", 6: "a", 7: "b"})


@pytest.mark.parametrize("phase", [Phase.OWN, Phase.FROZEN, None])
def test_sessions_are_surveyed_only_while_following_and_ports_only_during_a_migration(cluster, phase):
    cluster.session(5, "a:1")
    cluster.session(6, "a:2", ELSEWHERE)
    cluster.leader.admission, cluster.leader.sight = [connection(5)], PortScan(serving={"x": True})
    cluster.tree.migration.phase = phase
    cluster.tree.migration = phase and cluster.tree.migration
    surveyed = cluster.survey()
    assert (surveyed.strays, surveyed.reports[101].sessions, surveyed.client_hosts) == (Strays(), [], {})
    assert bool(surveyed.serving) == bool(phase)


def test_the_leader_reports_a_link_that_syncs_is_down_or_is_not_configured(cluster):
    cluster.link.stage = Stage.SYNC
    assert cluster.survey().reports[101].link_problem == Naming("zk:2888", 4321)
    cluster.leader.follower.link = None
    assert cluster.survey().reports[101] == Report(101, True, [], {"notes": []}, True, "zk:2888", "slow", 0)
    cluster.leader.leads, cluster.third.leads = False, True
    assert cluster.survey().reports[103] == Report(103, False, leads=True)


def test_a_silent_member_is_missing_after_six_seconds_and_no_earlier_or_late_answer_counts(cluster):
    cluster.survey()
    cluster.third.serving = cluster.asker.serving = False
    cluster.clock.callLater(1, cluster.apply, cluster.third.proposed[0])
    surveyed = cluster.survey(takes_s=6)
    cluster.third.serving = True
    cluster.apply(cluster.asker.proposed[-1])
    cluster.clock.advance(0)
    assert (sorted(surveyed.reports), surveyed.members) == ([101, 102], {101, 102, 103})


def test_a_session_that_begins_during_a_survey_is_no_stray(cluster):
    cluster.clock.callLater(0, cluster.session, 5)
    assert cluster.survey().strays == Strays()


@pytest.mark.parametrize("is_standalone", [False, True])
def test_a_member_that_is_alone_or_cut_off_asks_nobody(cluster, is_standalone):
    cluster.asker.standalone = cluster.asker.reaches_leader = is_standalone
    if is_standalone:
        cluster.members.clear()
    surveyed = cluster.survey()
    assert (list(surveyed.reports), cluster.asker.proposed) == ([102], [])
    assert surveyed.members == ({102} if is_standalone else {101, 102, 103})


def test_the_notes_of_other_versions_are_read_as_far_as_they_are_understood(cluster):
    def answer():
        for payload in (b"\xff", b"7", b"[]", b'{"locate": [1]}', b'{"locate": ["x"], "token": ""}'):
            cluster.apply(payload)
        questions = [json.loads(cluster.asker.proposed[0])["question"]]
        reports = [{"report": {"member": each, "is_configured": True, "new": 1}} for each in (104, 103)]
        for rest in ({}, {"report": {}}, *reports):
            cluster.apply(json.dumps({"answers": questions} | rest).encode())

    cluster.third.serving = False
    cluster.clock.callLater(1, answer)
    assert cluster.survey(takes_s=1).reports[103] == Report(103, True)


def test_a_member_that_replays_old_questions_answers_the_last_sixteen_in_one_note(cluster):
    for first, count in ((0, 20), (20, 2)):
        for number in range(first, first + count):
            cluster.apply(b'{"question": "%d"}' % number)
        cluster.clock.advance(0)
    answers = [list(map(int, json.loads(each)["answers"])) for each in cluster.third.proposed]
    assert answers == [list(range(4, 20)), [20, 21]]
