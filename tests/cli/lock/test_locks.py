"""`znoded locks` on sets of shards and on semaphores. tree_commands.py has it with the locks of each recipe."""

import pytest

from tests.cli.scene import ANN, acl
from znoded.common.lock_queue import name_prefixes, numbered_infix
from znoded.library_core.shard_set import ShardSet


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


@pytest.mark.tier("ci")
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


def states(scene, *arguments):
    return [line.split("\t")[:3] for line in scene.znoded.ok("locks", "--waiters", *arguments).splitlines()]


@pytest.mark.parametrize("path", ["/", "/pool", "/pool-__lock__"])
def test_a_kazoo_semaphore_has_its_leases_as_holders_and_readable_waiters(scene, path):
    for name in "first", "second":
        assert scene.client.Semaphore("/pool", name, max_leases=2).acquire()
    waiter = str("Zoë's".encode()).encode()  # as Kazoo stores it
    scene.client.create("/pool-__lock__/a__lock__", waiter, ephemeral=True, sequence=True)
    expected = [["/pool", "holds", "first"], ["/pool", "holds", "second"], ["/pool", "waits", "Zoë's"]]
    assert states(scene, path) == expected
    assert [(lock["recipe"], len(lock["contenders"])) for lock in scene.znoded.json("locks", path)] == [
        ("Kazoo semaphore", 3)
    ]
    revision = scene.revision
    scene.delete("/pool-__lock__/a__lock__0000000002")
    assert (states(scene, "/pool"), states(scene, path, "--at", revision)) == (expected[:2], expected)


@pytest.mark.parametrize("path", ["/", "/pool", "/pool/locks", "/pool/leases"])
def test_the_lease_that_curators_first_waiter_has_asked_for_is_no_holder(scene, path):
    for name in "leases/one", "locks/two", "leases/two", "locks/three":
        folder, owner = name.split("/")
        prefix = f"/pool/{folder}/_c_{'a' * 36}-{folder[:-1]}-"
        scene.client.create(prefix, owner.encode(), ephemeral=True, sequence=True, makepath=True)
    assert states(scene, path) == [["/pool", "holds", "one"], ["/pool", "waits", "two"], ["/pool", "waits", "three"]]


def test_nothing_is_claimed_of_a_semaphore_whose_leases_may_not_be_listed(scene):
    scene.put({"/pool/leases": ("", "ann")})
    scene.client.create(f"/pool/locks/_c_{'a' * 36}-lock-", b"", acl("all"), True, True, makepath=True)
    for path in "/pool", "/pool/locks":
        assert scene.run("locks", path) == (1, [], ["/pool/leases"])
    assert states(scene, "/pool", *ANN)[0][:2] == ["/pool", "waits"]
