"""If the leader gets no sign of life from a lock holder, its server disconnects it before its session expires.

The cases put the holder at each kind of server.
"""

from __future__ import annotations

from math import inf
from pathlib import Path

import pytest

from tests.methods.mutants.planted.features import BUGS
from tests.methods.mutants.planting import planted
from tests.methods.simulation import calls
from tests.methods.simulation.blocked_streams import OBSTACLES
from tests.methods.simulation.calm import PLACES, SEED, Calm
from tests.methods.simulation.connected import ping_late
from tests.methods.simulation.laws import simulated
from tests.methods.simulation.trouble import TICK_MS
from tests.zab_raft.core.history import Violation

pytestmark = pytest.mark.tier("scenarios")


def silence(directory: Path, place: str, obstacle: str, is_serializable: bool = False) -> Calm:
    simulation = Calm(SEED, directory)
    with simulated(simulation):
        simulation.silence(place, obstacle, is_serializable)
    return simulation


@pytest.mark.parametrize("obstacle", OBSTACLES)
@pytest.mark.parametrize("place", PLACES)
def test_a_holder_is_disconnected_before_its_session_expires(tmp_path: Path, place: str, obstacle: str) -> None:
    assert silence(tmp_path, place, obstacle).has_lost_connection


@pytest.mark.tier("test", only=["proxy-0.7"])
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


@pytest.mark.parametrize("fault", ["freezes", "is cut off"])
@pytest.mark.parametrize(("place", "age_s"), [*((each, 1.0) for each in PLACES), ("follower", 0.0)])
def test_a_session_outlasts_pings_that_the_leader_never_learns_of(tmp_path, place, age_s, fault):
    """The client does not come back, so the session also has to end."""
    run = Calm(SEED, tmp_path)
    with simulated(run):
        run.begin()
        holder = run.holder_at(place)
        server, timeout_s = run.proxies.server(holder.line.machine_number), holder.timeout_ms / 1000
        run.let_pass(age_s)
        holder.backs_off_until_s = inf
        run.let_pass(age_s * 0.15)
        if place == "proxy":
            server.up.cuts.update(server.upstreams)
        else:
            run.network.block([(server.number, each) for each in run.machines if each != server.number], 0)
        began_s = run.world.now_s
        while holder.is_idle:
            holder._ask(calls.ping())
            run.let_pass(0.05)
            if fault == "freezes":
                server.pause()
        ends_s = began_s + 1.5 * timeout_s
        if place == "leader":  # an election takes a random time, and the new leader gives a full timeout
            run._await("new leader", lambda: any(each.leads and each is not server for each in run.machines.values()))
            ends_s = run.world.now_s + timeout_s
        run._await("expiry", lambda: holder.session_id in run.reference.ended)
        sent_s, _ = run.sessions.answered_s[holder.session_id]
        assert began_s <= sent_s <= run.world.now_s - timeout_s
        assert run.world.now_s < ends_s + TICK_MS / 1000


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
    with planted("znoded", *BUGS[bug]), pytest.raises(Violation, match="connected session is live"):
        silence(tmp_path, place, obstacle, is_serializable=True)
