"""A testbed for each test. Sessions last 12 s, so a lease is confirmed every 3 s, and 6 s of silence are jeopardy."""

import pytest

from tests.recipes.simulated.testbed import simulated

LOCK = "/locks/report"


class Standings(list):
    """An `on_standing` that keeps what it gets."""

    def __call__(self, _lease, standing):
        self.append(standing.value)


@pytest.fixture
def sim():
    with simulated() as testbed:
        yield testbed


@pytest.fixture
def app(sim):
    return sim.app


@pytest.fixture
def client(app):
    return app.client


@pytest.fixture
def other(sim):
    """A client of another program, which the faults of `app` do not affect. It has created the lock's znode."""
    other = sim.program().connect(timeout=30)
    other.create(LOCK, makepath=True)
    return other


@pytest.fixture
def standings():
    return Standings()
