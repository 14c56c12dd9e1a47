"""A forked child neither believes in its parent's locks, nor releases or keeps them."""

import pytest

from tests.recipes.handlers import start
from znoded.testing import Server

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def hosts():
    with Server(config="[limits]\nsession_timeout_min_ms = 1000") as server:
        yield server.hosts


@pytest.mark.parametrize("handler", ["threading", "gevent-patched", "gevent", "eventlet"])
def test_locks_stay_with_the_parent(hosts, handler):
    with start("forking", handler, hosts, f"/{handler}") as program:
        assert program.stdout.read() == "ok\n"
