"""Tests that a storage outage expires no running client's session, while a dead client's session still expires."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.methods.simulation.calm import SEED, Alone, Calm, Standalone
from tests.methods.simulation.laws import simulated
from tests.methods.simulation.outages import FAULTS, SCOPES, Outages

pytestmark = pytest.mark.tier("scenarios")


@contextmanager
def outages(directory: Path, kind: type[Calm] = Calm, is_idle: bool = False) -> Iterator[Outages]:
    simulation = kind(SEED, directory)
    simulation.is_quiet = is_idle
    with simulated(simulation):
        simulation.begin()
        yield Outages(simulation)


@pytest.mark.parametrize("scope", SCOPES)
@pytest.mark.parametrize("fault", FAULTS)
def test_an_outage_expires_no_running_clients_session_in_a_busy_cluster(tmp_path: Path, fault: str, scope: str) -> None:
    with outages(tmp_path) as outage:
        outage.once(fault, scope)


@pytest.mark.tier("test", only=["paused-Standalone"])
@pytest.mark.parametrize("kind", [Calm, Alone, Standalone])
@pytest.mark.parametrize("fault", FAULTS)
def test_an_outage_expires_no_running_clients_session_in_an_idle_cluster(
    tmp_path: Path, fault: str, kind: type[Calm]
) -> None:
    with outages(tmp_path, kind, is_idle=True) as outage:
        outage.once(fault, "all")


@pytest.mark.parametrize(("fault", "scope"), [("paused", "all"), ("full", "followers"), ("slow", "all")])
def test_a_dead_client_expires_although_the_outages_repeat(tmp_path: Path, fault: str, scope: str) -> None:
    with outages(tmp_path) as outage:
        outage.repeatedly(fault, scope)
