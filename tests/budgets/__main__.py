"""Rewrites budgets.toml with the counts of this checkout: python -m tests.budgets"""

import sys
import tempfile
from pathlib import Path

from tests.budgets import budgets
from tests.budgets.counting import measure_all
from tests.budgets.lockstep import obstacle
from tests.budgets.quiet import measure_quiet

if reason := obstacle():
    sys.exit(reason)
with tempfile.TemporaryDirectory() as scratch:
    requests = measure_all(Path(scratch, "standalone"), 1) | measure_all(Path(scratch, "cluster"), 3)
    budgets.write(requests | measure_quiet(Path(scratch, "quiet")))
print(budgets.PATH.read_text(), end="")
