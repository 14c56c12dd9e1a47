"""The lock contract: each way to hold a lock, at each step, under each fault, against three real members.

All ways meet a fault side by side, each on a lock of its own. A rival then queues for that lock. It must get it, and
the holder must not be safe at that moment. Expiry hides no lock that was left behind: sessions outlast the test, or a
lock-delay shows that one has expired.
"""

import sys
import time
from contextlib import ExitStack, contextmanager
from itertools import count

import pytest

if sys.platform != "linux":
    pytest.skip("`znoded lock` needs Linux", allow_module_level=True)

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.contract.locks.holders import WAYS, LockCommand, PlainHttp
from tests.recipes.proxy import Proxy
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until
from znoded.recipes import FencedLock, Standing
from znoded.testing import Cluster

#: Session timeouts and grace periods. The short timeout is that of a recipe made from "HOST:PORT".
SHORT_S, LONG_S = 10, 600
READ_ONLY = [make_acl("world", "anyone", read=True, admin=True)]
#: `acquire` takes a free lock, `grant` gets it after a wait, and `withdraw` gives that wait up.
STEPS = ("acquire", "grant", "withdraw", "release")
_numbers = count()


class Case:
    """One holder, which reaches the members through relays of its own, and at first only the leader."""

    def __init__(self, world, way, step, timeout_s, grace_s):
        self.world, self.step = world, step
        self.path = f"/{way.__name__}-{step}-{next(_numbers)}"
        world.ask("ensure_path", self.path)
        world.ask("ensure_path", f"/zookeeper/lock_delay{self.path}")
        self.relays = [
            world.stack.enter_context(Proxy(each.api_port if way.uses_api else each.port)) for each in world.cluster
        ]
        for relay, member in zip(self.relays, world.cluster, strict=True):
            if member is not world.leader:
                relay.cut()
        self.holder = way(",".join(each.address for each in self.relays), self.path, timeout_s, grace_s)
        world.stack.callback(self.holder.close)
        self.ahead = FencedLock(world.client, self.path).acquire() if step in ("grant", "withdraw") else None
        if step != "acquire":
            self.holder.acquire()
            self.wait("it queues", self.znodes)
            if not self.ahead:
                self.holder.call.result()
        self.network(Proxy.mend)

    def wait(self, what, condition):
        return wait_until(condition, f"{self.path}: {what}")

    def network(self, change, *arguments):
        for relay in self.relays:
            change(relay, *arguments)

    def znodes(self):
        """Those that are not the rivals'."""
        paths = [f"{self.path}/{name}" for name in self.world.ask("get_children", self.path)]
        stats = {path: self.world.ask("exists", path) for path in paths}
        return [path for path, stat in stats.items() if stat and stat.ephemeralOwner != self.world.session]

    def take_step(self):
        holder = self.holder
        if self.step == "grant":
            InThread(self.ahead.release)
        elif self.step != "hold":
            {"acquire": holder.acquire, "withdraw": holder.cancel, "release": holder.release}[self.step]()

    def has_taken_effect(self):
        if self.step == "grant":
            return not self.world.ask("exists", self.ahead.node)
        if self.step == "hold":
            return any(relay.lost_answer.is_set() for relay in self.relays)
        return bool(self.znodes()) == (self.step == "acquire")

    def start_rival(self):
        def contend():
            with FencedLock(self.world.client, self.path, grace_s=LONG_S) as lease:
                if self.holder.token is not None:
                    assert self.holder.standing() is not Standing.SAFE, f"{self.path}: two safe holders"
                    assert lease.token > self.holder.token

        self.rival = InThread(contend)

    def wait_for(self, standing):
        self.wait(f"it is {standing.value}", lambda: self.holder.standing() is standing)

    def check_held(self):
        self.wait_for(Standing.SAFE)
        assert {self.world.ask("exists", path).czxid for path in self.znodes()} == {self.holder.token}, self.path
        assert not self.rival.is_done, f"{self.path}: two holders"

    def check_freed(self):
        def is_empty():
            names = self.world.ask("get_children", self.path)
            assert not any(name.startswith("kept-") for name in names), f"{self.path}: its session had to expire"
            return not names

        self.wait("the lock is freed", lambda: is_empty() and self.rival.is_done)
        self.rival.result()


class World:
    def __init__(self, stack, min_timeout_s):
        self.stack = stack
        self.cluster = stack.enter_context(Cluster(3, {"limits": {"session_timeout_min_ms": 1000 * min_timeout_s}}))
        self.leader = self.cluster.leader()
        self.client = KazooClient(self.cluster.hosts, timeout=LONG_S)
        self.client.start(WAIT_TIMEOUT_S)
        stack.callback(self.client.close)
        stack.callback(self.client.stop)
        self.session = self.client.client_id[0]

    def ask(self, method, *arguments):
        return wait_until(lambda: [getattr(self.client, method)(*arguments)], ignoring=KazooException)[0]

    def cases(self, step, timeout_s=LONG_S, grace_s=LONG_S):
        started = [InThread(lambda way=way: Case(self, way, step, timeout_s, grace_s)) for way in WAYS]
        return [each.result() for each in started]


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


# ---- the faults. Each begins before the steps are taken, and ends when they have met it.


@contextmanager
def lost_reply(world, cases, cancels=False):
    for case in cases:
        case.network(Proxy.drop_answers, case.holder.marker if case.step in ("acquire", "release") else b"")
    yield
    for case in cases:
        case.wait("the step takes effect", case.has_taken_effect)
        if cancels:
            case.holder.cancel()
        case.network(Proxy.cut)
        case.network(Proxy.mend)


@contextmanager
def failover(world, cases):
    world.leader.pause()
    yield
    world.leader.kill()
    world.cluster.wait_until_it_serves()


@contextmanager
def outage(world, cases):
    followers = world.cluster.followers()
    for member in followers:
        member.kill()
    yield
    wait_until(lambda: not world.client.connected)
    wait_for_calls(cases, "withdraw", "release")
    for member in followers:
        member.start()


@contextmanager
def refusal(world, cases):
    for case in cases:
        world.ask("set_acls", case.path, READ_ONLY)
    yield
    wait_for_calls(cases, "acquire", "withdraw", "release")
    for case in cases:
        world.ask("set_acls", case.path, OPEN_ACL_UNSAFE)


def cancellation(world, cases):
    """The caller gives up when its step has taken effect and it does not know."""
    return lost_reply(world, cases, cancels=True)


def wait_for_calls(cases, *steps):
    for case in cases:
        if case.step in steps:
            case.wait("its call ends", lambda case=case: case.holder.call.is_done)


def let_a_timeout_pass():
    """The fault's length, or the time after which no earlier confirmation counts."""
    time.sleep(SHORT_S)


# ---- the tables

#: For each fault, the steps that must end with the lock.
MUST_HOLD = {
    lost_reply: {"acquire", "grant"},
    failover: {"acquire", "grant"},
    outage: {"grant"},
    refusal: {"grant"},
    cancellation: set(),
}


@pytest.mark.parametrize("fault", MUST_HOLD)
def test_a_broken_step_leaves_the_lock_with_its_holder_or_free(stack, fault):
    world = World(stack, LONG_S)
    cases = [case for step in STEPS for case in world.cases(step)]
    with fault(world, cases):
        for case in cases:
            case.take_step()
    wait_for_calls(cases, *STEPS)
    for case in cases:
        if case.ahead:
            case.ahead.release()
        case.start_rival()
        if case.step in MUST_HOLD[fault]:
            case.holder.call.result()
            case.check_held()
        if case.holder.token is not None and case.step != "release":
            case.holder.release()
    for case in cases:
        case.check_freed()


def holders(world, grace_s=LONG_S, lock_delay=b"60000"):
    cases = world.cases("hold", SHORT_S, grace_s)
    for case in cases:
        world.ask("set", f"/zookeeper/lock_delay{case.path}", lock_delay)
        case.start_rival()
        case.wait("the rival queues", lambda case=case: len(world.ask("get_children", case.path)) > len(case.znodes()))
    return cases


def check_kept(cases):
    for case in cases:
        case.check_held()
        case.holder.release()
    for case in cases:
        case.check_freed()


def check_lost(cases):
    for case in cases:
        case.wait_for(Standing.LOST)
        case.check_freed()


def test_a_holder_keeps_its_token_through_a_lost_reply_a_failover_and_refusals(stack):
    world = World(stack, SHORT_S)
    cases = holders(world)
    with refusal(world, cases):
        for fault in (lost_reply, failover):
            with fault(world, cases):
                pass
        let_a_timeout_pass()
    check_kept(cases)


def test_an_outage_of_more_than_a_timeout_costs_only_the_locks_whose_grace_is_over(stack):
    world = World(stack, SHORT_S)
    patient, impatient = holders(world), holders(world, 6, b"0") + holders(world, None, b"0")
    with outage(world, []):
        let_a_timeout_pass()
        for case in impatient:
            case.wait_for(Standing.LOST)
        assert [case.path for case in patient if case.holder.standing() is not Standing.JEOPARDY] == []
    check_lost(impatient)
    check_kept(patient)


@pytest.mark.parametrize("grace_s", [None, 6])
def test_a_lock_that_is_lost_in_an_outage_keeps_its_delay_until_it_is_released(stack, grace_s):
    world = World(stack, SHORT_S)
    cases = holders(world, grace_s)
    with outage(world, []):
        for case in cases:
            case.holder.is_at_work = True
        for case in cases:
            case.wait_for(Standing.LOST)
    for case in cases:
        case.wait("it is delayed", lambda case=case: all("/kept-" in path for path in case.znodes()))
    for case in cases:
        assert case.znodes(), case.path
        assert not case.rival.is_done, case.path
        if not isinstance(case.holder, PlainHttp | LockCommand):  # these wait for the whole delay
            case.holder.release()
            case.holder.call.result()
            world.ask("sync", case.path)
            assert not case.znodes(), case.path
    for case in cases:
        case.rival.result()


def test_a_holder_that_is_cut_off_pauses_before_the_next_begins_and_never_resumes(stack):
    cases = holders(World(stack, SHORT_S), lock_delay=b"0")
    for case in cases:
        case.network(Proxy.stall)
    for case in cases:
        case.check_freed()
    for case in cases:
        assert case.holder.standing() is Standing.JEOPARDY, case.path
        case.network(Proxy.mend)
        case.wait("its jeopardy ends", lambda case=case: case.holder.standing() is not Standing.JEOPARDY)
        assert case.holder.standing() is Standing.LOST, case.path


@pytest.mark.parametrize("target", ["znode", "session"])
def test_a_holder_learns_that_an_operator_has_cancelled_its_lock(stack, target):
    world = World(stack, SHORT_S)
    cases = world.cases("hold", SHORT_S)
    for case in cases:
        first = min(case.znodes())
        if target == "znode":
            world.client.delete(first)
        else:
            world.cluster.expire_session(world.ask("exists", first).ephemeralOwner)
    for case in cases:
        case.wait_for(Standing.LOST)
        case.start_rival()
    check_lost(cases)
