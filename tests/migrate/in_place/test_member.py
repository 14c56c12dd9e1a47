"""Who runs the member of `znoded migrate run`, on a modelled machine: a supervisor, or the command itself."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.migrate.in_place.host import LINES, TIMEOUT_S, interrupt, lacking
from znoded.access.operator import TOKEN_FILE
from znoded.migrate.in_place.work_dir import Mark


@pytest.fixture
def detached(host):
    host.migrated().start_detached()
    return host


def test_a_member_that_does_not_come_up_is_reported_with_the_output(host):
    host.migrated().instead = {"start": [lambda: 17, lambda: None], "spawn": [lambda: None]}
    assert not lacking(host.fails(), "--start-command", "status 17", "output of start", host.plan.supervisor_needs)
    assert (host.events, host.took_s) == (["start"], 0)
    token = Path(host.plan.data_dir, TOKEN_FILE).read_text()
    assert not lacking(host.fails(), "127.0.0.1:7802", "2.5 s", "--start-command", "output of start")
    assert host.events == ["start", "SIGKILL to start"]
    host.member_status = 19
    assert not lacking(host.fails(start_command=None), "status 19", "output of member")
    assert (Path(host.plan.data_dir, TOKEN_FILE).read_text(), len(token) > 32) == (token, True)
    host.start()
    assert host.run() == ["terminate", "start"]  # no start command has worked so far


def test_a_member_that_is_starting_or_stopping_is_waited_for(detached):
    detached.is_listening = False
    assert not lacking(detached.fails(), "127.0.0.1:7802", detached.pid, "member.log", " 10 MB")
    assert detached.events == []
    detached.after(1, is_listening=True)
    with detached.work_dir.lock("foreground"):
        assert (detached.run(start_command=None), detached.took_s) == ([], 1)
    detached.is_listening = False
    detached.after(1, detached.end_member, is_listening=True)
    assert (detached.run(), detached.took_s) == (["start"], 1)


def test_only_a_supervisors_sigterm_ends_the_member_with_the_command(detached):
    for got_sigterm, has_terminal, is_lost in [(0, 0, 0), (1, 1, 0), (1, 0, 1), (1, 0, 0)]:
        assert detached.pid
        console = detached.console
        console.got_sigterm, console.has_terminal, console.is_lost, console.said[:] = got_sigterm, has_terminal, 0, []
        detached.after(1, lambda is_lost=is_lost: setattr(detached.console, "is_lost", is_lost) or interrupt())
        detached.run(start_command=None)
        assert (console.count("SIGTERM"), console.count("member.log")) == (not has_terminal, 1)
        assert console.done[1:] == (False, False)
    assert (detached.events, detached.pid) == (["terminate"], None)
    detached.after(1, lambda: detached.end_member() or detached.start() or interrupt())
    assert detached.run(start_command=None) == ["spawn"]  # and not a supervisor's member that has replaced it


def test_the_command_stays_as_long_as_its_member_and_fails_with_it(detached):
    host = detached
    with host.work_dir.lock("foreground"):
        assert (host.run(start_command=None), host.took_s) == ([], 0)
    host.after(4, host.end_member)
    assert ("member.log" in host.fails(start_command=None), host.took_s) == (True, 4)
    host.is_visible = False
    host.after(4, host.end_member)
    assert (host.run(start_command=None), host.took_s) == (["spawn"], 4)
    host.after(4, host.end_member, member_status=19)
    assert not lacking(host.fails(start_command=None), "status 19", "output of member")
    host.after(4, lambda: setattr(host.console, "is_lost", True))
    assert (host.run(start_command=None), host.took_s, bool(host.pid)) == (["spawn"], 4, True)


def test_a_member_that_another_run_stops_is_no_failure(detached):
    locks = []
    detached.after(1, lambda: locks.append(detached.work_dir.lock("run")) or detached.end_member())
    assert detached.run(start_command=None) == []
    locks[0].close()
    detached.start_detached()
    detached.after(1, lambda: detached.end_member() or detached.work_dir.archive(detached.plan))
    assert detached.run(start_command=None) == []


def test_after_a_failure_the_command_stays_only_for_a_member_of_its_own_that_clients_need(host):
    host.agreed().instead["restart"] = [lambda: 17]
    assert not lacking(host.fails(start_command=None), "status 17", host.pid)
    host.phase = "diverged"
    assert not lacking(host.fails(start_command=None), "diverged", host.pid)
    host.end_member()
    assert (host.interrupted(1, start_command=None), "diverged" in host.console.warned[0]) == (["spawn"], True)
    host.phase = None
    assert (host.interrupted(1, start_command=None), str(host.pid) in host.console.warned[-1]) == ([], True)
    host.end_member()
    host.after(0.5, lambda: host.work_dir.record(Mark.UNDO))
    assert host.interrupted(1, start_command=None) == ["spawn"]


def test_with_two_voters_clients_need_the_member_after_any_failure(host):
    host.configure(f"clientPort=2181\n{LINES.rstrip()}:observer\n")
    host.agreed().instead["restart"] = [lambda: 17]
    assert host.interrupted(3, start_command=None) == ["spawn", "restart"]
    assert "status 17" in host.console.warned[0]


def test_a_late_supervisor_gets_the_member_before_the_agreement_or_else_before_the_fence(host):
    host.keeps_pace = False
    assert host.interrupted(0.5, start_command=None) == ["spawn", "verify"]
    host.is_visible = False
    host.after(0.5, is_visible=True)
    assert host.interrupted(1.5) == ["terminate", "start"]
    host.end_member()
    host.start_detached()
    host.work_dir.record(Mark.AGREED)
    host.keeps_pace = True
    assert host.run() == ["restart", "take-ports", "stop", "restart", "terminate", "start", "cutover", "stop"]


def test_a_member_that_was_started_by_hand_is_handed_over_once(host):
    host.migrated().start()
    host.phase = "none"
    assert (host.run(start_command=None), host.console.done[1:]) == ([], (True, True))
    host.in_terminal = True
    assert (host.run(start_command=None), host.console.done[1:]) == ([], (False, True))
    host.is_visible = False  # in a container, which is a supervisor
    assert (host.run(), host.console.done[1:]) == ([], (True, True))
    host.is_visible, host.console.said[:] = True, []
    assert (host.run(), host.console.done[1:]) == (["terminate", "start"], (True, True))
    assert (host.run(), host.console.count("--start-command")) == ([], 1)
    assert ("--start-command start" in host.fails(start_command="another"), host.events) == (True, [])
    host.end_member()
    host.after(1, host.end_member)
    assert host.run(start_command=None) == ["spawn"]
    host.start()
    assert host.run() == ["terminate", "start"]


def test_a_handover_waits_for_its_turn_and_for_a_voter_to_spare(detached):
    host, claims = detached, []
    host.members |= {103: ("voter", False), 104: ("voter", True), 105: ("learner", True), 106: ("learner", False)}
    named = [f"member {n}" for n in range(101, 107)]
    assert (set(named) - set(lacking(host.fails(), *named)), host.events) == ({"member 103"}, [])
    host.members[105], host.others[8]["claims_restart"] = ("voter", True), True
    host.after(4, lambda: host.others[8].update(claims_restart=False), phase=None)
    host.after(5, lambda: claims.append(host.answer().claims_restart), phase="own")
    assert (host.run(), host.times["terminate"]) == (["terminate", "start"], [host.began_s + 5])
    assert (claims, host.answer().claims_restart, host.console.count("server.8")) == ([True], False, 1)


def test_a_member_that_cannot_be_stopped_gets_no_second_one_beside_it(detached):
    detached.is_visible = False
    assert ("(unknown)" in detached.fails(), detached.events) == (True, [])
    detached.is_visible, detached.instead["terminate"] = True, [lambda: None]
    assert not lacking(detached.fails().splitlines()[0], detached.pid, "2.5 s")
    assert detached.events == ["terminate"]


def test_a_handover_that_fails_leaves_a_member_running(detached):
    host = detached

    def ends_soon():
        host.after(1, host.end_member, phase="own")
        host.phase = None
        return host.start()

    def is_slow(name, value):
        host.after(TIMEOUT_S + 1, **{name: getattr(host, name)})
        setattr(host, name, value)
        return host.start()

    for start, then in [
        (lambda: 17, ["spawn"]),
        (OSError("no shell"), ["spawn"]),
        (ends_soon, ["spawn"]),
        (host.start_detached, []),
        (lambda: host.start() + 17, []),
        (lambda: is_slow("is_visible", False) + 17, []),
        (lambda: is_slow("phase", None), []),
        (lambda: is_slow("is_listening", False), ["SIGKILL to start"]),
    ]:
        host.instead["start"] = [start]
        host.fails()
        assert (host.events, bool(host.pid), host.console.done) == (["terminate", "start", *then], True, None)
        host.sleep(TIMEOUT_S + 1)
        host.end_member()
        host.start_detached()
    assert host.interrupted(0.1) == ["terminate", "spawn"]
    host.instead, host.member_status = {"start": [lambda: 17], "spawn": [lambda: None]}, 19
    assert not lacking(host.fails(), "NO MEMBER", "status 19")
