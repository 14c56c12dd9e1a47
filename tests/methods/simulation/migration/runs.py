"""Runs one migration seed. The seed decides between an in-place migration and one with separate machines."""

from __future__ import annotations

import tempfile
from pathlib import Path

from tests.methods.simulation.machine import quick_directory
from tests.methods.simulation.migration.in_place import InPlaceSimulation, is_in_place
from tests.methods.simulation.migration.simulation import MigrationSimulation


def run(seed: int, show: bool = False) -> MigrationSimulation:
    """Run one seed on a directory that is gone afterwards."""
    with tempfile.TemporaryDirectory(dir=quick_directory()) as directory:
        simulation = (InPlaceSimulation if is_in_place(seed) else MigrationSimulation)(seed, Path(directory), show)
        simulation.run()
        return simulation
