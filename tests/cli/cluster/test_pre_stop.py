"""When a member's pod may stop. `make kubernetes` runs the command itself."""

import click
import pytest

from znoded.cli.cluster import pre_stop
from znoded.cli.cluster.pre_stop import next_step, replicas_of, wait_until_spare
from znoded.net.http.remote_readiness import State


def view(own, size, leader=1, **changes):
    """`m2={...}` changes member 2."""
    members = [
        {"number": n, "role": "voter", "phase": "voter", "blocks": "", "peer": f"zk-{n - 1}.p:2888", "client": ""}
        | changes.get(f"m{n}", {})
        for n in range(1, size + 1)
    ]
    return {"member": own, "leader": leader, "members": members}


def step(members, replicas, states=None):
    return next_step(members, "zk", replicas, lambda peer: (states or {}).get(peer[:4], State.READY))


AWAY, JOINING, LEARNER = {"blocks": "not connected"}, {"phase": "joining"}, {"phase": "learner", "role": "learner"}


@pytest.mark.parametrize(
    ("members", "states", "may_stop"),
    [
        (view(3, 3), {}, True),
        (view(3, 3, m1=AWAY), {}, False),
        (view(3, 3), {"zk-0": State.NOT_READY}, False),
        (view(3, 3), {"zk-0": State.UNKNOWN}, True),
        (view(3, 3, m1=JOINING), {}, False),
        (view(3, 3, m1=AWAY, m3=JOINING), {}, True),
        (view(3, 4, m1=AWAY), {}, False),
        (view(3, 4, m4=LEARNER | AWAY), {}, True),
        (view(3, 5, m1=AWAY), {}, True),
        (view(3, 5, m1=AWAY, m5=AWAY), {}, False),
        (view(1, 1), {}, True),
        (view(1, 2), {}, True),
        (view(1, 3, m2=JOINING, m3=JOINING), {}, False),
        (view(3, 3, m3={"phase": "leaving"}), {}, False),
        (view(4, 3, m1=AWAY), {}, True),
    ],
)
def test_a_member_stops_when_the_quorum_can_spare_it(members, states, may_stop):
    for replicas in len(members["members"]), None:
        assert (step(members, replicas, states) is None) == may_stop


def test_the_membership_follows_the_replicas():
    assert step(view(3, 5), 3).change == step(view(5, 5), 3).change == {"remove": [4, 5]}
    own = {"client": "zk-0.p:2181"}
    assert step(view(1, 1, m1=own), 3, {"zk-1": State.DOWN}).change == {"add": ["server.3=zk-2.p:2888;zk-2.p:2181"]}
    assert step(view(1, 1), 2).change == {"add": ["server.2=zk-1.p:2888"]}


def test_nobody_waits_after_an_uninstall():
    assert step(view(3, 3, m1=AWAY), None, {"zk-0": State.DOWN, "zk-1": State.DOWN}) is None
    assert step(view(3, 3, m1=AWAY), None, {"zk-0": State.DOWN})


def test_members_outside_the_stateful_set_stay():
    elsewhere = {"peer": "other:2888"}
    assert step(view(3, 4, m4=elsewhere), 3) is None
    assert step(view(4, 4, m4=elsewhere), 3) is None


class Member:
    def __init__(self, *views):
        self.views, self.changes = list(views), []

    def members(self, change=None):
        if change:
            self.changes.append(change)
            return {}
        return self.views.pop(0) if len(self.views) > 1 else self.views[0]


def wait(member, replicas=3, timeout_s=600):
    wait_until_spare(member, "zk", lambda: replicas, lambda _peer: State.READY, timeout_s)


def test_the_wait_ends(monkeypatch, capsys):
    monkeypatch.setattr(pre_stop, "POLL_S", 0)
    needed = view(3, 3, m1=AWAY)
    member = Member(view(3, 4, leader=0), view(3, 4), needed, needed, view(3, 3))
    wait(member)
    assert (member.changes, capsys.readouterr().out.count("the stop waits")) == ([{"remove": [4]}], 3)
    with pytest.raises(click.ClickException, match="until these are ready: 1"):
        wait(Member(needed), timeout_s=0)
    with pytest.raises(click.ClickException, match="stopping at once.*: a login is required"):
        wait(Member({"error": "a login is required"}))
    monkeypatch.setattr(pre_stop, "NO_LEADER_S", 0)
    for member, replicas in (Member(needed), 0), (Member(needed | {"leader": 0}), 3):
        wait(member, replicas)
    assert not capsys.readouterr().out


def test_without_an_account_the_replicas_are_unknown(tmp_path):
    assert replicas_of("zk", tmp_path) is None
