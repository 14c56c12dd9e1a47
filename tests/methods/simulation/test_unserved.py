"""Tests that a session expires within its timeout plus one tick if its client is dead or its server refuses it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from twisted.internet.defer import Deferred

from tests.methods.simulation import unserved
from tests.methods.simulation.api_holders import IDENTITIES, ApiHolders, Channel
from tests.methods.simulation.calm import PLACES, SEED, Calm
from tests.methods.simulation.laws import simulated
from znoded.api.errors import ApiError
from znoded.api.sessions import secret_of

pytestmark = pytest.mark.tier("scenarios")


@pytest.fixture
def run(tmp_path: Path) -> Iterator[Calm]:
    simulation = Calm(SEED, tmp_path)
    with simulated(simulation):
        simulation.begin()
        leader = simulation.leader()
        yield simulation
        assert simulation.leader() is leader


@pytest.mark.parametrize("place", PLACES)
def test_a_dead_clients_session_ends_in_time(run: Calm, place: str) -> None:
    for phase_s in (0.0, 0.13, 0.27):
        holder = run.holder_at(place)
        run.let_pass(phase_s)
        unserved.dies(run, holder)


def test_an_orderly_stop_of_its_server_does_not_prolong_a_dead_clients_session(run):
    holder = run.holder_at("follower")
    server = run.machines[holder.line.machine_number]
    server.replica.stop = Deferred  # unlike TCP's, a simulated close drops what is on its way
    run.world.at(0.3, "stops", server.stop)
    unserved.dies(run, holder)


@pytest.mark.parametrize("waits_s", [0.6, 1.1])
@pytest.mark.parametrize("place", PLACES)
def test_work_on_old_requests_is_no_sign_of_life(run: Calm, place: str, waits_s: float) -> None:
    unserved.freezes_with_requests_waiting(run, run.holder_at(place), waits_s)


@pytest.mark.parametrize(
    ("place", "obstacle"),
    [*(("follower", each) for each in unserved.OBSTACLES), ("leader", "drains"), ("proxy", "loses attaches")],
)
def test_a_refused_clients_session_ends_in_time(run: Calm, place: str, obstacle: str) -> None:
    unserved.is_refused(run, run.holder_at(place), obstacle)


@pytest.mark.tier("ci")
def test_refused_keep_alives_of_the_api_keep_no_session(run: Calm) -> None:
    holder, api, errors = run.holder_at("follower"), ApiHolders(run), []
    server = run.machines[holder.line.machine_number]
    request = {"session": secret_of(server.tree.sessions[holder.session_id]), "channel": Channel()}

    def keep_alive() -> None:
        answer = Deferred.fromCoroutine(api.routes_of(server).keepalive(request, IDENTITIES))
        answer.addErrback(lambda failure: errors.append(failure.type))
        server.process.at(0.2, keep_alive, "keep-alive")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(server.replica), "stall", property(lambda each: "stalled" * (each is server.replica)))
        server.run(keep_alive)
        unserved.dies(run, holder)
    assert set(errors) == {ApiError}
