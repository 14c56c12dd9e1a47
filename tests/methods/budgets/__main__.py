"""Rewrites budgets.toml with the counts of this checkout: python -m tests.methods.budgets"""

import sys
import tempfile
from pathlib import Path

from tests.methods.budgets import budgets
from tests.methods.budgets.counting import measure_all
from tests.methods.budgets.lockstep import obstacle
from tests.methods.budgets.quiet import measure_quiet

if reason := obstacle():
    sys.exit(reason)
with tempfile.TemporaryDirectory() as scratch:
    requests = measure_all(Path(scratch, "standalone"), 1) | measure_all(Path(scratch, "cluster"), 3)
    budgets.write(requests | measure_quiet(Path(scratch, "quiet")))
print(budgets.PATH.read_text(), end="")
