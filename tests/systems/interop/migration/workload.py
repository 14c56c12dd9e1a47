"""Kazoo clients that write, watch and take locks in turn for as long as a migration lasts, and note what they see."""

from __future__ import annotations

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss
from kazoo.protocol.states import KazooState

from tests.support.waiting import wait_until
from tests.systems.interop.migration.ensemble import DEADLINE_S

SESSION_TIMEOUT_S = 40
RETRY = {"max_tries": -1, "delay": 0.05, "max_delay": 0.3}
WRITE_PAUSE_S, HOLD_S = 0.005, 0.02
STEP = "/step"


def connect(addresses, timeout=SESSION_TIMEOUT_S, **options):
    client = KazooClient(addresses, timeout=timeout, connection_retry=RETRY, command_retry=RETRY, **options)
    client.start(timeout=DEADLINE_S)
    return client


def disconnect(client):
    client.stop()
    client.close()


class Participant:
    """One session. It holds a lock of its own all the time."""

    def __init__(self, name, addresses, **options):
        self.name, self.client = name, connect(addresses, **options)
        self.session = self.client.client_id[0]
        self.states, self.steps_seen, self.turns = [], [], 0
        #: The name of each znode whose create was acknowledged, and when.
        self.acknowledged = {}
        self.client.add_listener(self.states.append)
        self.client.DataWatch(STEP, lambda data, _stat: self.steps_seen.append(data))
        self.kept = self.client.Lock(f"/kept/{name}")
        self.kept.acquire()
        self.kept_stat = self.client.retry(self.client.exists, f"{self.kept.path}/{self.kept.node}")


class Workload:
    def __init__(self, write_pause_s=WRITE_PAUSE_S):
        self._write_pause_s = write_pause_s
        self.participants = []
        #: The czxid of each holder's znode, in the order in which they held the lock.
        self.tokens = []
        self._inside = threading.Lock()
        self._ending = threading.Event()
        self._pool = ThreadPoolExecutor(max_workers=16)
        self._loops = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._ending.set()
        for each in self.participants:
            disconnect(each.client)
        self._pool.shutdown(wait=False)

    def join(self, addresses, **options):
        each = Participant(f"kazoo{len(self.participants)}", addresses, **options)
        self.participants.append(each)
        self._loops += [self._pool.submit(loop, each) for loop in (self._write, self._take_turns)]

    def use(self, addresses):
        """From the next reconnect on."""
        for each in self.participants:
            each.client.set_hosts(addresses)

    def goes_on(self, step):
        """Return when everybody has been told of this step by a watch, has written and has had the lock."""
        client = self.participants[0].client
        client.retry(client.set, STEP, step.encode())
        before = [(each, len(each.acknowledged), each.turns) for each in self.participants]

        def all_went_on():
            for loop in self._loops:
                assert not loop.done(), loop.result()
            return all(
                step.encode() in each.steps_seen and len(each.acknowledged) > writes + 10 and each.turns > turns
                for each, writes, turns in before
            )

        def progress():
            lines = [f"all clients to go on after {step}"]
            for each, writes, turns in before:
                lines.append(
                    f"{each.name}, session {each.session:#x}, is {each.client.state}: saw {each.steps_seen[-1:]}, "
                    f"{len(each.acknowledged) - writes} writes and {each.turns - turns} turns since"
                )
            paths = [f"/turns/{name}" for name in client.get_children_async("/turns").get(timeout=DEADLINE_S)]
            return "\n".join(
                [*lines, *(f"{path}: {client.exists_async(path).get(timeout=DEADLINE_S)}" for path in paths)]
            )

        wait_until(all_went_on, progress)

    def longest_pause_s(self, since_s):
        """Between two acknowledgements of one writer."""
        pairs = (pair for each in self.participants for pair in itertools.pairwise(list(each.acknowledged.values())))
        return max(later_s - earlier_s for earlier_s, later_s in pairs if later_s > since_s)

    def finish(self):
        """Stop working and check what the servers have. Returns the number of acknowledged writes."""
        self._ending.set()
        for loop in self._loops:
            loop.result(DEADLINE_S)
        assert all(earlier < later for earlier, later in itertools.pairwise(self.tokens))
        for each in self.participants:
            client = each.client
            client.retry(client.sync, "/")
            assert KazooState.LOST not in each.states
            assert client.client_id[0] == each.session
            assert client.retry(client.exists, f"{each.kept.path}/{each.kept.node}") == each.kept_stat
            assert not each.acknowledged.keys() - set(client.retry(client.get_children, f"/{each.name}"))
        return sum(len(each.acknowledged) for each in self.participants)

    def _write(self, each):
        each.client.retry(each.client.ensure_path, f"/{each.name}")
        for name in map(str, itertools.count()):
            if self._ending.wait(self._write_pause_s):
                return
            with suppress(ConnectionLoss):  # never repeated: NodeExists would be a write that was made twice
                each.client.create(f"/{each.name}/{name}")
                each.acknowledged[name] = time.monotonic()

    def _take_turns(self, each):
        client = each.client
        while not self._ending.is_set():
            lock = client.Lock("/turns")
            with lock:
                assert self._inside.acquire(blocking=False), "the lock has two holders"
                self.tokens.append(client.retry(client.exists, f"{lock.path}/{lock.node}").czxid)
                time.sleep(HOLD_S)
                self._inside.release()
            each.turns += 1
