"""The workers of examples/shards share 64 shards, fenced in PostgreSQL, through kills and pauses."""

import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from functools import partial

import pytest
from kazoo.client import KazooClient

from tests.fencing.databases import execute, postgresql
from tests.layout import ROOT
from tests.support.waiting import wait_until
from tests.systems.interop.java_examples.holder import jdbc_url
from tests.systems.interop.java_examples.module import DRIVERS
from tests.systems.interop.java_programs import MODULE_SOURCES, compile_files, curator_class_path, maven_class_path
from znoded.recipes import FencedElection
from znoded.testing import Cluster

pytestmark = pytest.mark.tier("interop")


EXAMPLES = ROOT / "examples/shards"
SHARDS = range(64)
#: Makes each task a read-modify-write that spans its lease, as if it kept its counter in memory: a connection reads the
#: row once, and then counts on from its own last value. So a write after another's loses updates. `updates` has all.
COUNT_IN_MEMORY = """
    ALTER TABLE counters ADD updates BIGINT NOT NULL DEFAULT 0;
    CREATE FUNCTION count_in_memory() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        NEW.value := coalesce(nullif(current_setting('task.value', true), '')::BIGINT, OLD.value) + 1;
        NEW.updates := OLD.updates + 1;
        PERFORM set_config('task.value', NEW.value::TEXT, false);
        RETURN NEW;
    END $$;
    CREATE TRIGGER count_in_memory BEFORE UPDATE ON counters FOR EACH ROW EXECUTE FUNCTION count_in_memory();
"""
KAZOO_WITHOUT_GUARD = f"""
import runpy
from znoded.fencing import FencingGuard

FencingGuard.check = lambda *_: None
runpy.run_path({str(EXAMPLES / "kazoo_worker.py")!r})
"""


class Fleet:
    """A cluster, a database, and workers by their names."""

    def __init__(self, stack, parts):
        self._stack, self.workers = stack, {}
        self.database = stack.enter_context(postgresql(parts))
        self.url = f"postgresql://{self.database.user}@127.0.0.1:{self.database.port}/{self.database.name}"
        subprocess.run([sys.executable, EXAMPLES / "create_tables.py", self.url], check=True)
        self._sql = stack.enter_context(closing(self.database.connect_plain()))
        execute(self._sql, COUNT_IN_MEMORY)
        self.cluster = stack.enter_context(Cluster())

    def start(self, name, command):
        self.workers[name] = self._stack.enter_context(subprocess.Popen(command))
        self._stack.callback(self.workers[name].kill)

    def kill(self, name):
        worker = self.workers.pop(name)
        worker.kill()
        worker.wait()

    @contextmanager
    def paused(self, name):
        worker = self.workers.pop(name)
        worker.send_signal(signal.SIGSTOP)
        yield
        worker.send_signal(signal.SIGCONT)
        self.workers[name] = worker

    def wait_until_served(self):
        """Wait until the running workers hold all shards in even parts, and each counter has been written since."""
        hosts = ",".join(member.hosts for member in self.cluster if member.running and not member.paused)
        with closing(KazooClient(hosts, timeout=60, connection_retry={"max_tries": -1, "max_delay": 1})) as client:
            client.start(60)
            try:
                counts = partial(self._counts, client)
                wait_until(lambda: self._is_even(counts()), lambda: f"uneven: {counts()}", min_pause_s=0.3)
            finally:
                client.stop()
        before = self._updates()
        wait_until(lambda: all(map(int.__gt__, self._updates(), before)), "a write of every shard")

    def lost_updates(self):
        return dict(execute(self._sql, "SELECT shard, updates - value FROM counters WHERE updates <> value"))

    def _counts(self, client):
        """Return how many shards each worker holds. Shards of nobody, or of no running worker, count for None."""
        names = {str(worker.pid): name for name, worker in self.workers.items()}
        holders = [FencedElection(client, f"/counters/shards/{shard}").leader() for shard in SHARDS]
        return Counter(holder and names.get(holder.identifier.rpartition(":")[2]) for holder in holders)

    def _is_even(self, counts):
        ended = {name: worker.returncode for name, worker in self.workers.items() if worker.poll() is not None}
        assert not ended
        return counts.keys() == self.workers.keys() and max(counts.values()) - min(counts.values()) <= 1

    def _updates(self):
        return [updates for (updates,) in execute(self._sql, "SELECT updates FROM counters ORDER BY shard")]


@pytest.fixture
def fleet(parts):
    with ExitStack() as stack:
        yield Fleet(stack, parts)


@pytest.fixture
def commands(fleet, parts, tmp_path):
    libraries = f"{curator_class_path(parts)}:{maven_class_path(parts, *DRIVERS)}"
    options = "-proc:none", "-sourcepath", str(MODULE_SOURCES.parent)
    java = compile_files(parts, libraries, [EXAMPLES / "Worker.java"], tmp_path, *options)
    return {
        "kazoo": [sys.executable, EXAMPLES / "kazoo_worker.py", fleet.cluster.hosts, fleet.url],
        "asyncio": [sys.executable, EXAMPLES / "asyncio_worker.py", fleet.cluster.api_hosts, fleet.url],
        "java": [*java, "Worker", fleet.cluster.hosts, jdbc_url(fleet.database)],
    }


def start_all(fleet, commands):
    for name, command in commands.items():
        fleet.start(name, command)
    fleet.wait_until_served()


def test_no_update_is_lost_through_kills_of_workers_and_members(fleet, commands):
    start_all(fleet, commands)
    for name, command in commands.items():
        fleet.kill(name)
        member = fleet.cluster.kill_leader()
        fleet.wait_until_served()
        fleet.start(name, command)
        member.restart()
        fleet.wait_until_served()
    assert fleet.lost_updates() == {}


def test_no_update_is_lost_through_pauses_of_workers_and_members(fleet, commands):
    start_all(fleet, commands)
    for name in commands:
        member = fleet.cluster.leader()
        with fleet.paused(name):
            member.pause()
            fleet.cluster.wait_until_it_serves()
            fleet.wait_until_served()
        member.resume()
        fleet.cluster.wait_until_it_serves()
        fleet.wait_until_served()
    assert fleet.lost_updates() == {}


def test_a_pause_loses_updates_without_the_guard(fleet):
    command = [sys.executable, "-c", KAZOO_WITHOUT_GUARD, fleet.cluster.hosts, fleet.url]
    start_all(fleet, {"first": command, "second": command})
    for _ in range(5):  # a resumed worker may hear of its loss before any task writes
        with fleet.paused("first"):
            fleet.wait_until_served()
        fleet.wait_until_served()
        if fleet.lost_updates():
            break
    assert fleet.lost_updates()
