"""Writes to the tree that are carried out only while the lock is held."""

import pytest
from kazoo.exceptions import BadVersionError, ConnectionLoss, NodeExistsError, NoNodeError
from kazoo.security import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE

from tests.recipes.simulated.conftest import LOCK
from znoded.jute.ops import Op
from znoded.recipes import FencedLock, LeaseLost


@pytest.fixture
def lease(client):
    client.create("/data/old", makepath=True)
    for _ in range(2):
        client.set("/data/old", b"old")
    return FencedLock(client, LOCK).acquire()


def test_each_operation_is_carried_out_with_its_arguments(sim, client, lease):
    writes = lease.guarded()
    writes.create("/data/numbered-", b"1", sequence=True)
    writes.create("/data/mine", b"2", READ_ACL_UNSAFE, ephemeral=True)
    writes.create("/data/plain")
    writes.check("/data/old", 2)
    writes.set_data("/data/old", b"3", 2)
    writes.set_data("/data/old", b"4")
    *paths, checked, first, second = writes.commit()
    assert paths == ["/data/numbered-0000000001", "/data/mine", "/data/plain"]
    assert (checked, first.version, second.version, client.get("/data/old")[0]) == (True, 3, 4, b"4")
    found = [(client.get(each)[0], client.get_acls(each)[0], client.exists(each).ephemeralOwner) for each in paths]
    assert found == [
        (b"1", OPEN_ACL_UNSAFE, 0),
        (b"2", READ_ACL_UNSAFE, client.client_id[0]),
        (b"", OPEN_ACL_UNSAFE, 0),
    ]
    with lease.guarded() as writes:
        writes.delete("/data/old")
        writes.delete("/data/plain", 0)
    assert set(sim.children("/data")) == set(paths[:2])


def test_the_error_of_the_failed_operation_is_raised(sim, lease):
    for error, name, *arguments in (
        (NodeExistsError, "create", "/data/old"),
        (NoNodeError, "delete", "/data/missing"),
        (BadVersionError, "delete", "/data/old", 7),
        (BadVersionError, "set_data", "/data/old", b"", 7),
        (BadVersionError, "check", "/data/old", 7),
    ):
        writes = lease.guarded()
        getattr(writes, name)(*arguments)
        writes.create("/data/new")
        pytest.raises(error, writes.commit)
    assert sim.children("/data") == ["/data/old"]


@pytest.mark.parametrize("change", ["deleted", "set"])
def test_a_guarded_write_fails_whole_when_the_lock_is_gone(sim, client, lease, change):
    writes = lease.guarded()
    writes.create("/data/new")
    client.delete(lease.node) if change == "deleted" else client.set(lease.node, b"")
    pytest.raises(LeaseLost, writes.commit).match(rf"{lease.node}\b.*\b{lease.token}\b")
    assert sim.children("/data") == ["/data/old"]
    lease.release()
    pytest.raises(LeaseLost, lease.guarded).match(rf"{LOCK} .*\b{lease.token}\b")


def test_a_block_that_fails_writes_nothing(sim, lease):
    writes = lease.guarded()
    writes.create("/data/new")
    with pytest.raises(KeyError), writes:
        raise KeyError
    assert sim.children("/data") == ["/data/old"]


def test_a_commit_waits_for_a_connection_and_is_never_repeated(sim, app, lease):
    app.cut()
    sim.settle()
    writes = lease.guarded()
    writes.create("/data/new-", sequence=True)
    committing = sim.start(writes.commit)
    app.run_to_reply(Op.MULTI)
    app.disconnect()
    pytest.raises(ConnectionLoss, committing.result)
    pytest.raises(ValueError, writes.commit).match("committed")
    assert len(sim.children("/data")) == 2


def test_an_interrupted_commit_is_not_sent_later(sim, app, lease):
    writes = lease.guarded()
    writes.create("/data/new")
    app.cut()
    sim.settle()
    sim.world.at(0.01, "a signal handler raises", lambda: 1 / 0)
    pytest.raises(ZeroDivisionError, writes.commit)
    app.mend()
    assert lease.wait_until_safe()
    assert sim.children("/data") == ["/data/old"]
