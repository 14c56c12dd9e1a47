"""The operator's --stop-command and --restart-command are judged by their effect, on a modelled machine."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.migrate.in_place.host import LINES, OPTIONS, lacking
from znoded.config.zoo_cfg import Jvm
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.commands import Commands
from znoded.migrate.in_place.interface import Progress
from znoded.migrate.in_place.steps import Listens


def commands_of(host, **options):
    return Commands(
        host.plan, host.work_dir, replace(OPTIONS, **options), Progress(host.console), lambda: host.zookeeper
    )


def failure_of(function, *arguments):
    with pytest.raises(MigrationError) as raised:
        function(*arguments)
    return str(raised.value)


@pytest.mark.parametrize(("role", "down_s"), [("participant", 6), ("observer", 3)])
def test_a_trial_keeps_zookeeper_down_for_a_while_and_proves_just_these_commands(host, role, down_s):
    host.configure(f"clientPort=2181\n{LINES.rstrip()}:{role}\n")
    began_s = host.moved().now_s
    commands_of(host).prove()
    assert [int(host.times[name][0] - began_s) for name in ("stop", "restart")] == [2, 2 + down_s]
    changes = {}, {"stop_command": "another"}, {"restart_command": "another"}
    assert [commands_of(host, **each).is_proven for each in changes] == [True, False, False]


def test_a_command_without_its_effect_fails_the_trial(host):
    commands = commands_of(host.moved())
    for name, effect, events, values in [
        ("stop", lambda: 0, [], ["2.5 s", "output of stop"]),
        ("stop", lambda: host.stop() + 17, [], ["17", "output of stop"]),
        ("restart", lambda: None, ["restart", "SIGKILL to restart"], ["2.5 s", "output of restart"]),
        ("restart", lambda: host.restart() + 17, ["restart"], ["17", "output of restart"]),
        ("restart", lambda: 0, ["restart"], ["port 7803", "2.5 s", host.zoo_cfg, "output of restart"]),
        ("stop", lambda: host.after(5, host.restart) or host.stop(), [], []),
        ("stop", lambda: host.after(5, jvm=Jvm("process 7")) or host.stop(), [], []),
    ]:
        host.instead, host.events, host.zookeeper = {name: [effect]}, [], Listens.PRIVATE
        assert not lacking(failure_of(commands.prove), f"--{name}-command", *values)
        assert (host.events, commands.is_proven) == (["stop", *events], False)


def test_a_restart_at_the_wrong_port_fails_and_says_if_the_file_was_replaced(host):
    commands = commands_of(host.agreed())
    assert not lacking(failure_of(commands.restart, True), "replaced", "port 7803", "output of restart")
    host.instead["restart"] = [host.stop] * 2
    assert lacking(failure_of(commands.restart, False), "replaced", "port 7803") == ["replaced", "port 7803"]
    host.files.edit()
    assert ("replaced" in failure_of(commands.restart, True), commands.unused) == (False, ["--stop-command"])


def test_zookeeper_is_fenced_before_it_is_stopped_and_the_command_may_fail_only_if_it_was_down(host):
    commands, host.instead["stop"] = commands_of(host.moved()), [lambda: host.stop() + 17] * 2
    assert ("17" in failure_of(commands.retire), host.files.is_fenced, host.files.is_disabled) == (True, True, False)
    commands.retire()
    assert (host.events, host.files.is_disabled) == (["stop", "stop"], True)
