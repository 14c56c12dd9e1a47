"""The calls of `znoded.recipes` that create znodes, with a Kazoo client that has the default ACL."""

from kazoo.exceptions import KazooException

from tests.cli.scene import acl
from tests.contract.access.api_calls import is_delayed, set_lock_delay
from tests.contract.access.call import Calls
from tests.contract.access.trial import Refused
from tests.support.waiting import wait_until
from znoded.recipes import (
    FencedElection,
    FencedLeader,
    FencedLock,
    FencedReadLock,
    FencedWriteLock,
    Registration,
    Shards,
)

CALLS = Calls()


def with_kazoo(name, *covers):
    """Return a decorator that adds a function of the trial and the caller's client as a row."""

    def decorate(use):
        def act(trial):
            try:
                use(trial, trial.kazoo(trial.login))
            except KazooException as error:
                raise Refused(repr(error)) from error

        return CALLS.add(f"recipes {name}", *(f"znoded.recipes.{each}" for each in covers))(act)

    return decorate


@with_kazoo("FencedLock", "FencedLock.acquire")
def lock(trial, client):
    trial.stack.enter_context(FencedLock(client, trial.world.deep).acquire())


@with_kazoo("FencedReadLock at an existing path", "FencedReadLock", "FencedLock.try_acquire")
def read_lock(trial, client):
    trial.stack.enter_context(FencedReadLock(client, trial.world.source).try_acquire())


@with_kazoo("FencedWriteLock in a missing chroot", "FencedWriteLock")
def write_lock(trial, client):
    client.chroot = trial.world.new
    trial.stack.enter_context(FencedWriteLock(client, "/inner").try_acquire())


@with_kazoo("FencedElection", "FencedElection.run", "FencedElection.campaign")
def election(trial, client):
    FencedElection(client, trial.world.new).run(lambda _lease: trial.observe())


@with_kazoo("FencedLeader", "FencedLeader.start")
def leader(trial, client):
    started = trial.stack.enter_context(FencedLeader(client, trial.world.deep, lambda _lease, stop: stop.wait()))
    wait_until(lambda: started.lease)


@with_kazoo("Shards", "Shards.start")
def shards(trial, client):
    worker = trial.stack.enter_context(Shards(client, trial.world.deep, 1, lambda _shard, _lease, stop: stop.wait()))
    wait_until(lambda: worker.leases)


@with_kazoo("guarded create", "Lease.guarded", "GuardedTransaction.create", "GuardedTransaction.commit")
def guarded(trial, client):
    with FencedLock(client, trial.open_path()) as lease, lease.guarded() as transaction:
        transaction.create(trial.world.new)
        transaction.create(trial.world.deep, ephemeral=True)


@with_kazoo("lost lock with a lock-delay", "Lease.abandon")
def abandon(trial, client):
    set_lock_delay(trial, path := trial.world.source)
    trial.stack.enter_context(FencedLock(client, path).acquire()).abandon()
    if trial.caller_may("delete below", path):  # otherwise the holder's znodes stay as they are
        wait_until(lambda: is_delayed(trial, path))


def register(trial, client, path):
    assert trial.stack.enter_context(Registration(client, path, "192.0.2.1", 80)).error is None


@with_kazoo("Registration", "Registration.start")
def register_at_a_service(trial, client):
    register(trial, client, trial.world.source)


@with_kazoo("Registration with a missing service", "Registration.start")
def register_with_parents(trial, client):
    register(trial, client, trial.world.deep)


@with_kazoo("Registration that replaces an entry", "Registration.start")
def register_again(trial, client):
    world = trial.world
    trial.superuser.create(f"{world.source}/192.0.2.1:80", acl=acl(world.znodes[world.source]), ephemeral=True)
    trial.begin()
    register(trial, client, world.source)
