"""The numbers of sequential znodes (protocol.md 4)."""

from __future__ import annotations

import pytest

from tests.tree.world import EPHEMERAL_SEQUENTIAL, SEQUENTIAL, Client, TreeHarness, create
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode

INT32_MAX = 2**31 - 1


def test_every_creation_counts_and_no_deletion_does(client: Client) -> None:
    client.create(b"/p")
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s-0000000000"
    client.create(b"/p/plain")
    client.delete(b"/p/plain")
    assert client.create(b"/p/e-", flags=EPHEMERAL_SEQUENTIAL) == b"/p/e-0000000002"


def test_the_first_number_below_the_root_is_zero(client: Client) -> None:
    assert client.create(b"/s-", flags=SEQUENTIAL) == b"/s-0000000000"


def test_a_path_that_ends_in_a_slash_is_named_by_its_number(client: Client) -> None:
    client.create(b"/p")
    assert client.create(b"/p/", flags=SEQUENTIAL) == b"/p/0000000000"
    assert client.create(b"/", flags=SEQUENTIAL) == b"/0000000001"
    assert client.create(b"/p/..", flags=SEQUENTIAL) == b"/p/..0000000001"


def test_sets_and_grandchildren_do_not_count(client: Client) -> None:
    client.create(b"/p")
    client.set(b"/p")
    client.create(b"/p/a")
    client.create(b"/p/a/b")
    assert client.create(b"/p/", flags=SEQUENTIAL) == b"/p/0000000001"


def test_a_parent_created_again_counts_from_zero(client: Client) -> None:
    for _ in range(2):
        client.create(b"/p")
        assert client.create(b"/p/", flags=SEQUENTIAL) == b"/p/0000000000"
        client.delete(b"/p/0000000000")
        client.delete(b"/p")


def test_the_last_number_is_given_once(tree: TreeHarness, client: Client) -> None:
    client.create(b"/p")
    tree.raw.level, tree.raw.created[b"/p"] = Level.SEQUENCE_LIMIT, INT32_MAX - 1
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s-2147483646"
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == ErrorCode.QUOTA_EXCEEDED
    client.delete(b"/p/s-2147483646")
    client.delete(b"/p")
    client.create(b"/p")
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s-0000000000"


@pytest.mark.parametrize("count", [INT32_MAX, -(2**31), -2, -1])
def test_a_counter_that_is_used_up_stays_so_and_stops_no_other_create(
    tree: TreeHarness, client: Client, count: int
) -> None:
    client.create(b"/p")
    tree.raw.level, tree.raw.created[b"/p"] = Level.SEQUENCE_LIMIT, count
    for path in (b"/p/a", b"/p/b", b"/p/c"):
        assert client.create(path) == path
        assert client.create(b"/p/s-", flags=EPHEMERAL_SEQUENTIAL) == ErrorCode.QUOTA_EXCEEDED
        assert client.multi_errors(create(b"/p/s-", flags=SEQUENTIAL)) == [ErrorCode.QUOTA_EXCEEDED]


@pytest.mark.parametrize("count", [INT32_MAX, -(2**31), -2, -1])
def test_one_ephemeral_at_a_time_gets_the_last_number(tree: TreeHarness, client: Client, count: int) -> None:
    client.create(b"/p")
    client.create(b"/p/holder-2147483646")
    client.create(b"/p/HOB-1700000000000")
    tree.raw.level, tree.raw.created[b"/p"] = Level.LAST_SEQUENCE_NUMBER, count
    for _ in range(3):
        assert client.create(b"/p/s-", flags=SEQUENTIAL) == ErrorCode.QUOTA_EXCEEDED
        both = [create(name, flags=EPHEMERAL_SEQUENTIAL) for name in (b"/p/a-", b"/p/b-")]
        assert client.multi_errors(*both) == [0, ErrorCode.QUOTA_EXCEEDED]
        assert client.create(b"/p/ID-", flags=EPHEMERAL_SEQUENTIAL) == b"/p/ID-2147483647"
        assert client.create(b"/p/ID-", flags=EPHEMERAL_SEQUENTIAL) == ErrorCode.NODE_EXISTS
        assert client.create(b"/p/other", flags=EPHEMERAL_SEQUENTIAL) == ErrorCode.QUOTA_EXCEEDED
        client.delete(b"/p/ID-2147483647")


@pytest.mark.parametrize("sibling", [b"x__lock__2147483647", b"x__lock__-2147483648", b"lock--000000002"])
def test_the_last_number_is_refused_beside_a_sibling_that_it_would_not_follow(
    tree: TreeHarness, client: Client, sibling: bytes
) -> None:
    client.create(b"/p")
    client.create(b"/p/" + sibling)
    tree.raw.level, tree.raw.created[b"/p"] = Level.LAST_SEQUENCE_NUMBER, -1
    assert client.create(b"/p/y__lock__", flags=EPHEMERAL_SEQUENTIAL) == ErrorCode.QUOTA_EXCEEDED


def test_below_level_7_the_smallest_number_follows_the_largest(tree: TreeHarness, client: Client) -> None:
    client.create(b"/p")
    tree.raw.level, tree.raw.created[b"/p"] = Level.LINEAGE, INT32_MAX
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s-2147483647"
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s--2147483648"
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s--2147483647"
    tree.raw.created[b"/p"] = -1
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s--000000001"
    assert client.create(b"/p/s-", flags=SEQUENTIAL) == b"/p/s-0000000000"
