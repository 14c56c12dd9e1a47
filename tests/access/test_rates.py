"""The token bucket of a tenant's rate, and how it shares tokens among those who wait."""

import random

import pytest

from znoded.access.rates import Bucket

ANN, ANNS_OTHER, BOB, HTTP = ("zk", "ann", 1), ("zk", "ann", 2), ("zk", "bob", 3), ("http", "ann", 4)


@pytest.fixture
def bucket():
    """Empty, of 64 tokens a second."""
    bucket = Bucket(64)
    bucket.take(32)
    return bucket


def add(bucket, tokens):
    bucket.refill(tokens / bucket.rate)


def granted(claims):
    return [claim.is_granted for claim in claims]


@pytest.mark.parametrize(("rate", "capacity"), [(64, 32), (3, 1.5), (0.25, 1)])
def test_a_bucket_holds_half_a_second_and_at_least_one_token(rate, capacity):
    bucket = Bucket(rate)
    assert (bucket.level, bucket.is_full, bucket.wait_s(ANN)) == (capacity, True, 0)
    bucket.take(7)
    add(bucket, 3)
    assert (bucket.level, bucket.is_full) == (capacity - 4, False)
    bucket.refill(100)
    assert (bucket.level, bucket.served, bucket.reported, bucket.throttled) == (capacity, 7, 0, 0)


def test_a_large_claim_is_granted_at_its_first_token_and_pays_the_rest_before_the_next():
    bucket, calls = Bucket(64), []
    small, large, last = claims = [bucket.claim(ANN, count) for count in (12, 29, 3)]
    assert [(each.bucket, each.flow, each.count) for each in claims] == [(bucket, ANN, left) for left in (0, 9, 3)]
    assert (granted(claims), bucket.level, bucket.served) == ([True, True, False], 0, 32)
    large.on_granted, last.on_granted = lambda: calls.append("large"), lambda: calls.append("last")
    bucket.withdraw(small)
    bucket.withdraw(large)
    for tokens, expected in (9, []), (1, ["last"]), (7, ["last"]):
        add(bucket, tokens)
        assert calls == expected
    assert (bucket.level, bucket.served) == (5, 44)


def test_each_protocol_has_one_overdraft_at_a_time(bucket):
    claims = [bucket.claim(flow, count) for flow, count in ((ANN, 10), (BOB, 4), (BOB, 50), (HTTP, 50))]
    for tokens, expected in (12, [True, False, False, True]), (24, [True, True, False, True]), (8, [True] * 4):
        for _ in range(tokens):
            add(bucket, 1)
        assert granted(claims) == expected


@pytest.mark.parametrize("step", [0.25, 1, 8, 24])
def test_protocols_then_clients_then_connections_get_equal_shares_in_their_order(bucket, step):
    shares = {ANN: 3, ANNS_OTHER: 3, BOB: 6, HTTP: 12}
    claims = {flow: [bucket.claim(flow, 1) for _ in range(30)] for flow in shares}
    for _ in range(int(24 / step)):
        add(bucket, step)
    counts = {flow: sum(granted(claims[flow])) for flow in shares}
    assert (sum(counts.values()), bucket.level, bucket.served) == (24, 0, 56)
    assert counts == pytest.approx(shares, abs=0 if step <= 1 else 4)
    assert all(granted(each) == sorted(granted(each), reverse=True) for each in claims.values())


@pytest.mark.parametrize(("debt", "paid"), [(0, 16), (32, 8), (96, 2)])
def test_each_bucketful_of_debt_halves_the_speed_of_the_queue(bucket, debt, paid):
    for sender in range(4):
        bucket.charge(sender, debt // 4)
    claim = bucket.claim(ANN, 100)
    assert (claim.is_granted, bucket.level) == (False, -debt)
    add(bucket, 16)
    assert (claim.paid, claim.count, bucket.level) == (paid, 100 - paid, 16 - debt - paid)


@pytest.mark.parametrize(("senders", "paid"), [([], 32), ([7] * 9, 16), ([1, 2, 3], 8), ([1, 2, *[3] * 256], 16)])
def test_no_debt_leaves_less_than_half_a_share_among_those_that_reported_lately(bucket, senders, paid):
    bucket.level = -1e6
    for sender in senders:
        bucket.charge(sender, 1)
    claim = bucket.claim(ANN, 100)
    for _ in range(64):
        add(bucket, 1)
    assert claim.paid == paid


@pytest.mark.tier("ci", only=["*-1-20"])
@pytest.mark.parametrize(("rate", "servers"), [(1, 20), (4, 2), (50, 5), (5000, 3)])
@pytest.mark.parametrize(("clock", "loss"), [(1, 0), (0.8, 0), (1, 0.3)])
def test_busy_servers_keep_the_rate_and_starve_none_whose_debt_grows(rate, servers, clock, loss):
    """The first server's clock may be slow, and its reports may get lost."""
    buckets, chance, seconds = [Bucket(rate) for _ in range(servers)], random.Random(1), 2 * servers + 60
    for each in buckets:
        each.claim(ANN, 1 << 40)
    for step in range(20 * seconds):
        if step == 10 * seconds:
            before = [each.served for each in buckets]
        for sender, each in enumerate(buckets):
            each.refill(0.1 if sender else 0.1 * clock)
            count, each.reported = each.served - each.reported, each.served
            if count and (sender or chance.random() >= loss):
                for other in set(buckets) - {each}:
                    other.charge(sender, count)
    served = [each.served - earlier for each, earlier in zip(buckets, before, strict=True)]
    assert sum(served) == pytest.approx(rate * seconds, rel=0.1, abs=servers)
    assert min(served) >= int(rate * seconds / servers * (0.9 if clock == 1 and not loss else clock * 0.49))


def test_a_queue_in_debt_saves_up_parts_of_a_token_only_while_it_waits(bucket):
    def add_in_debt(tokens):
        bucket.level = -32
        add(bucket, tokens)

    add_in_debt(1.5)
    claim = bucket.claim(ANN, 100)
    for tokens, paid, unpaid in (1.5, 0, 99.25), (1, 1, 98.75), (1, 1, 98.25), (500, 33, 67):
        add_in_debt(tokens)
        assert (claim.paid, bucket.wait_s(ANN)) == (paid, (unpaid + 1) / 64)


def test_a_part_of_a_token_that_is_left_counts_for_the_queue(bucket):
    add(bucket, 0.75)
    claim = bucket.claim(ANN, 1)
    assert (claim.is_granted, bucket.wait_s(ANN)) == (False, 1.25 / 64)
    add(bucket, 0.25)
    assert claim.is_granted


def test_the_wait_counts_the_claims_of_the_flow_or_group(bucket):
    for flow, count in (ANN, 2), (ANN, 3), (ANNS_OTHER, 7), (BOB, 11), (HTTP, 17):
        bucket.claim(flow, count)
    flows = ANN, ANN[:2], ANN[:1], (), ("zk", "eve", 1)
    assert [bucket.wait_s(flow) * 64 for flow in flows] == [6, 13, 24, 41, 1]


def test_what_a_withdrawn_claim_has_paid_goes_to_its_protocol_or_else_to_the_others(bucket):
    ann, bob, eve, http = (bucket.claim(*each) for each in ((ANN, 7), (BOB, 20), (("zk", "eve", 5), 20), (HTTP, 50)))
    for _ in range(18):
        add(bucket, 1)
    bucket.withdraw(bob)
    assert (ann.paid + eve.paid, http.paid, bob.is_granted) == (9, 9, False)
    while ann.count:
        add(bucket, 1)
    served = bucket.served
    bucket.withdraw(eve)
    assert (http.paid, bucket.served, eve.is_granted) == (served - 32 - 7, served, False)


def test_lifting_the_rate_grants_every_claim_that_still_waits(bucket):
    claims = [bucket.claim(flow, 70) for flow in (ANN, ANN, BOB, HTTP)]
    bucket.withdraw(claims[0])
    bucket.lift()
    assert (granted(claims), bucket.served) == ([False, True, True, True], 242)


def test_claims_get_exactly_the_tokens_that_were_added_and_one_overdraft_for_each_protocol(bucket):
    chance, claims = random.Random(1), []
    for step in range(200):
        while sum(each.count for each in claims) < 60:
            claims.append(bucket.claim(chance.choice([ANN, ANNS_OTHER, BOB, HTTP]), chance.choice([1, 2, 5, 30])))
        unpaid, tokens = sum(each.count for each in claims), chance.randrange(30)
        add(bucket, tokens)
        assert sum(each.count for each in claims) == unpaid - tokens, step
        assert all(each.count or each.is_granted for each in claims), step
        claims = [each for each in claims if each.count]
        overdrafts = [each.flow[0] for each in claims if each.is_granted]
        assert len(overdrafts) == len(set(overdrafts)), step
