"""`znoded locks` on the path of a set of shards. tree_commands.py has it with the locks of each recipe."""

import pytest

from znoded.common.lock_queue import name_prefixes, numbered_infix
from znoded.common.shard_set import ShardSet


def contend(client, lock, identifier, *, is_http):
    """Queue with the names of a Kazoo or an HTTP contender, and return its token."""
    if is_http:
        infix = numbered_infix(b"a" * 32 + b"-" + b"b" * 8, False).replace(b"\0", b"0" * 10)
        names = ["0" * 10 + infix.decode()]
    else:
        names = name_prefixes(identifier, False)
    transaction = client.transaction()
    for name in names:
        transaction.create(f"{lock}/{name}", identifier.encode(), ephemeral=True, sequence=True)
    return client.exists(transaction.commit()[0]).czxid


@pytest.mark.parametrize(
    "shards", [range(64), range(1000), ["eu-2", "eu-10", "us", "us-1"]], ids=["64", "1000", "names"]
)
def test_each_shard_is_shown_in_order_with_its_holder_and_token(scene, shards):
    client, layout, expected = scene.client, ShardSet("/jobs", shards), []
    client.create(layout.path, layout.data)
    # An id may end like a sequence number.
    client.create(f"{layout.workers_path}/{'a' * 22}0123456789", b"{}", ephemeral=True, makepath=True)
    for number, shard in enumerate(shards):
        lock, worker = client.create(layout.lock_path(shard), makepath=True), f"worker-{number % 5}"
        expected.append([lock, "holds", worker, str(contend(client, lock, worker, is_http=number % 2 == 1))])
    contend(client, expected[0][0], "successor", is_http=False)

    assert [line.split("\t")[:4] for line in scene.znoded.ok("locks", "/jobs").splitlines()] == expected
    assert [lock["path"] for lock in scene.znoded.json("locks", "/jobs")] == [row[0] for row in expected]
