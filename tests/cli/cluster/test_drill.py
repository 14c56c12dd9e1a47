"""When `znoded drill` refuses, passes and fails, and what its probe reports."""

import json
from itertools import cycle
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from kazoo.exceptions import ConnectionDropped, ConnectionLoss, NoAuthError, NoNodeError
from kazoo.protocol.states import KazooState

from tests.cli.cluster.reports import DOWN, LEARNER, cluster, zookeeper
from tests.cli.in_memory import ALWAYS
from tests.cli.running import Znoded, connected
from tests.cli.scripted import marks, numbers, refusal, rows
from znoded.cli.cluster import drill, probe
from znoded.jute.ops import Op

TRANSFER = "/leader/transfer"


class Scheduler:
    """Stands in for `time` and `threading`: the writer writes after each sleep, and the waiter runs when awaited."""

    def __init__(self):
        self.now_s, self.threads = 100, []

    def monotonic(self):
        return self.now_s

    def sleep(self, seconds):
        self.now_s += seconds
        _, writer = self.threads
        writer()

    def Thread(self, target, daemon):
        return SimpleNamespace(start=lambda: self.threads.append(target))

    def Event(self):
        event, once = Mock(), cycle([False, True])

        def wait(timeout_s):
            if timeout_s == drill.WRITE_PAUSE_S:
                return next(once)
            waiter, _ = self.threads
            waiter()
            return event.set.called

        event.wait = wait
        return event


@pytest.fixture
def run(scripted, monkeypatch):
    scripted.routes |= {"/cluster": cluster(), TRANSFER: {"leader": 3}}

    def run(*options):
        monkeypatch.setattr(drill, "time", scheduler := Scheduler())
        monkeypatch.setattr(drill, "threading", scheduler)
        done = Znoded(scripted.server.address)("drill", *options)
        assert not [path for path in scripted.server.tree.nodes if path.startswith(b"/znoded-")]
        assert "rm -r" not in done.err
        return done

    return run


def outcome(done):
    report = json.loads(done.out)
    assert done.status == (not report["passed"]) == bool(report["problems"])
    return report


def test_the_longest_gap_overlaps_the_period():
    for times_s, gap_s in ([], 10), ([1, 7, 13, 18], 6), ([19, 12, 10, 1], 7), ([11, 12, 50], 8), ([3], 17):
        assert drill.longest_gap_s(times_s, 10, 20) == gap_s, times_s


def test_no_failover_begins_without_redundancy_or_with_a_probes_option(scripted, run):
    for option, value in ("--count", 1), ("--interval", 1), ("--listen", "127.0.0.1:0"):
        assert option in run(option, value).err
    joining = cluster(5, m5={"phase": "joining"})
    for report in cluster(2), cluster(m3=DOWN), cluster(m3=LEARNER), cluster(4, m4=DOWN), cluster(leader=0), joining:
        scripted.routes["/cluster"] = report
        assert run().status == 1
    for report, named in (cluster(m3=LEARNER), [2, 3]), (cluster(5, m4=DOWN, m5=LEARNER | DOWN), [4]):
        scripted.routes["/cluster"] = report
        assert numbers(run().err) == named
    scripted.routes["/cluster"] = joining
    assert "membership change is in progress; retry" in run().err
    assert scripted.server.sent(TRANSFER) == scripted.server.sent(Op.CREATE) == []


def test_a_drill_that_passes(scripted, run):
    scripted.words |= {
        2180 + n: zookeeper("follower", stale_sessions_expired=now) for n, now in [(1, 705), (2, 0), (3, 709)]
    }
    scripted.server.before(Op.SET_DATA, ConnectionDropped)
    report = outcome(run("--json", "--timeout", 8, "--max-gap", 11))
    (session,) = report.pop("sessions")
    leaders = {"previous_leader": 2, "leader": 3}
    assert report == {"passed": True, "problems": [], "write_gap_s": 11, "expired_in_cluster": 6, **leaders}
    assert session.items() >= {"writes": 1, "reconnects": 1, "expired": False, "write_gap_s": 11}.items()
    text = run("--observe", 7).out
    assert rows(text)[0][1:] == [scripted.server.address, "2", "7.000 s", "0", "alive", "kept"]
    assert numbers(text.partition("\n")[2]) == [2, 3, 7, 0, 0, 6]


def test_a_long_gap_or_a_failed_transfer_fails_it(scripted, run):
    (problem,) = outcome(run("--json", "--observe", 7, "--max-gap", 6.9))["problems"]
    assert "--max-gap" in problem
    assert problem in run("--max-gap", 1).out
    scripted.routes[TRANSFER] = [refusal(504), refusal(409)]
    report = outcome(run("--json"))
    assert (report["leader"], len(report["problems"])) == (None, 1)
    assert marks(run().err) == ["refused"]


@pytest.mark.parametrize("fault", ["lock deleted", "lock replaced", "lock unreadable", "write lost", "writes fail"])
def test_a_broken_promise_fails_it(scripted, run, fault):
    server, is_of_lock = scripted.server, fault.startswith("lock")

    def harm():
        if fault in ("lock unreadable", "writes fail"):
            server.before(Op.EXISTS if is_of_lock else Op.SET_DATA, ConnectionLoss)
            return
        (path,) = [each.decode() for each in server.tree.nodes if (b"__lock__" if is_of_lock else b"/counter") in each]
        with connected(server.address) as client:
            client.delete(path)
            if fault != "lock deleted":
                client.create(path)

    server.before(TRANSFER, harm)
    report = outcome(run("--json"))
    assert (len(report["problems"]), bool(report["sessions"][0]["lock_problem"])) == (1, is_of_lock)


def test_the_operators_command_takes_the_place_of_the_transfer(scripted, run, monkeypatch):
    monkeypatch.setattr(drill.subprocess, "run", shell := Mock(return_value=Mock(returncode=0)))
    monkeypatch.setattr(drill, "FAILOVER_TIMEOUT_S", 0.25)
    scripted.words |= {2181: zookeeper("follower"), 2182: zookeeper("leader")}
    assert outcome(run("--json", "--run", "stop"))["leader"] is None
    assert [shell.call_args.kwargs["env"][f"ZNODED_LEADER{end}"] for end in ("", "_HOST")] == ["2", "127.0.0.1"]
    scripted.routes["/cluster"] = [cluster(), refusal(500), cluster(leader=1), cluster()]
    assert outcome(run("--json", "--run", "stop"))["leader"] == 1
    scripted.words[2183] = zookeeper("leader")
    scripted.routes["/cluster"] = cluster(m1={"client": "", "client_addresses": []}, m3={"client": ""})
    assert outcome(run("--json", "--run", "stop"))["leader"] == 3
    assert (shell.call_args.args, shell.call_args.kwargs["shell"]) == (("stop",), True)
    shell.return_value.returncode = 9
    done = run("--run", "stop")
    assert (done.status, numbers(done.err)[-1], scripted.server.sent(TRANSFER)) == (1, 9, [])


def test_a_probe_counts_its_results_and_queues_again_if_the_lock_was_removed(scripted, run, monkeypatch):
    monkeypatch.setattr(probe, "start_http_server", serve := Mock())
    monkeypatch.setattr(probe, "time", scripted.clock)
    scripted.server.before(Op.CREATE, NoAuthError)
    scripted.server.before(Op.CREATE, NoNodeError, containing="__rlock__", times=4)
    began_ms = scripted.clock.now_ms
    done = run("--probe", "--json", "--count", 3, "--interval", 7, "--listen", "127.0.0.1:99")
    assert (done.status, [json.loads(line)["ok"] for line in done.out.splitlines()]) == (1, [False, True, True])
    port, host, registry = serve.call_args.args
    assert (port, host, (scripted.clock.now_ms - began_ms) // 1000) == (99, "127.0.0.1", 14)
    value = registry.get_sample_value
    assert [value("znoded_probe_attempts_total", {"result": each}) for each in ("success", "failure")] == [2, 1]
    assert (value("znoded_probe_up"), value("znoded_probe_lock_duration_seconds_count")) == (1, 2)
    assert value("znoded_probe_lock_duration_seconds_sum") == pytest.approx(0.002, abs=1e-5)
    assert value("znoded_probe_last_success_timestamp_seconds")
    scripted.server.before(Op.CREATE, NoNodeError, containing="__rlock__", times=ALWAYS)
    assert Znoded(scripted.server.address)("drill", "--probe", "--count", 1).status == 1
    assert serve.call_args.args[2].get_sample_value("znoded_probe_up") == 0
    serve.side_effect = OSError(98, "<busy>")
    assert marks(scripted.znoded.fails("drill", "--probe", "--count", 1)) == ["busy"]


@pytest.mark.parametrize(
    ("next_token", "is_early", "is_kept"),
    [(8, False, True), (8, True, False), (7, False, False), (ConnectionLoss, False, False)],
)
def test_a_lock_must_pass_to_the_rival_after_its_release_with_a_greater_token(
    monkeypatch, next_token, is_early, is_kept
):
    monkeypatch.setattr(drill, "threading", scheduler := Scheduler())
    connection, own, other = Mock(result=lambda _: Mock(czxid=7)), Mock(client_id=[1]), Mock(client_id=[2])
    other.Lock().client.retry.side_effect = [Mock(czxid=next_token) if isinstance(next_token, int) else next_token]
    holder = drill.DrillClient(connection, own, "/0", "a")
    holder.start(drill.DrillClient(connection, other, "/1", "b"))
    if is_early:
        waiter, scheduler.threads[0] = scheduler.threads[0], Mock()
        waiter()
    assert (holder.check_lock() == "") == is_kept


def test_an_expired_session_fails_it(scripted, run):
    def tell_of_expiry():
        for listener in list(scripted.server.network.sessions[-1].client.state_listeners):
            listener(KazooState.LOST)

    scripted.server.before(TRANSFER, tell_of_expiry)
    report = outcome(run("--json"))
    assert (len(report["problems"]), report["sessions"][0]["expired"]) == (1, True)


def test_a_drill_that_leaves_its_znodes_exits_with_1(run, scripted, monkeypatch):
    assert run().status == 0
    monkeypatch.setattr(drill, "time", scheduler := Scheduler())
    monkeypatch.setattr(drill, "threading", scheduler)
    monkeypatch.setattr(drill.Writer, "run", Mock(side_effect=ConnectionLoss))
    done = Znoded(scripted.server.address)("drill", "--json")
    assert (done.status, json.loads(done.out)["passed"], "znoded rm -r /znoded-drill-" in done.err) == (1, True, True)
