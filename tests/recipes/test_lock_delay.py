"""A lease that is lost while its session lives keeps its lock-delay until the application releases it."""

import pytest
from kazoo.security import make_acl

from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.recipes import FencedElection, FencedLock, LeaseLost
from znoded.recipes.clock import SystemClock

pytestmark = pytest.mark.tier("servers")


def set_delay(client, path):
    return client.create(f"/zookeeper/lock_delay{path}", b"60000", makepath=True)


def lose(lease, proxy):
    proxy.cut()
    assert lease.wait_until_over(WAIT_TIMEOUT_S)
    proxy.mend()


def assert_delayed(client, path):
    wait_until(lambda: all(name.startswith("kept-") for name in client.get_children(path)))
    assert FencedLock(client, path).try_acquire() is None
    assert FencedElection(client, path).leader() is None


@pytest.mark.parametrize("case", ["client", "hosts", "chroot", "unreadable delay"])
def test_the_delay_lasts_until_the_release(connect, client, proxy, path, case):
    lock = f"{path}/lock"
    client.ensure_path(lock)
    setting = set_delay(client, lock)
    if case == "unreadable delay":
        client.set_acls(setting, [make_acl("world", "anyone", admin=True)])
    hosts, name = (proxy.address + path, "/lock") if case == "chroot" else (proxy.address, lock)
    with FencedLock(hosts if case == "hosts" else connect(hosts), name, grace_s=0.1) as lease:
        writes = lease.guarded()
        lose(lease, proxy)
        assert_delayed(client, lock)
        assert not client.Lock(lock).acquire(blocking=False)
        with pytest.raises(LeaseLost):
            writes.commit()
    assert not client.get_children(lock)


def test_a_lease_that_is_never_released_frees_the_lock_after_the_delay(client, path):
    class Clock(SystemClock):
        ahead_s = 0

        def now_s(self):
            return super().now_s() + self.ahead_s

    set_delay(client, path)
    clock = Clock()
    lease = FencedLock(client, path, clock=clock).acquire()
    lease.abandon()
    assert_delayed(client, path)
    waiting = InThread(FencedLock(client, path).acquire)
    clock.ahead_s = 60
    assert waiting.result().token > lease.token


def test_what_is_left_after_a_deletion_is_delayed(client, path):
    set_delay(client, path)
    with FencedLock(client, path) as lease:
        client.delete(lease.node)
        assert_delayed(client, path)
    assert not client.get_children(path)


def test_znodes_that_cannot_be_renamed_stay(client, path):
    set_delay(client, path)
    with FencedLock(client, path) as lease:
        client.set_acls(path, [make_acl("world", "anyone", read=True, delete=True)])
        lease.abandon()
        assert client.exists(lease.node)
    assert not client.get_children(path)
