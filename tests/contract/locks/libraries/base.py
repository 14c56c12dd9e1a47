"""The interface behind which every library takes part."""

from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from tests.support.waiting import InThread
from znoded.library_core.tenure import Standing

LOCK, READ_LOCK, ELECTION = LOCKS = ("lock", "read lock", "election")
CONFIG, DISCOVERY = COPIES = ("configuration", "discovery")
LEADER_LOOP, SHARDS = LOOPS = ("leader loop", "shards")
GUARDED, REGISTRATION = "guarded transaction", "registration"
#: What a contender shows to others.
IDENTIFIER = "candidate"
#: The instance that a registration lists.
ADDRESS, PORT = "192.0.2.1", 8000
#: Longer than any wait of a test, so that neither a timeout nor an expiry can do a library's work.
LONG_S = 600
#: The phases of a task: at work, told to stop, and over.
RUNS, STOPS, ENDED = "runs", "stops", "ended"


class Lost(Exception):
    """A guarded transaction was refused because its lease has ended."""


class Task(NamedTuple):
    """One call of a loop's task, as it is now. A leader's shard is 0."""

    shard: int
    token: int
    phase: str
    standing: Standing


@dataclass(frozen=True)
class Options:
    """`timeout_s` is the session's. With `grace_s`, a lease survives an outage for so long.

    Calls of an HTTP client that `is_impatient` give up soon, so that the cleanup in the background is tested.
    """

    hosts: str
    path: str
    recipe: str
    cache_file: Path
    timeout_s: int = LONG_S
    grace_s: int | None = None
    is_impatient: bool = False


class Library:
    """One client, which uses one recipe on one path. A subclass has the methods for the recipes that it offers.

    Locks and elections: `contend()` prepares for `_acquire(timeout_s)`, `_release()`, `cancel()` and `standing()`.
    `heard` has the standings that the callback got. `commit(path)` creates a znode in a guarded transaction.
    `leader()` is `(identifier, epoch)` or None, and after `observe()`, `observed` has each of them.

    `follow(timeout_s)` and `register(timeout_s)` return the library's own started object, and `stop(it)` closes that.

    Loops: `serve(timeout_s, shard_count, failures)` starts a leader loop or a shard worker, `leave()` closes it, and
    `error()` is its exception or None. `tasks()` has a `Task` for each call of the task since the last `serve`. The
    first `failures` calls raise at once. The others run until they are told to stop, and then end, but not between
    `linger(True)` and `linger(False)`.
    """

    uses_api = False
    #: In each request that queues or removes a contender.
    marker = b"fenced-"
    token = None
    #: The latest `acquire` or `release`, which do not block. `cancel` gives it up.
    call = None

    def __init__(self, options):
        self.options, self.hosts, self.path, self.recipe = options, options.hosts, options.path, options.recipe
        self.outage_options = {"survive_outage": True, "grace_s": options.grace_s} if options.grace_s else {}
        self.open()

    def acquire(self, timeout_s=None):
        self.call = InThread(lambda: self._acquire(timeout_s))
        return self.call

    def release(self):
        self.call = InThread(self._release)
        return self.call

    def finish(self, outcome):
        """Wait for the outcome of a call on a started object, if that is a coroutine."""

    def accept_lost_data(self):
        """Do what the manual asks of a program whose server was emptied."""
