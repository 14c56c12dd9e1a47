"""The constructor of a lease, as each release had it."""

import pytest

from tests.recipes.simulated.conftest import LOCK
from znoded.library_core.tenure import Tenure
from znoded.recipes import Lease, Standing
from znoded.recipes.clock import SystemClock
from znoded.recipes.connection import Connection


@pytest.fixture
def arguments(client):
    node = client.create(f"{LOCK}/fenced-id__lock__", ephemeral=True, sequence=True, makepath=True)
    clock = SystemClock()
    return {
        "path": LOCK,
        "nodes": [node],
        "own_id": "id",
        "token": 7,
        "session": client.client_id[0],
        "tenure": Tenure(clock.now_s(), 12.0, 45.0),
        "confirm_every_s": 0.7,
        "on_standing": None,
        "clock": clock,
    }


def test_it_is_confirmed_at_its_interval_and_released_on_exit(sim, client, arguments):
    tenure = arguments["tenure"]
    ends_s = tenure.ends_s
    with Lease(Connection(client), **arguments) as lease:
        with sim.takes(0.7):
            sim.until(lambda: tenure.ends_s > ends_s)
        assert (lease.standing, lease.token) == (Standing.SAFE, 7)
        lease.guarded().commit()
    assert client.get_children(LOCK) == []
