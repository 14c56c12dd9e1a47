"""Lineages conflict exactly when neither member's committed entries are a prefix of the other's."""

import random

import pytest

from znoded.jute.primitives import JuteError
from znoded.zab_raft.core.messages import LogEnd
from znoded.zab_raft.replica.members.lineage import Lineage, TermStart


def continued(chance, log):
    """An entry is its term, and the checksum of that term's first command."""
    for _ in range(chance.randint(1, 4)):
        term = (log[-1][0] if log else 0) + chance.randint(1, 2)
        log = log + [(term, chance.randrange(1, 1 << 32))] * chance.randint(1, 3)
    return log


def lineage_of(log):
    terms = [0, *(term for term, _ in log)]
    starts = [
        TermStart(term, at, terms[at - 1], checksum)
        for at, (term, checksum) in enumerate(log, 1)
        if term != terms[at - 1]
    ]
    return Lineage.decode(Lineage(LogEnd(terms[-1], len(log)), tuple(starts)).encode())


def test_every_fork_is_found_and_no_prefix_is_taken_for_one():
    chance = random.Random(1)
    for _ in range(2000):
        original = continued(chance, [])
        restored = continued(chance, original[: chance.randint(0, len(original))])
        one, other = (each[: chance.randint(0, len(each))] for each in (original, restored))
        index = lineage_of(one).conflict_with(lineage_of(other))
        assert index == lineage_of(other).conflict_with(lineage_of(one))
        assert one[:index] != other[:index] if index else one[: len(other)] == other[: len(one)]


def test_terms_that_were_not_recorded_are_no_conflict():
    chance = random.Random(2)
    for _ in range(500):
        log = continued(chance, [])
        part = lineage_of(log[: chance.randint(0, len(log))])
        starts = tuple(each._replace(checksum=0) for each in part.starts if chance.random() < 0.5)
        assert not part._replace(starts=starts).conflict_with(lineage_of(log))


def test_a_truncated_frame_is_refused():
    payload = lineage_of([(1, 1)]).encode()
    for length in range(len(payload)):
        with pytest.raises(JuteError):
            Lineage.decode(payload[:length])
