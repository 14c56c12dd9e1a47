"""Run simulated migrations: `python -m tests.simulation.migration --seeds FIRST COUNT`, or SEED to see one run."""

from tests.simulation.__main__ import main
from tests.simulation.migration.runs import run

main(run)
