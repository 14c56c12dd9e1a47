"""The constructor of a lease, as each release had it."""

import pytest

from tests.support.waiting import wait_until
from znoded.recipes import Lease, Standing
from znoded.recipes.clock import SystemClock
from znoded.recipes.connection import Connection
from znoded.tenure import Tenure


@pytest.fixture
def arguments(client, path):
    node = client.create(f"{path}/fenced-id__lock__", ephemeral=True, sequence=True, makepath=True)
    clock = SystemClock()
    return {
        "path": path,
        "nodes": [node],
        "own_id": "id",
        "token": 7,
        "session": client.client_id[0],
        "tenure": Tenure(clock.now_s(), 30.0, 45.0),
        "confirm_every_s": 0.01,
        "on_standing": None,
        "clock": clock,
    }


@pytest.mark.parametrize("by", ["position", "keyword"])
@pytest.mark.parametrize("name", ["client", "connection"])
def test_it_takes_a_client_or_a_connection(client, path, arguments, name, by):
    first, tenure = client if name == "client" else Connection(client), arguments["tenure"]
    ends_s = tenure.ends_s
    with Lease(first, *arguments.values()) if by == "position" else Lease(**{name: first}, **arguments) as lease:
        wait_until(lambda: tenure.ends_s > ends_s)
        assert (lease.standing, lease.token) == (Standing.SAFE, 7)
        lease.guarded().commit()
    assert client.get_children(path) == []


def test_it_takes_exactly_one_of_them_and_all_the_rest(client, arguments):
    for wrong in (arguments, {**arguments, "client": client, "connection": client}, {"client": client}):
        with pytest.raises(TypeError, match="Lease"):
            Lease(**wrong)
