"""Runs the lock recipes under random faults.

To see one run:   python -m tests.recipes.simulated SEED
To try many:      python -m tests.recipes.simulated SEED COUNT
"""

from tests.recipes.simulated.contention import Contention, main

if __name__ == "__main__":
    main(Contention)
