"""The workers of a simulation's leader loops and shards: what their tasks do, and the checks that both libraries meet.

- A task is told to stop only for a loss, a move or a close, and soon after each loss and close.
- A worker has at most one task for a shard.
- After the faults one leader runs, each shard has one task, and the workers' counts differ by at most one.
- Then a worker that leaves and joins interrupts only the shards that move.

The simulations check each task's lease as they do any other holder's.
"""

import math
from collections import Counter
from enum import Enum, auto

from znoded.library_core.shard_set import ShardSet
from znoded.library_core.tenure import Standing
from znoded.tree.znode import owner_of

SHARD_COUNT = 4
#: In place of a shard, for the leader's task.
LEADER = "leader"
#: How often a task looks at its lease. Waits are counted in looks, since a paused process can tell its task nothing.
LOOK_S, MAX_LOOKS_UNTOLD = 0.3, 4
#: What a crew counts.
EVENTS = (
    *("worker started", "leader's task", "shard's task", "task raises", "task returns", "task is slow to stop"),
    *("stop for a loss", "stop for a move", "stop for a close"),
)


class TaskFailure(Exception):
    """What a failing task raises."""


class Phase(Enum):
    STARTING = auto()
    OPEN = auto()
    CLOSING = auto()


class Crew:
    """All workers below `root`. `require` fails the run, `note` counts an event, and `now_s` is the simulated clock."""

    def __init__(self, root, tree, chance, now_s, require, note):
        self.chance, self.now_s, self.require, self.note, self._tree = chance, now_s, require, note, tree
        self.leader_path, self.set = f"{root}/leader", ShardSet(f"{root}/jobs", SHARD_COUNT)
        self.locks = {LEADER: self.leader_path} | {shard: self.set.lock_path(shard) for shard in range(SHARD_COUNT)}
        self.workers = []
        #: Each list of workers that the server has had.
        self.lists = [[]]
        self.has_faults, self.is_dismissed = True, False
        self._number = 0

    def new_worker(self, process, leads):
        self._number += 1
        self.workers.append(worker := Worker(self, process, leads, f"worker {self._number}"))
        return worker

    def forget(self, process):
        """Call this when a process is killed."""
        self.workers = [each for each in self.workers if each.process is not process]

    def on_commit(self):
        paths = self._tree.children.get(self.set.workers_path.encode(), ())
        if (listed := sorted(path.decode().rpartition("/")[2] for path in paths)) != self.lists[-1]:
            self.lists.append(listed)

    def znodes(self, root):
        """Return `root` and all below it, children first."""
        paths = (path.decode() for path in self._tree.nodes)
        return sorted((path for path in paths if f"{path}/".startswith(f"{root}/")), reverse=True)

    def leftovers(self):
        """Return the tasks that run, and the znodes of workers and contenders."""
        paths = self.znodes(self.leader_path) + self.znodes(self.set.path)
        znodes = [path for path in paths if "/kept-" in path or owner_of(self._tree.nodes[path.encode()])]
        return [*(str(call) for worker in self.workers for call in worker.calls.values()), *znodes]

    def imbalances(self):
        """Return what is wrong, if the workers have not come to rest."""
        members = [each for each in self.workers if each.phase is Phase.OPEN and not each.must_leave]
        sharers = [each for each in members if not each.leads]
        calls = [call for worker in self.workers for call in worker.calls.values()]
        counts = [len(each.calls) for each in sharers]
        checks = {
            "not one task for each lock": Counter(call.shard for call in calls) == Counter(list(self.locks)),
            "a task is not at work": all(call.worker in members and call.is_at_work() for call in calls),
            "a task has no znode": all(call.node.encode() in self._tree.nodes for call in calls),
            f"the counts are {counts}": counts and max(counts) - min(counts) <= 1,
            "the list is not that of the workers": {each.id for each in sharers} == set(self.lists[-1]),
            "a shard is not at its owner": all(each.has_its_share() for each in sharers),
            "a worker misreports its leases": all(each.reports_its_leases() for each in members),
            f"errors {[each.recipe.error for each in members]}": not any(each.recipe.error for each in members),
        }
        wrong = [problem for problem, holds in checks.items() if not holds]
        return wrong and [*wrong, *map(str, calls)]

    def rotate(self):
        """Make the leader and a shard worker leave. Call this at rest, when no earlier list can explain a move."""
        for worker in self.workers:
            worker.first_list = dict.fromkeys(self.locks, len(self.lists) - 1)
        for leads in (False, True):
            self.chance.choice([each for each in self.workers if each.calls and each.leads == leads]).must_leave = True


class Worker:
    """One `recipe`, from its start to its close. `name` is its identifier."""

    def __init__(self, crew, process, leads, name):
        self.crew, self.process, self.leads, self.name = crew, process, leads, name
        self.recipe = None
        self.phase, self.has_started, self.must_leave = Phase.STARTING, False, False
        #: By shard, the task's call that has not ended.
        self.calls = {}
        #: By shard, the index of the oldest list that the worker may still follow.
        self.first_list = dict.fromkeys(crew.locks, len(crew.lists) - 1)
        self._leaves_s = crew.now_s() + crew.chance.choice((0, 0.5, 3, 10, 40, 40))
        self._unexplained = []

    @property
    def id(self):
        """A shard worker's name in the list."""
        return self.recipe._worker.registration.instance.id

    def note_started(self):
        self.phase, self.has_started = Phase.OPEN, True
        self.crew.note("worker started")
        self._check_stops()

    def stays(self):
        crew = self.crew
        return not (self.must_leave or crew.is_dismissed or (crew.has_faults and crew.now_s() >= self._leaves_s))

    def begin(self, shard, lease, node):
        self.crew.require(shard not in self.calls, f"{self.name} has two tasks for {shard}")
        self.crew.note("leader's task" if self.leads else "shard's task")
        self.calls[shard] = Call(self, shard, lease, node)
        return self.calls[shard]

    def explain_stop(self, call):
        if call.lease.standing is Standing.LOST:
            self.crew.note("stop for a loss")
        elif self.phase is Phase.CLOSING:
            self.crew.note("stop for a close")
        elif not self.leads and self._has_moved(call.shard):
            self.crew.note("stop for a move")
        else:
            self._unexplained.append(str(call))
            self._check_stops()

    def _check_stops(self):
        """A start that fails or is cancelled is a close, which is known only when it has raised."""
        if self.phase is Phase.OPEN:
            self.crew.require(not self._unexplained, f"stopped without a loss, a move or a close: {self._unexplained}")

    def _has_moved(self, shard):
        """Whether one list has given it the shard and a later one has not. Each such change explains one stop."""
        was_own = False
        for index in range(self.first_list[shard], len(self.crew.lists)):
            is_own = shard in self._share(index)
            if was_own and not is_own:
                self.first_list[shard] = index
                return True
            was_own = is_own
        return False

    def _share(self, index):
        return self.crew.set.share_of(self.id, self.crew.lists[index])

    def has_its_share(self):
        return set(self.calls) == set(self._share(-1))

    def reports_its_leases(self):
        leases = {shard: call.lease for shard, call in self.calls.items()}
        return self.recipe.lease is leases.get(LEADER) if self.leads else dict(self.recipe.leases) == leases


class Call:
    """One call of a task. During the faults it may return or raise by itself, and it may always be slow to stop."""

    def __init__(self, worker, shard, lease, node):
        self.worker, self.shard, self.lease, self.node = worker, shard, lease, node
        self._crew = crew = worker.crew
        self._quits_s = crew.now_s() + crew.chance.choice((0, 1, 5, math.inf, math.inf, math.inf))
        self._stops_s = None
        self._looks_untold = 0

    def __str__(self):
        return f"{self.worker.name} ({self.shard}, token {self.lease.token})"

    def is_at_work(self):
        return self._stops_s is None and self.lease.standing is Standing.SAFE

    def goes_on(self):
        """Call this at each look until the task is told to stop. Raises TaskFailure if the task fails now."""
        crew = self._crew
        if self.lease.standing is Standing.LOST or self.worker.phase is Phase.CLOSING:
            self._looks_untold += 1
            crew.require(self._looks_untold <= MAX_LOOKS_UNTOLD, f"{self} is not told to stop")
        if not crew.has_faults or crew.now_s() < self._quits_s:
            return True
        if crew.chance.random() < 0.7:
            crew.note("task raises")
            raise TaskFailure
        crew.note("task returns")
        return False

    def note_told(self):
        self.worker.explain_stop(self)
        takes_s = self._crew.chance.choice((0, 0, 0, 0.5, 3, 12))
        self._stops_s = self._crew.now_s() + takes_s
        if takes_s:
            self._crew.note("task is slow to stop")

    def lingers(self):
        return self._crew.now_s() < self._stops_s

    def end(self):
        del self.worker.calls[self.shard]


def is_provoked(record):
    """Whether a log record is about a task that has failed or is slow to stop."""
    return bool(record.exc_info and isinstance(record.exc_info[1], TaskFailure))
