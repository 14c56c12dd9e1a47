"""The constructor of a lease, as each release had it."""

import pytest

from tests.recipes.simulated.conftest import LOCK
from znoded.common.tenure import Tenure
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


@pytest.mark.parametrize("by", ["position", "keyword"])
@pytest.mark.parametrize("name", ["client", "connection"])
def test_it_takes_a_client_or_a_connection(sim, client, arguments, name, by):
    first, tenure = client if name == "client" else Connection(client), arguments["tenure"]
    ends_s = tenure.ends_s
    with Lease(first, *arguments.values()) if by == "position" else Lease(**{name: first}, **arguments) as lease:
        with sim.takes(0.7):
            sim.until(lambda: tenure.ends_s > ends_s)
        assert (lease.standing, lease.token) == (Standing.SAFE, 7)
        lease.guarded().commit()
    assert client.get_children(LOCK) == []


def test_it_takes_exactly_one_of_them_and_all_the_rest(client, arguments):
    whole = {**arguments, "client": client}
    incomplete = [{name: value for name, value in whole.items() if name != missing} for missing in whole]
    for wrong in (*incomplete, {**whole, "connection": client}):
        with pytest.raises(TypeError, match="Lease"):
            Lease(**wrong)
