"""`znoded.recipes`, on the program's KazooClient and on "HOST:PORT"."""

import time
from contextlib import ExitStack
from functools import partial

from kazoo.client import KazooClient

from tests.contract.locks.libraries.base import (
    ADDRESS,
    CONFIG,
    ELECTION,
    IDENTIFIER,
    PORT,
    READ_LOCK,
    SHARDS,
    STOPS,
    Lost,
)
from tests.contract.locks.libraries.tasks import LINGER_POLL_S, PythonLibrary, TaskLog
from tests.support.waiting import InThread, wait_until
from znoded.recipes import (
    CachedConfig,
    Discovery,
    FencedElection,
    FencedLeader,
    FencedLock,
    FencedReadLock,
    LeaseLost,
    Registration,
    Shards,
)

RECONNECT = {"max_tries": -1, "max_delay": 1}


class KazooFromHosts(PythonLibrary):
    lease = None

    def open(self):
        self.client, self.stack, self.heard, self.observed = self.hosts, ExitStack(), [], []

    def contend(self):
        kind = {READ_LOCK: FencedReadLock, ELECTION: FencedElection}.get(self.recipe, FencedLock)
        self.lock = kind(self.client, self.path, IDENTIFIER, on_standing=self._hear, **self.outage_options)
        self.stack.callback(lambda: self.lease and self.lease.release())
        self.stack.callback(self.cancel)

    def _hear(self, _lease, standing):
        self.heard.append(standing)

    def _acquire(self, timeout_s):
        self.lease = (self.lock.campaign if self.recipe == ELECTION else self.lock.acquire)(timeout_s)
        self.token = self.lease.token

    def _release(self):
        self.lease.release()

    def cancel(self):
        (self.lock.cancel if self.recipe == ELECTION else self.lock.close)()

    def standing(self):
        return self.lease.standing

    def commit(self, path):
        try:
            with self.lease.guarded() as transaction:
                transaction.create(path)
        except LeaseLost as error:
            raise Lost from error

    def leader(self):
        return FencedElection(self.client, self.path).leader()

    def observe(self):
        election = FencedElection(self.client, self.path)
        self.stack.callback(election.cancel)
        return InThread(lambda: [self.observed.append(each) for each in election.observe()])

    def follow(self, timeout_s):
        kind, options = (CachedConfig, {"jitter_s": 0}) if self.recipe == CONFIG else (Discovery, {})
        copy = kind(self.client, self.path, cache_file=self.options.cache_file, timeout_s=timeout_s, **options)
        return self.stack.enter_context(copy)

    def register(self, timeout_s):
        return self.stack.enter_context(Registration(self.client, self.path, ADDRESS, PORT, timeout_s=timeout_s))

    def serve(self, timeout_s, shard_count, failures):
        self.task_log = TaskLog(failures)
        task, options = partial(self._task, self.task_log), {"timeout_s": timeout_s, **self.outage_options}
        if self.recipe == SHARDS:
            self.worker = Shards(self.client, self.path, shard_count, task, IDENTIFIER, **options)
        else:
            self.worker = FencedLeader(self.client, self.path, partial(task, 0), IDENTIFIER, **options)
        self.stack.enter_context(self.worker)

    def _task(self, task_log, shard, lease, stop):
        with task_log.call(shard, lease) as call:
            stop.wait()
            call.phase = STOPS
            while self.lingers:
                time.sleep(LINGER_POLL_S)

    def stop(self, started):
        started.close()

    def close(self):
        self.stack.close()


class OnClient(KazooFromHosts):
    """Uses a client that it does not own."""

    def __init__(self, client, options):
        super().__init__(options)
        self.client = client


class Kazoo(KazooFromHosts):
    def open(self):
        super().open()
        self.client = KazooClient(self.hosts, timeout=self.options.timeout_s, connection_retry=RECONNECT)
        self.stack.callback(self.client.close)
        self.stack.callback(self.client.stop)
        states = []
        self.client.add_listener(states.append)
        self.client.start_async()
        wait_until(lambda: states)

    def accept_lost_data(self):
        self.client.restart()
