"""What `znoded rollout step` waits for, and which commands it runs on which cluster."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from tests.deploy.rollout.cluster import DELETED, ID, MEMBERS, OTHER_ID, PROXY, A, B, C
from znoded.cli.connection.servers import Server
from znoded.deploy.installer.facts import Deployment, Member
from znoded.deploy.installer.inspection import read_deployment
from znoded.deploy.rollout import local_steps


@pytest.fixture(autouse=True)
def commands(monkeypatch):
    """The command lines that were run."""
    lines = []
    for name in "init", "members", "status", "backup":

        def main(arguments, _program, standalone_mode, name=name):
            assert not standalone_mode
            lines.append(" ".join([name, *arguments]))
            if name == "backup":
                Path(arguments[0]).touch()

        monkeypatch.setattr(getattr(local_steps, name), "main", main)
    return lines


@pytest.fixture
def take(scripted):
    """Return a function that takes a step and returns its refusal, or else the empty string."""

    def take(action, *servers, listed=(*MEMBERS, PROXY), cluster_id=ID):
        done = scripted.run("step", local_steps.LocalStep(action, servers, listed, cluster_id, "ann.toml"))
        assert done.status == bool(done.err)
        return done.err

    return take


def flags(directory, *hosts):
    return f"--profile={directory}/ann.toml --hosts={','.join(hosts)} --cluster-id={ID}"


def test_the_cluster_is_recorded_in_the_directory_and_each_bundle(take, tmp_path):
    assert not take("RECORD", listed=(A, C, PROXY))
    for folder in "", A.name, C.name, PROXY.name:
        assert read_deployment(tmp_path / folder) == Deployment(ID, ("a:2888", "c:2888"))


def test_a_retired_bundle_keeps_only_its_keys(take, commands, tmp_path):
    names = ["install.sh", "server.key", "znoded.toml"]
    for path in (tmp_path / each.name / name for each in (A, C) for name in names):
        path.parent.mkdir(exist_ok=True)
        path.touch()
    assert [take("GENERATE"), take("RETIRE", DELETED), take("RETIRE", DELETED)] == [""] * 3
    assert [each.name for each in sorted(tmp_path.glob("*/*"))] == [*names, "server.key"]
    assert commands == [f"init {tmp_path} --update"] * 3


def test_commands_go_only_to_serving_members_of_this_cluster(take, scripted, commands, tmp_path):
    scripted.servers |= {"tunnel:9": Server(ID, member=1), "b:2281": Server(OTHER_ID, member=4)}
    del scripted.servers["c:2281"]
    assert take("BACKUP") == take("WAIT_HEALTHY", A) == ""
    assert [each.endswith(flags(tmp_path, "tunnel:9")) for each in commands] == [True, True]
    assert [each.name for each in tmp_path.iterdir()] == ["before-upgrade.backup"]
    scripted.servers.clear()
    assert "c:2281: unplugged" in take("BACKUP")


def test_a_member_is_changed_only_if_it_differs_from_its_line(take, scripted, commands, tmp_path):
    scripted.servers = {"a:2281": Server(ID, member=1)}
    scripted.rows[7]["phase"] = "leaving"
    for action, server, line, expected in [
        ("ADD", B, B.line, []),
        ("REPLACE", B, B.line, []),
        ("ADD", C, C.line, ["add server.7=c:2888;c:2281"]),
        ("REPLACE", C, Member(7, "x:5"), ["add server.7=x:5"]),
        ("ADD", B, Member(4, "x:5"), ["add server.4=x:5"]),
        ("REPLACE", B, Member(4, "x:5", "learner", "x:6"), ["replace 4 server.4=x:5:observer;x:6"]),
        ("REPLACE", B, Member(4, "b:2888", "learner"), ["add server.4=b:2888:observer"]),
        ("REMOVE", B, None, ["remove 4"]),
        ("REMOVE", C, None, []),
    ]:
        commands.clear()
        assert not take(action, replace(server, line=line))
        assert commands == [f"members {each} {flags(tmp_path, 'a:2281')}" for each in expected]


def test_the_wait_for_a_role(take, scripted):
    assert not take("WAIT_ROLE", A, B)
    healthy = scripted.rows[4]
    for key, value, shown in ("blocks", "lags", "lags"), ("phase", "joining", "joining"), ("phase", "leaving", ""):
        scripted.rows[4] = healthy | {key: value}
        assert re.search(f"member-4.*{shown}", take("WAIT_ROLE", A, B))
        assert not take("WAIT_ROLE", A)


@pytest.mark.parametrize("action", ["WAIT_SERVING", "WAIT_HEALTHY"])
def test_the_wait_for_servers_to_serve(take, scripted, action):
    assert not take(action, *MEMBERS, PROXY)
    for answer in Server(ID, member=7), Server(member=4), Server(ID, member=4, has_leader=False):
        scripted.servers["b:2281"] = answer
        assert re.search("member-4.*b:2281", take(action, A, B))
    scripted.servers["b:2281"] = Server(ID, member=4, not_serving="draining")
    assert "b:2281: draining" in take(action, B)
    assert not take(action, replace(B, addresses=()))
    scripted.servers["tunnel:9"] = Server(ID, member=4)
    assert not take(action, B)


def test_an_unhealthy_cluster_is_waited_for(take, monkeypatch):
    monkeypatch.setattr(local_steps.status, "main", lambda *_, **__: 1)
    assert take("WAIT_HEALTHY")
    assert not take("WAIT_SERVING")


def test_the_leader_is_that_of_the_cluster_which_the_members_have_formed(take, scripted):
    scripted.servers |= {"tunnel:9": Server(OTHER_ID, member=1), "p:2281": Server(OTHER_ID)}
    assert not take("WAIT_LEADER", cluster_id="0ld")
    scripted.servers = {"tunnel:9": Server(ID, member=1)}
    assert not take("WAIT_LEADER")
    assert "a:2281: unplugged" in take("WAIT_LEADER", cluster_id="")
    assert not take("WAIT_LEADER", cluster_id="", listed=(replace(A, addresses=()),))
    scripted.rows[1]["leads"] = False
    assert "znoded recover" in take("WAIT_LEADER")
