"""Leader loops and shard workers. A leader loop counts as a worker of one shard.

The worker under test shares its path with a peer, which is a Kazoo worker on the operator's client.
"""

import time
from collections import Counter
from contextlib import ExitStack, suppress

from kazoo.exceptions import KazooException, NoNodeError

from tests.contract.locks.libraries.base import ENDED, LONG_S, RUNS, SHARDS, STOPS
from tests.contract.locks.replies import each_reply
from tests.contract.locks.shared_servers import (
    ACL,
    CHROOT,
    DEADLINE_S,
    LOGIN,
    MISSING_CHROOT,
    OPERATOR_ONLY,
    READ_ONLY,
    SHORT_S,
    names,
    refused,
)
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.library_core.shard_set import ShardSet
from znoded.recipes import Standing

START_S = WAIT_TIMEOUT_S / 2
SHARD_COUNT = 3
MISMATCH = "another set"
#: Each look at the locks takes several requests of the operator, whose client all cases share.
LOOK_PAUSE_S = 0.2


class Team:
    """A `worker` that serves all shards, and a `peer` that has not joined. `members` are those that have."""

    def __init__(self, case, shard_count=SHARD_COUNT, failures=0, **options):
        self.case, self.members, self.peer = case, [], case.open_peer()
        self.set = ShardSet(case.path, shard_count)
        self.locks = [self.set.lock_path(n) for n in range(shard_count)] if case.recipe == SHARDS else [case.path]
        with case.at_the_leader():
            self.worker = case.open(**options)
            self.join(self.worker, failures=failures)
            self.check_served()

    def join(self, member, timeout_s=START_S, failures=0):
        member.serve(timeout_s, len(self.locks), failures)
        self.members.append(member)

    def leave(self, member):
        self.members.remove(member)
        member.leave()
        assert phases(member) <= {ENDED}, "a close waits for the tasks"

    def znodes(self, path=None):
        """Return the stat of the case's path and of each znode below it, or those of another path."""
        client = self.case.shared.client

        def walk(path):
            with suppress(NoNodeError):
                children, stat = client.get_children(path, include_data=True)
                yield path, stat
                for name in children:
                    yield from walk(f"{path}/{name}")

        self.case.ask("sync", "/")
        return wait_until(lambda: [dict(walk(path or self.case.path))], ignoring=KazooException)[0]

    def ephemerals(self, path=None):
        return {path: stat for path, stat in self.znodes(path).items() if stat.ephemeralOwner}

    def holds_its_lock(self, task):
        queue = self.ephemerals(self.locks[task.shard]).values()
        return task.token == min((stat.czxid for stat in queue), default=None)

    def is_served(self):
        shares = [[task for task in member.tasks() if task.phase != ENDED] for member in self.members]
        tasks = [task for share in shares for task in share]
        return (
            sorted(task.shard for task in tasks) == list(range(len(self.locks)))
            and max(map(len, shares)) - min(map(len, shares)) <= 1
            and all(task.phase == RUNS and task.standing is Standing.SAFE for task in tasks)
            and all(map(self.holds_its_lock, tasks))
        )

    def check_served(self):
        """Wait until each shard has one safe task, whose token is that of its lock, and the shares are even."""
        wait_until(
            self.is_served,
            lambda: f"all is served: {[(each.tasks(), each.error()) for each in self.members]}, {[*self.ephemerals()]}",
            min_pause_s=LOOK_PAUSE_S,
        )

    def check_told(self, tokens):
        """Wait until the worker's tasks with these tokens have ended."""
        wait_until(lambda: not tokens & running(self.worker), lambda: f"{tokens} stop: {self.worker.tasks()}")

    def check_begins_again(self, tokens):
        self.check_told(tokens)
        self.check_served()
        assert min(running(self.worker)) > max(tokens)

    def check_empty(self):
        wait_until(
            lambda: not self.ephemerals(),
            lambda: f"nothing is left of {[*self.ephemerals()]}",
            min_pause_s=LOOK_PAUSE_S,
        )

    def check_leaves(self):
        for member in [*self.members]:
            self.leave(member)
        self.check_empty()

    def delete_contenders(self):
        transaction = self.case.shared.client.transaction()
        for lock in self.locks:
            for path in self.ephemerals(lock):
                transaction.delete(path)
        assert all(each is True for each in transaction.commit())


def running(member):
    """Return the tokens of its tasks that have not ended."""
    return {task.token for task in member.tasks() if task.phase != ENDED}


def phases(member):
    return {task.phase for task in member.tasks()}


def with_peer(case, **options):
    team = Team(case, **options)
    first = running(team.worker)
    team.join(team.peer)
    team.check_served()
    assert running(team.worker) <= first, "a shard that stays is interrupted"
    return team


def serve_once(case, shard_count=SHARD_COUNT, **options):
    case.open(**options).serve(START_S, shard_count, 0)


# ---- faults of the servers


def check_not_interrupted(team, tokens):
    """The peer leaves at the end, since the worker may notice a fault only when it follows the list again."""
    team.check_served()
    assert [running(each) for each in team.members] == tokens
    team.leave(team.peer)
    team.check_served()
    assert running(team.worker) >= tokens[0]
    team.check_leaves()


def no_task_is_interrupted(case):
    team = with_peer(case)
    tokens = [running(each) for each in team.members]
    yield
    yield
    check_not_interrupted(team, tokens)


def tasks_with_grace_outlast_the_timeout(case):
    team = with_peer(case, timeout_s=SHORT_S, grace_s=LONG_S)
    tokens = [running(each) for each in team.members]
    yield
    time.sleep(SHORT_S)
    assert {task.standing for task in team.worker.tasks() if task.phase == RUNS} == {Standing.JEOPARDY}
    yield
    check_not_interrupted(team, tokens)


def tasks_stop_when_their_time_is_over_and_begin_again(case):
    team = Team(case, timeout_s=SHORT_S)
    tokens = running(team.worker)
    yield
    team.check_told(tokens)
    yield
    team.check_begins_again(tokens)
    team.check_leaves()


def a_start_in_an_outage_returns_and_serves_later(case):
    team = Team(case)
    team.check_leaves()
    yield
    team.join(team.worker, DEADLINE_S)
    assert not team.worker.tasks()
    yield
    team.check_served()
    team.check_leaves()


def a_close_completes(case):
    team = Team(case)
    yield
    team.leave(team.worker)
    yield
    team.check_empty()


def a_worker_returns_to_an_emptied_server(case):
    team = Team(case, timeout_s=SHORT_S)
    yield
    wait_until(lambda: all(task.phase == ENDED for task in team.worker.tasks()[: len(team.locks)]), "its tasks stop")
    team.worker.accept_lost_data()
    team.check_served()
    if case.recipe == SHARDS:
        wait_until(lambda: case.ask("get", case.path)[0] == team.set.data, "the set is stored again")
    team.check_leaves()


# ---- losses


def tasks_begin_again_after_each_of_several_losses(case, target):
    team = Team(case, timeout_s=SHORT_S)
    for _ in range(3):
        tokens = running(team.worker)
        if target == "znode":
            team.delete_contenders()
        else:
            for session in {stat.ephemeralOwner for stat in team.ephemerals().values()}:
                case.shared.servers.expire_session(session)
        team.check_begins_again(tokens)
    team.check_leaves()


def a_silent_worker_is_replaced_and_returns(case):
    team = with_peer(case, timeout_s=SHORT_S)
    with case.silence():
        wait_until(lambda: len(running(team.peer)) == len(team.locks), "the peer takes over")
        assert Standing.SAFE not in {task.standing for task in team.worker.tasks()}, "two safe holders"
        team.check_told(running(team.worker))
    team.check_served()
    team.leave(team.peer)
    team.check_served()
    team.check_leaves()


def a_start_survives_the_loss_of_each_reply(case):
    team = Team(case, shard_count=1)
    for loss in each_reply(case):
        team.check_leaves()
        case.ask("delete", case.path, recursive=True)  # creating it takes further requests
        with loss:
            team.join(team.worker)
            team.check_served()
        assert len(team.worker.tasks()) == 1
    team.check_leaves()


def a_close_survives_the_loss_of_each_reply(case):
    team = Team(case, shard_count=1)
    for loss in each_reply(case):
        with loss:
            team.check_leaves()
        team.join(team.worker)
        team.check_served()


# ---- refusals


def a_start_names_a_refused_login(case):
    yield
    refused(lambda: serve_once(case), LOGIN)
    assert not case.children()


def a_start_names_an_acl(case):
    with case.acl(READ_ONLY):
        refused(lambda: serve_once(case), ACL)
    assert not case.children()


def a_start_names_a_missing_chroot(case):
    refused(lambda: serve_once(case, chroot=MISSING_CHROOT), CHROOT)


def a_worker_queues_again_when_an_acl_allows_it(case):
    team = Team(case, shard_count=1, timeout_s=SHORT_S)
    tokens = running(team.worker)
    with case.acl([*READ_ONLY, *OPERATOR_ONLY], team.locks[0]):
        team.delete_contenders()
        wait_until(lambda: names(team.worker.error(), ACL), lambda: f"{team.worker.error()!r} names the ACL")
    team.check_begins_again(tokens)
    wait_until(lambda: team.worker.error() is None, lambda: f"{team.worker.error()!r} is forgotten")
    team.check_leaves()


def a_worker_notices_a_leave_that_an_acl_hid(case):
    team = Team(case)
    team.check_leaves()
    team.join(team.peer)
    team.check_served()
    earlier = team.znodes()
    team.join(team.worker)
    team.check_served()
    wait_until(lambda: team.znodes().keys() - earlier, "the worker queues")
    with ExitStack() as hidden:
        for path in earlier.keys() & team.znodes():
            hidden.enter_context(case.acl(OPERATOR_ONLY, path))
        team.leave(team.peer)
    team.check_served()


def another_set_is_refused(case):
    team = Team(case)
    before = team.ephemerals()
    refused(lambda: serve_once(case, SHARD_COUNT + 1), MISMATCH)
    assert team.ephemerals() == before
    assert case.ask("get", case.path)[0] == team.set.data


def a_worker_ends_when_the_set_changes(case):
    team = Team(case)
    case.ask("set", case.path, ShardSet(case.path, SHARD_COUNT + 1).data)
    wait_until(lambda: names(team.worker.error(), MISMATCH), lambda: f"{team.worker.error()!r} names the other set")
    team.check_told(running(team.worker))
    team.check_empty()


# ---- quick changes


def quick_joins_and_leaves_end_in_balance(case):
    team = with_peer(case)
    for _ in range(3):
        for member in (team.worker, team.peer):
            team.leave(member)
            team.join(member)
    team.check_served()
    team.leave(team.peer)
    team.check_served()
    team.check_leaves()


def a_task_that_raises_is_tried_again(case):
    team = Team(case, failures=2)
    tasks = team.worker.tasks()
    assert Counter(task.phase for task in tasks) == {ENDED: 2, RUNS: len(team.locks)}
    assert len({task.token for task in tasks}) == len(tasks), "each call has a lease of its own"
    team.check_leaves()


def a_lock_is_kept_until_its_task_has_ended(case):
    team = with_peer(case)
    tasks = [task for task in team.worker.tasks() if task.phase == RUNS]
    team.worker.linger(True)
    try:
        leaving = InThread(team.worker.leave)
        wait_until(lambda: phases(team.worker) - {ENDED} == {STOPS}, "its tasks are told to stop")
        time.sleep(DEADLINE_S)
        assert all(map(team.holds_its_lock, tasks))
    finally:
        team.worker.linger(False)
    leaving.result()
    team.members.remove(team.worker)
    team.check_served()
    team.check_leaves()
