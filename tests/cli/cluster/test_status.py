"""The verdict, the exit status and the numbers of `znoded status`, for each state of a cluster."""

import json
import time

import pytest

from tests.cli.cluster.reports import DOWN, LEARNER, cluster, zookeeper
from tests.cli.running import Znoded
from tests.cli.scripted import marks, numbers, refusal, rows

COMMANDS = {
    "/commands/monitor": {"error": None, "server_state": "standalone"},
    "/commands/srvr": {"Zxid": "0x21"},
    "/commands/conf": {"client_port": -1, "secureClientPort": 2281},
    "/commands/envi": {"znoded.version": "0.9.1"},
}


def verdict(done):
    return done.status, done.out.split()[0].strip(":,")


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("report", "word", "tolerated", "headline"),
    [
        (cluster(), "healthy", 1, [2, 47, 1]),
        (cluster(4), "healthy", 1, [2, 47, 1]),
        (cluster(7), "healthy", 3, [2, 47, 3]),
        (cluster(m3=LEARNER), "healthy", 0, [2, 47]),
        (cluster(4, m4=LEARNER | DOWN), "degraded", 1, [2, 47, 1]),
        (cluster(m3=DOWN), "degraded", 0, [2, 47]),
        (cluster(m3={"blocks": "lags"}), "degraded", 0, [2, 47]),
        (cluster(m3={"not_serving": "stopping"}), "degraded", 0, [2, 47]),
        (cluster(m3={"has_metrics": False}), "degraded", 0, [2, 47]),
        (cluster(m3={"metrics": {"stalled": 1}}), "degraded", 0, [2, 47]),
        (cluster(m3={"metrics": {"writes_accepted": 0}}), "degraded", 0, [2, 47]),
        (cluster(m3={"metrics": {"server_state": "read-only"}}), "degraded", 0, [2, 47]),
        (cluster(m3={"metrics": {"divergence_alarms": 4}}), "degraded", 1, [2, 47, 1]),
        (cluster(5, m3=DOWN, m4=DOWN, m5=DOWN), "degraded", 0, [2, 47]),
        (cluster(5, leader=1, m3=DOWN, m4=DOWN, m5=DOWN), "unavailable", 0, [1, 2, 5, 3]),
        (cluster(4, leader=1, m3=DOWN, m4=DOWN), "unavailable", 0, [1, 2, 4, 3]),
        (cluster(leader=0), "unavailable", 0, []),
        (cluster(2, m1={"not_serving": "a"}, m2={"not_serving": "b"}), "unavailable", 0, [2]),
    ],
)
def test_the_verdict(scripted, report, word, tolerated, headline):
    scripted.routes["/cluster"] = report
    text, done = scripted.znoded("status"), scripted.znoded("status", "--json")
    assert verdict(text) == (done.status, word) == (int(word != "healthy"), word)
    assert numbers(text.out.splitlines()[0]) == headline
    assert [json.loads(done.out)[key] for key in ("healthy", "failures_tolerated")] == [word == "healthy", tolerated]


def test_totals_are_the_leaders_and_each_row_is_its_members(scripted):
    sizes = {"keyspace_bytes": 160, "keyspace_limit_bytes": 800, "tree_memory_bytes": 270}
    sizes |= {"tree_memory_limit_bytes": 900, "tree_memory_limit_member": 3}
    own = {"uptime": 42_000, "avg_latency": 2.5, "max_latency": 9, "backpressure": 1}
    scripted.routes["/cluster"] = cluster(m2={"metrics": sizes}, m3=LEARNER | {"metrics": own})
    report, text = scripted.znoded.json("status"), scripted.znoded.ok("status")
    head = {"leader": 2, "term": 47, "znodes": 402, "sessions": 502, "ephemerals": 602, "backpressure": True}
    assert report.items() >= (head | sizes).items()
    third = {"number": 3, "client": "127.0.0.1:2183", "role": "observer", "revision": 103, "lag_entries": 13}
    third |= {"connections": 203, "watches": 303, "uptime_ms": 42_000, "znoded_version": "0.9.3", "priority": 100}
    assert {key: value for key, value in report["members"][2].items() if value is not None} == third
    assert numbers(text.splitlines()[1]) == [402, 502, 602, 160, 800, 20, 270, 900, 30, 3]
    assert [row[2] for row in rows(text)] == ["follower", "leader", "observer"]
    assert numbers(" ".join(rows(text)[2][3:])) == [103, 13, 203, 303, 2, 5, 9, 42, 0, 9, 3]


def history(age_s, size_bytes):
    since = {"history_oldest_timestamp_seconds": int(time.time()) - age_s, "history_oldest_revision": size_bytes // 10}
    return {"metrics": since | {"history_bytes": size_bytes, "history_limit_bytes": 1000}}


def test_the_history_is_that_of_the_member_that_reaches_back_least(scripted):
    week, full, of_0_10 = history(7 * 86_400, 120), history(3 * 3_600, 998), {"metrics": {"history_bytes": 5}}
    scripted.routes["/cluster"] = cluster(m1=week, m2=week, m3=week)
    assert "history of 7d (12% of history.bytes)" in scripted.znoded.ok("status")
    scripted.routes["/cluster"] = cluster(m1=of_0_10, m2=week, m3=full)
    assert "history of 3h (100% of history.bytes)" in scripted.znoded.ok("status")
    report = scripted.znoded.json("status")
    assert report.items() >= full["metrics"].items()
    assert report["members"][1].items() >= week["metrics"].items()
    scripted.routes["/cluster"] = cluster(m1=of_0_10, m2=of_0_10, m3=of_0_10)
    assert "history" not in scripted.znoded.ok("status")
    assert scripted.znoded.json("status")["history_oldest_timestamp_seconds"] is None


@pytest.mark.parametrize(
    ("level", "hold", "phase", "names_holder"),
    [
        (5, 0, "finalized", False),
        (5, 5, "finalized", False),
        (5, 4, "finalized", True),
        (4, 4, "held", True),
        (4, 5, "in progress", False),
        (4, 0, "in progress", False),
    ],
)
def test_the_phase_of_an_upgrade(scripted, level, hold, phase, names_holder):
    lagging = {"feature_level": 3, "feature_level_supported": 5, "feature_level_hold": hold}
    current = {"feature_level": level, "feature_level_supported": level}
    scripted.routes["/cluster"] = cluster(m1={"metrics": current}, m3={"metrics": lagging})
    report, warning = scripted.znoded.json("status"), scripted.znoded.ok("status").partition("upgrade:")[2]
    assert (report["feature_level"], report["upgrade"]) == (level, phase)
    assert f"{level} ({phase})" in scripted.znoded.ok("status")
    assert ("member 3" in warning, bool(warning)) == (names_holder, names_holder or phase != "finalized")


def test_a_standalone_server_is_healthy_unless_it_reports_an_error(scripted):
    scripted.routes |= COMMANDS
    (own,) = scripted.znoded.json("status")["members"]
    assert (own["client"], own["revision"], own["znoded_version"]) == ("127.0.0.1:2281", 0x21, "0.9.1")
    for fault in {"error": "stopping"}, {"writes_accepted": 0}:
        scripted.routes["/commands/monitor"] = COMMANDS["/commands/monitor"] | fault
        assert verdict(scripted.znoded("status")) == (1, "degraded")


def test_a_removed_member_gives_its_reason(scripted):
    report = cluster(4, m1={"not_serving": "<removed>"})
    scripted.routes["/cluster"] = report | {"members": report["members"][1:]}
    done = scripted.znoded("status")
    assert (done.status, rows(done.out)[3][0], marks(done.out)) == (1, "1", ["removed"])
    assert numbers(done.out.splitlines()[0]) == [2, 47, 1]
    assert marks(scripted.znoded("members").err) == ["removed"]


def test_a_member_that_is_down_fails_only_a_question_about_it(scripted):
    own, znoded = scripted.server.address, Znoded()
    scripted.routes["/cluster"] = cluster(m3=DOWN)
    assert verdict(znoded("status", "--hosts", own)) == (0, "degraded")
    for options in [own, "--strict"], [f"{own},127.0.0.1:2183"], [f"{own},127.0.0.1:2189"]:
        assert verdict(znoded("status", "--hosts", *options)) == (1, "degraded"), options


def test_proxies_are_listed_with_their_upstreams(scripted):
    first = {"name": "p", "address": "a", "via": "", "member": 3, "connections": 20, "lag_ms": 7, "version": "v"}
    first |= {"warning": ""}
    second = first | {"name": "q", "via": "p", "connections": 11, "warning": "<alone>"}
    scripted.routes |= {"/cluster": cluster(), "/proxies": {"proxies": [first, second]}}
    text = scripted.znoded.ok("status")
    assert rows(text)[3:] == [["p", "a", "member 3", "20", "7", "v"], ["q", "a", "p", "11", "7", "v"]]
    assert (numbers(text.splitlines()[5]), marks(text)) == ([2, 31], ["alone"])


@pytest.mark.parametrize(
    ("fault", "cell_faults", "word"),
    [
        ("", [], "healthy"),
        ("cut off", [], "unavailable"),
        ("", ["", ""], "healthy"),
        ("", ["", "down", ""], "degraded"),
        ("", ["down", "down"], "unavailable"),
    ],
)
def test_a_proxy_is_healthy_if_it_serves_all_its_cells(scripted, fault, cell_faults, word):
    cell = {"name": "c", "upstream": "u", "connections": 4, "tenants": 5, "znodes": 6}
    own = {"name": "<edge>", "upstream": "<above>", "fault": fault, "warning": "<alone>"}
    scripted.routes |= COMMANDS | {"/members": refusal(421), "/proxies": {"proxy": own, "proxies": []}}
    scripted.routes["/cells"] = {"cells": [cell | {"fault": each} for each in cell_faults]}
    done = scripted.znoded("status")
    assert verdict(done) == (int(word != "healthy"), word)
    assert marks(done.out) == (["edge", "alone"] if fault or cell_faults else ["edge", "above", "alone"])
    if cell_faults:
        assert numbers(done.out.splitlines()[0]) == [cell_faults.count(""), len(cell_faults)]
        assert scripted.znoded("status", terminal=True).out.count("c: down") == cell_faults.count("down")
        assert rows(done.out) == [["c", "u", "4", "5", "6", each or "ok"] for each in cell_faults]


def test_zookeeper_is_asked_by_its_words(scripted):
    leader = zookeeper("leader", 0x200000009, quorum_size=7, synced_followers=5)
    scripted.words |= {1: zookeeper("follower", 0x200000002), 2: leader, 3: zookeeper("observer", 0x100000004)}
    report = Znoded("127.0.0.1:1,127.0.0.1:2,127.0.0.1:3").json("status")
    assert (report["failures_tolerated"], report["znodes"]) == (2, 77)
    found = [(each["role"], each["lag_entries"], each["connections"]) for each in report["members"]]
    assert found == [("follower", 7, 14), ("leader", 0, 14), ("observer", None, 14)]
    assert rows(Znoded("127.0.0.1:2").ok("status"))[0][7:10] == ["2.5/9", "-", "3.9.3"]
    assert "unknown" in Znoded("127.0.0.1:4")("status").out
    assert verdict(Znoded("127.0.0.1:1")("status")) == (1, "unavailable")
    assert verdict(Znoded("127.0.0.1:2,127.0.0.1:4")("status")) == (1, "degraded")


def test_a_proxy_that_is_cut_off_is_known_by_its_settings(scripted):
    scripted.words |= {1: zookeeper("observer", proxy_name="p"), 2: zookeeper("read-only") | {"conf": "proxy=true\n"}}
    done = Znoded("127.0.0.1:1,127.0.0.1:2")("status")
    assert (verdict(done), numbers(done.out)[:2]) == ((1, "degraded"), [1, 2])
    assert [row[2] for row in rows(done.out)] == ["proxy", "proxy"]


def test_a_profile_of_init_is_blamed_for_a_silent_host_that_is_no_member(scripted, tmp_path):
    scripted.routes["/cluster"], profile = cluster(), tmp_path / "p.toml"
    for comment, host, is_blamed in [
        ("--profile THIS_FILE", "127.0.0.2:9", True),
        ("--profile THIS_FILE", "127.0.0.1:9", False),
        ("written by hand", "127.0.0.2:9", False),
    ]:
        profile.write_text(f"# {comment}\nhosts = '{scripted.server.address},{host}'")
        done = Znoded()("status", "--profile", profile)
        assert (done.status, host in done.err, host in done.out) == (1, is_blamed, not is_blamed), done


def test_an_admin_listener_that_fails_is_an_error_only_if_it_was_named(scripted):
    scripted.routes["/cluster"] = refusal(403)
    assert marks(scripted.znoded.fails("status")) == ["refused"]
    assert verdict(Znoded(scripted.server.address)("status")) == (0, "healthy")


def test_a_member_that_only_misses_the_survey_gets_a_note(scripted):
    scripted.routes["/cluster"] = cluster(m3=DOWN | {"connected": True})
    third = scripted.znoded.json("status")["members"][2]
    assert (third["problem"], third["note"]) == (None, "<silent>")


def test_a_dead_host_that_is_no_member_costs_no_redundancy(scripted):
    scripted.routes["/cluster"] = cluster()
    report = json.loads(Znoded(f"{scripted.server.address},127.0.0.1:9")("status", "--json").out)
    assert (report["healthy"], report["failures_tolerated"], len(report["members"])) == (False, 1, 4)


def test_a_member_that_waits_to_join_speaks_only_for_itself(scripted):
    scripted.routes["/cluster"] = cluster(1, m1={"not_serving": "<joining>", "has_metrics": False}) | {"members": []}
    done = Znoded(f"{scripted.server.address},127.0.0.1:9")("status")
    assert (verdict(done), [marks(row[-1]) for row in rows(done.out)]) == ((1, "unavailable"), [["joining"], []])
    assert marks(scripted.znoded.fails("members")) == ["joining"]


def test_warnings_and_alarms_are_shown_and_only_alarms_fail(scripted):
    scripted.routes["/cluster"] = cluster(m3=DOWN | {"connected": True})
    warnings, text = scripted.znoded.json("status")["warnings"], scripted.znoded.ok("status")
    assert (numbers(text)[0], warnings[0]["message"] in text) == (len(warnings), True)
    scripted.routes["/cluster"] = cluster(m3={"metrics": {"divergence_alarms": 4}})
    assert numbers(scripted.znoded("status").out.splitlines()[-1]) == [4]


def test_a_host_that_calls_itself_unfit_fails_strict(scripted):
    scripted.words[1] = zookeeper("leader", unfit="<slow>")
    assert marks(Znoded("127.0.0.1:1").ok("status")) == ["slow"]
    assert verdict(Znoded("127.0.0.1:1")("status", "--strict")) == (1, "degraded")
