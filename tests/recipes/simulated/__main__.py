"""Runs the lock recipes under random faults.

To see one run:   python -m tests.recipes.simulated SEED
To try many:      python -m tests.recipes.simulated SEED COUNT
"""

import sys

from tests.recipes.simulated.contention import run, run_seeds

if __name__ == "__main__":
    first = int(sys.argv[1])
    if len(sys.argv) > 2:
        print(f"{sys.argv[2]} seeds from {first}: {dict(run_seeds(range(first, first + int(sys.argv[2]))))}")
    else:
        print(dict(run(first, show=True).counts))
