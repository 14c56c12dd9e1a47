"""The requests of `znoded rebalance`, their pace, and each reason to stop."""

import json

import pytest

from tests.cli.cluster.reports import cluster
from tests.cli.scripted import marks, numbers, refusal, rows

COUNT, MOVE = "/rebalance/count", "/rebalance/move"


def counts(*connections, api=(0, 0, 0), holds="nothing"):
    """Return a count in which None stands for a member that is down."""
    members = []
    for number, count in enumerate(connections, 1):
        movable = {f"0x{number}{each}": holds for each in range(count or 0)}
        row = {"connections": count, "api_connections": api[number - 1], "movable": movable, "problem": None}
        members.append({"member": number} | ({"problem": "<down>"} if count is None else row))
    return {"members": members}


@pytest.fixture
def run(scripted, monkeypatch):
    monkeypatch.setattr("znoded.cli.cluster.rebalance.time", scripted.clock)
    scripted.routes |= {MOVE: {"back": {}, "missing": [], "api_connections": 3}, "/members": cluster()}

    def run(answers, *options):
        """Return the report, and the query and the body of each move."""
        scripted.routes[COUNT], scripted.requests = answers, []
        done = scripted.znoded("rebalance", "--json", *options)
        report = json.loads(done.out)
        assert done.status == bool(report["stopped"])
        return report, [each[2:] for each in scripted.requests if each[1] == MOVE]

    return run


def test_sessions_leave_the_fullest_member_until_the_counts_are_even(scripted, run):
    scripted.routes[MOVE]["back"] = {"0x10": 2}
    report, moves = run([counts(5, 3, 4), counts(4, 4, 4)], "--min-timeout", 7)
    assert moves == [({"within_ms": "50"}, {"sessions": ["0x10"]})]
    assert scripted.requests[0][2] == {"min_timeout_ms": "7000"}
    assert (report["closed"], report["even"], report["stopped"]) == (1, True, None)
    found = [(each["before"], each["excess"], each["after"]) for each in report["members"]]
    assert found == [(5, 1, 4), (3, 0, 4), (4, 0, 4)]


def test_options_that_leave_all_connections_alone(scripted, run):
    for options, is_even, is_stopped in [
        (["--dry-run"], False, False),
        (["--spare-ephemerals"], False, True),
        (["--tolerance", 100], True, False),
        ([2, 3], True, False),
    ]:
        report, moves = run(counts(9, 6, 6, holds="locks"), *options)
        assert (moves, report["even"], bool(report["stopped"])) == ([], is_even, is_stopped), options
    assert [each["member"] for each in report["members"]] == [2, 3]
    assert rows(scripted.znoded.ok("rebalance", "--dry-run")) == [["1", "9", "2"], ["2", "6", "0"], ["3", "6", "0"]]
    assert numbers(scripted.znoded.fails("rebalance", 2, 8)) == [8]
    scripted.routes[COUNT] = refusal(404)
    assert scripted.server.admin_url in scripted.znoded.fails("rebalance")


def test_api_connections_are_closed_once_at_the_rate_and_within_the_time_limit(scripted, run):
    before, after, began_ms = counts(2, 2, 2, api=(0, 15, 0)), counts(2, 2, 2, api=(0, 14, 0)), scripted.clock.now_ms
    report, moves = run([before, after], "--rate", 4)
    assert moves == [({"within_ms": str(250 * each)}, {"api_connections": {"2": each}}) for each in (4, 4, 2)]
    assert (report["api_closed"], scripted.clock.now_ms - began_ms) == (9, 2500)
    assert [report["members"][1][f"api_{key}"] for key in ("before", "excess", "after")] == [15, 10, 14]
    report, moves = run(before, "--rate", 4, "--time-limit", 1.5)
    assert (len(moves), "--time-limit" in report["stopped"]) == (2, True)


def test_it_stops_at_the_first_trouble(scripted, run):
    for then, missing, named in [
        (counts(8, 1, None), [], "<down>"),
        (counts(8, 1), [], "member 3"),
        (refusal(503), [], "<refused>"),
        (counts(8, 0, 0), ["0x10"], "0x10"),
    ]:
        scripted.routes[MOVE]["missing"] = missing
        report, moves = run([counts(9, 0, 0), then])
        assert (len(moves), named in report["stopped"], report["even"]) == (1, True, False), named
    report, moves = run(counts(9, None, None))
    assert (moves, bool(report["stopped"]), report["even"]) == ([], True, False)
    assert marks(scripted.znoded("rebalance").err) == ["down", "down"]


def test_no_client_is_sent_towards_a_silent_port(scripted, run):
    for port, is_safe in (TimeoutError(), False), (ConnectionRefusedError(), True), ({}, True):
        scripted.words |= {2182: TimeoutError(), 2183: port}
        report, moves = run([counts(5, 3, None), counts(4, 4, None)])
        assert (bool(moves), not report["stopped"], report["even"]) == (is_safe,) * 3, port
    scripted.routes["/members"] = cluster(m3={"client": ""})
    assert run(counts(5, 3, None))[1] == []


def test_the_text_has_each_step_and_the_counts_before_and_after(scripted, run):
    scripted.routes[MOVE]["back"] = {"0x10": 2}
    scripted.routes[COUNT] = [counts(5, 3, api=(12, 6)), counts(4, 4, api=(12, 6)), counts(4, 4, api=(9, 7))]
    done = scripted.znoded("rebalance")
    assert (numbers(done.out), numbers(done.err)[-3:]) == ([1, 5, 4, 12, 9, 2, 3, 4, 6, 7, 1, 3], [1, 4, 4])


def test_a_member_that_no_client_reaches_is_named(scripted, run):
    scripted.routes[MOVE]["back"] = {"0x10": 2}
    report, _ = run([counts(5, 3, 0), counts(4, 4, 0, holds="locks")], "--spare-ephemerals")
    assert numbers(report["stopped"]) == [3]
