"""Tells a sample that shows weaker tests from one that was only unlucky."""

from itertools import accumulate
from math import comb

#: Tests that kill the expected share miss the floor at most once in so many samples.
SAMPLES_PER_FALSE_ALARM = 200


def floor_of(size, expected_percent):
    """Return how many mutants of a random sample must be killed: a low quantile of the binomial distribution."""
    weights = (
        comb(size, killed) * expected_percent**killed * (100 - expected_percent) ** (size - killed)
        for killed in range(size + 1)
    )
    return sum(SAMPLES_PER_FALSE_ALARM * at_most <= 100**size for at_most in accumulate(weights))
