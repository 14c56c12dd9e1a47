"""The stored set of shards, and their assignment."""

import random
from collections import Counter

import pytest

from znoded.library_core.shard_set import ShardSet, ShardsMismatch, owners


def workers(chance, count):
    return [f"{chance.getrandbits(128):032x}" for _ in range(count)]


@pytest.mark.parametrize("seed", range(40))
def test_every_shard_has_one_worker_and_counts_differ_by_at_most_one(seed):
    chance = random.Random(seed)
    count, ids = chance.randint(1, 80), workers(chance, chance.randint(1, 12))
    shards = ShardSet("/jobs", count)
    shares = [shards.share_of(each, chance.sample([*ids, "not-a-worker"], len(ids) + 1)) for each in ids]
    assert sorted(shard for share in shares for shard in share) == list(range(count))
    assert max(map(len, shares)) - min(map(len, shares)) <= 1


def test_a_new_worker_moves_little_more_than_its_share():
    chance, names, moved = random.Random(0), list(map(str, range(1000))), Counter()
    for trial in range(5):
        ids = workers(chance, 20)
        before, after = owners(names, ids[:-1]), owners(names, ids)
        moved[trial] = sum(before[name] != after[name] for name in names)
    assert 50 <= moved.total() / len(moved) < 80


def test_the_stored_bytes():
    assert ShardSet("/jobs", ["eu", "Zürich", "10", "9"]).data == "shards\n9\n10\neu\nZürich\n".encode()
    assert ShardSet("/jobs", 3).data == ShardSet("/jobs", iter("210")).data == b"shards\n0\n1\n2\n"


def test_only_a_path_without_data_is_written():
    shards = ShardSet("/jobs/", 2)
    assert [shards.needs_write(each) for each in (None, b"", shards.data)] == [True, True, False]
    pytest.raises(ShardsMismatch, shards.needs_write, b"shards\n0\n1\n2\n").match(
        "of 3 shards.* 2 .*'2'.*recursive /jobs`"
    )
    pytest.raises(ShardsMismatch, shards.needs_write, b"\xff{}").match("not a set of shards")


@pytest.mark.parametrize(
    "shards",
    [0, -1, 10_001, 10**30, [], ["a", "a"], [1, "1"], [""], [".."], ["a/b"], ["a\n"], ["🙂"], [None], ["x" * 2**19]],
    ids=lambda shards: ascii(shards)[:20],
)
def test_a_bad_set_is_refused(shards):
    pytest.raises(ValueError, ShardSet, "/jobs", shards)


@pytest.mark.parametrize("shards", ["64", 6.4, True, None])
def test_shards_are_a_count_or_a_list(shards):
    pytest.raises(TypeError, ShardSet, "/jobs", shards).match("a count or a list")
