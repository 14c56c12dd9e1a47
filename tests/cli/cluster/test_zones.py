"""What `check-config` and `status` say about zones, priorities and unfit members."""

from __future__ import annotations

import json
from unittest.mock import patch

import pytest

from tests.cli.cluster.reports import cluster
from znoded.cli.cluster.zones import Voter, survives_zone_loss
from znoded.command import main


@pytest.mark.parametrize(
    ("zones", "verdicts"),
    [
        ("---", {}),
        ("a", {"a": False}),
        ("abc", {"a": True, "b": True, "c": True}),
        ("aab", {"a": False, "b": True}),
        ("aabb", {"a": False, "b": False}),
        ("abC", {"a": False, "b": False, "c": True}),
        ("Aabbc", {"a": True, "b": False, "c": True}),
        ("ab-", {"a": None, "b": None}),
        ("aa-", {"a": False}),
        ("aabc-", {"a": None, "b": True, "c": True}),
    ],
)
def test_a_zone_may_be_lost_if_a_quorum_is_up_elsewhere(zones, verdicts):
    """A letter for each voter: a capital is down, and a hyphen has no zone."""
    assert survives_zone_loss([Voter("", each.lower().strip("-"), not each.isupper()) for each in zones]) == verdicts


@pytest.fixture
def check_config(tmp_path, capsys):
    def run(*members):
        tables = (f'[cluster.members.{n}]\npeer = "127.0.0.1:288{n}"\n{keys}\n' for n, keys in enumerate(members, 1))
        (tmp_path / "member.toml").write_text("".join(tables))
        assert main(["check-config", str(tmp_path / "member.toml")]) == 0
        return capsys.readouterr().out.partition("of the cluster")[2].partition("Data in")[0].splitlines()[1:]

    return run


def test_check_config_says_nothing_without_the_keys(check_config):
    assert check_config("", "", "") == []


def test_check_config_counts_only_voters(check_config):
    assert check_config('zone = "a"', 'zone = "a"', 'zone = "b"\npriority = 0', 'zone = "c"\nrole = "learner"') == [
        "In zone a",
        "Priorities: member 1 has 100, member 2 has 100, member 3 has 0, member 4 has 100",
        "The cluster does NOT survive the loss of zone a; survives the loss of zone b",
    ]


def test_check_config_names_a_voter_without_a_zone(check_config):
    assert check_config("", 'zone = "a"', 'zone = "b"') == [
        "The cluster may not survive the loss of zone a or b; no zone is set for member 1"
    ]


@pytest.fixture
def status(scripted):
    """Runs `status` on members with these fields. Returns the exit status, the lines and the JSON."""

    def run(*fields, options=()):
        scripted.routes["/cluster"] = cluster(len(fields), 1, **{f"m{n}": each for n, each in enumerate(fields, 1)})
        text, report = scripted.znoded("status", *options), scripted.znoded("status", "--json", *options)
        assert text.status == report.status
        return text.status, text.out.splitlines(), json.loads(report.out)

    return run


def test_status_has_no_more_lines_or_columns_without_the_keys(status):
    code, lines, report = status({}, {}, {})
    assert (code, report["survives_zone_loss"]) == (0, {})
    assert [len(line.split("\t")) for line in lines] == [1, 1, 11, 11, 11]


def test_an_unfit_member_degrades_the_cluster_and_still_votes(status):
    unfit = {"zone": "c", "priority": 0, "unfit": "its fsyncs take 250 ms"}
    code, lines, report = status({"zone": "a", "priority": 100}, {"zone": "b"}, unfit)
    assert (code, report["healthy"]) == (0, False)
    assert [status({}, {}, third, options=["--strict"])[0] for third in ({}, unfit)] == [0, 1]
    assert lines[0] == "degraded: member 1 leads in term 47, tolerates 1 more failure"
    assert lines[-2].endswith("\tunfit: its fsyncs take 250 ms\tc\t0")
    assert lines[-1] == "zones: the cluster survives the loss of zone a or b or c"
    assert unfit.items() <= report["members"][2].items()


def test_a_terminal_has_the_cause_below_the_table(status):
    with patch("znoded.cli.cluster.status.is_terminal", return_value=True):
        assert "member 2: unfit: its disk is full" in status({}, {"unfit": "its disk is full"}, {})[1]


def test_status_counts_neither_learners_nor_voters_that_are_down(status):
    learner = {"zone": "d", "role": "learner", "phase": "learner"}
    report = status({"zone": "a"}, {"zone": "b"}, {"zone": "c", "connected": False}, learner)[2]
    assert report["survives_zone_loss"] == {"a": False, "b": False, "c": True}


def test_a_cluster_in_one_zone_is_healthy(status):
    code, lines, _ = status(*[{"zone": "a"}] * 3)
    assert (code, lines[-1]) == (0, "zones: the cluster does NOT survive the loss of zone a")
