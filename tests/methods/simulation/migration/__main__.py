"""Run simulated migrations.

`python -m tests.methods.simulation.migration --seeds FIRST COUNT`, or SEED to see one run.
"""

from tests.methods.simulation.__main__ import main
from tests.methods.simulation.migration.runs import run

main(run)
