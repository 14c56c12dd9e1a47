"""A lock holder that the leader does not hear is disconnected before its session expires, at any kind of server."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulation.blocked_streams import OBSTACLES
from tests.simulation.calm import PLACES, SEED, Calm
from tests.simulation.connected import ping_late
from tests.simulation.laws import simulated
from tests.simulation.planted import planted
from tests.zab_raft.core.history import Violation


def silence(directory: Path, place: str, obstacle: str, is_serializable: bool = False) -> Calm:
    simulation = Calm(SEED, directory)
    with simulated(simulation):
        simulation.silence(place, obstacle, is_serializable)
    return simulation


@pytest.mark.parametrize("obstacle", OBSTACLES)
@pytest.mark.parametrize("place", PLACES)
def test_a_holder_is_disconnected_before_its_session_expires(tmp_path: Path, place: str, obstacle: str) -> None:
    assert silence(tmp_path, place, obstacle).has_lost_connection


@pytest.mark.parametrize("silent_share", [0.45, 0.7, 0.9])
@pytest.mark.parametrize("place", PLACES)
def test_a_late_ping_keeps_no_connection_past_its_session(tmp_path: Path, place: str, silent_share: float) -> None:
    simulation = Calm(SEED, tmp_path)
    with simulated(simulation):
        simulation.begin()
        holder = simulation.holder_at(place)
        line = holder.line
        ping_late(simulation, holder, silent_share)
        assert holder.line is not line


def test_a_client_with_serializable_reads_is_disconnected_before_its_session_expires(tmp_path: Path) -> None:
    assert silence(tmp_path, "follower", "its server's uplink", is_serializable=True).has_lost_connection


@pytest.mark.parametrize(
    ("bug", "place", "obstacle"),
    [
        ("clients-stay-without-a-lease", "follower", "its server's uplink"),
        ("silent-clients-stay-connected", "proxy", "its own uplink"),
    ],
)
def test_the_check_finds_a_client_that_stays_connected_past_its_session(
    tmp_path: Path, bug: str, place: str, obstacle: str
) -> None:
    with planted(bug), pytest.raises(Violation, match="connected session is live"):
        silence(tmp_path, place, obstacle, is_serializable=True)
