"""Tests reconnect storms (`storms.py`) after each kind of fault, at leaders, followers, proxies and single servers.

Running clients must keep their sessions during the backlog of handshakes, and dead clients' sessions must still expire.
"""

from __future__ import annotations

import pytest

from tests.methods.simulation.calm import PLACES, SEED, Alone, Calm, Standalone
from tests.methods.simulation.laws import simulated
from tests.methods.simulation.storms import FAULTS, Storms

pytestmark = pytest.mark.tier("scenarios")


def storm(simulation, fault, lost, target, is_flooded=False):
    with simulated(simulation):
        simulation.begin()
        simulation.let_pass(1.0)
        storms = Storms(simulation)
        victim = next(each for each in simulation.servers if PLACES[lost](simulation, each.number))
        goes_to = next(each for each in storms.targets(victim) if PLACES[target](simulation, each.number))
        storms.run(fault, victim, goes_to, is_flooded)
    return simulation.reached


@pytest.mark.tier("ci", only=["kill-leader-follower"])
@pytest.mark.parametrize(
    ("lost", "target"), [("leader", "follower"), ("follower", "leader"), ("follower", "follower"), ("proxy", "leader")]
)
@pytest.mark.parametrize("fault", FAULTS)
def test_clients_outwait_a_backlog(tmp_path, fault, lost, target):
    assert storm(Calm(SEED, tmp_path), fault, lost, target)["handshake"]


def test_a_backlog_at_a_proxy_counts(tmp_path):
    assert storm(Calm(SEED, tmp_path), "kill", "follower", "proxy")["death during a storm"]


@pytest.mark.parametrize("kind", [Alone, Standalone])
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_clients_outwait_the_backlog_of_their_only_server(tmp_path, fault, kind):
    simulation = kind(SEED, tmp_path)
    simulation.proxies.hosts.clear()
    assert storm(simulation, fault, "leader", "leader")["handshake"]


def test_a_flood_does_not_extend_the_hold(tmp_path):
    assert storm(Calm(SEED, tmp_path), "kill", "leader", "follower", is_flooded=True)["flood"]
