"""Locks, read locks and campaigns.

A rival queues for the lock. It must get it in the end, and the holder must not be safe at that moment. Expiry hides no
lock that was left behind: sessions outlast the test, or a lock-delay shows that one has expired.
"""

import time
from contextlib import ExitStack, suppress

from tests.contract.locks.libraries.base import ELECTION, LONG_S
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
    refused,
)
from tests.recipes.proxy import Proxy
from tests.support.waiting import InThread, wait_until
from znoded.recipes import FencedLock, Standing

#: `acquire` takes a free lock, `grant` gets it after a wait, and `withdraw` gives that wait up.
STEPS = ("acquire", "grant", "withdraw", "release")
#: A grace period that ends before a short session does.
SHORT_GRACE_S = 6


class Contest:
    """A contender that is ready for a `step`, or that holds the lock if that is "hold"."""

    def __init__(self, case, step="hold", **options):
        self.case, self.step, self.ask, self.path = case, step, case.ask, case.path
        self.delay_path = f"/zookeeper/lock_delay{case.path}"
        self.ask("ensure_path", self.delay_path)
        with case.at_the_leader():
            self.holder = case.open(**options)
            self.holder.contend()
            self.ahead = self.new_rival().acquire() if step in ("grant", "withdraw") else None
            if step != "acquire":
                self.holder.acquire()
                wait_until(self.znodes, "it queues")
                if not self.ahead:
                    self.holder.call.result()

    def new_rival(self):
        return FencedLock(self.case.shared.client, self.path, "rival", grace_s=LONG_S)

    def stats(self):
        """Return the stat of each znode that is not a rival's, by its path."""
        stats = {(path := f"{self.path}/{name}"): self.ask("exists", path) for name in self.case.children()}
        rival = wait_until(lambda: self.case.shared.client.client_id)[0]
        return {path: stat for path, stat in stats.items() if stat and stat.ephemeralOwner != rival}

    def znodes(self):
        return list(self.stats())

    def take_step(self):
        holder = self.holder
        if self.step == "grant":
            InThread(self.ahead.release)
        else:
            {"acquire": holder.acquire, "withdraw": holder.cancel, "release": holder.release}[self.step]()

    def has_taken_effect(self):
        if self.step == "grant":
            return not self.ask("exists", self.ahead.node)
        return bool(self.znodes()) == (self.step == "acquire")

    def wait_for_call(self):
        wait_until(lambda: self.holder.call.is_done, "its call ends")

    def wait_for(self, standing):
        wait_until(lambda: self.holder.standing() is standing, f"it is {standing.value}")

    def start_rival(self):
        def contend():
            with self.new_rival() as lease:
                if self.holder.token is not None:
                    assert self.holder.standing() is not Standing.SAFE, "two safe holders"
                    assert lease.token > self.holder.token

        self.rival = InThread(contend)

    def queue_rival(self, lock_delay=b"60000"):
        self.ask("set", self.delay_path, lock_delay)
        before = len(self.case.children())
        self.start_rival()
        wait_until(lambda: len(self.case.children()) > before, "the rival queues")

    def check_held(self):
        self.wait_for(Standing.SAFE)
        wait_until(
            lambda: {stat.czxid for stat in self.stats().values()} == {self.holder.token},
            lambda: f"only the znodes of token {self.holder.token} remain: {self.stats()}",
        )
        assert not self.rival.is_done, "two holders"

    def check_empty(self, has_ended=lambda: True):
        def is_empty():
            names = self.case.children()
            assert not any(name.startswith("kept-") for name in names), "its session had to expire"
            return not names and has_ended()

        wait_until(is_empty, lambda: f"the lock is freed of {self.case.children()}")

    def check_freed(self):
        self.check_empty(lambda: self.rival.is_done)
        self.rival.result()

    def check_kept(self):
        self.check_held()
        self.holder.release()
        self.check_freed()

    def check_lost(self):
        self.wait_for(Standing.LOST)
        self.check_freed()

    def check_step(self, must_hold):
        """Check that the step has left the lock with its holder, or else free."""
        self.wait_for_call()
        if self.ahead:
            self.ahead.release()
        self.start_rival()
        if must_hold:
            self.holder.call.result()
            self.check_held()
        if self.holder.token is not None and self.step != "release":
            self.holder.release()
        self.check_freed()


def at_step(case, step):
    return Contest(case, step, grace_s=LONG_S, is_impatient=True)


def holding(case, grace_s=LONG_S, lock_delay=b"60000"):
    contest = Contest(case, timeout_s=SHORT_S, grace_s=grace_s)
    contest.queue_rival(lock_delay)
    return contest


def has_succeeded(call):
    try:
        call.result()
    except Exception:
        return False
    return True


def drop_connections(case):
    case.network(Proxy.cut)
    case.network(Proxy.mend)


# ---- a step that is broken


def a_step_completes(case, step):
    contest = at_step(case, step)
    yield
    contest.take_step()
    yield
    contest.check_step(must_hold=step in ("acquire", "grant"))


def a_step_in_an_outage_leaves_the_lock_held_or_free(case, step):
    contest = at_step(case, step)
    yield
    contest.take_step()
    if step in ("withdraw", "release"):
        contest.wait_for_call()
    wait_until(lambda: not case.shared.client.connected)
    yield
    contest.check_step(must_hold=step == "grant")


def a_refused_step_leaves_the_lock_held_or_free(case, step):
    contest = at_step(case, step)
    with case.acl(READ_ONLY):
        contest.take_step()
        if step != "grant":
            contest.wait_for_call()
    contest.check_step(must_hold=step == "grant")


def lose_the_reply(case, step, cancels):
    contest = at_step(case, step)
    case.network(Proxy.drop_answers, contest.holder.marker if step in ("acquire", "release") else b"")
    contest.take_step()
    wait_until(contest.has_taken_effect, "the step takes effect")
    if cancels:
        contest.holder.cancel()
    drop_connections(case)
    return contest


def a_step_completes_without_its_reply(case, step):
    lose_the_reply(case, step, cancels=False).check_step(must_hold=step in ("acquire", "grant"))


def a_step_is_cancelled_after_it_took_effect(case, step):
    lose_the_reply(case, step, cancels=True).check_step(must_hold=False)


def an_acquire_survives_the_loss_of_each_reply(case):
    contest = Contest(case, "acquire")
    for loss in each_reply(case):
        case.ask("delete", case.path)  # creating it takes further requests
        with loss:
            contest.holder.acquire().result()
        contest.start_rival()
        contest.check_kept()
        contest.wait_for_call()


def a_release_survives_the_loss_of_each_reply(case):
    contest = Contest(case, "acquire")
    for loss in each_reply(case):
        contest.holder.acquire().result()
        with loss:
            contest.holder.release().result()
            contest.check_empty()


def an_acquire_that_fails_after_any_lost_reply_leaves_nothing(case, outage_after):
    contest = Contest(case, "acquire")
    for loss in each_reply(case, outage_after):
        with loss:
            contest.holder.acquire(2 * DEADLINE_S)
            contest.wait_for_call()
        if has_succeeded(contest.holder.call):
            contest.holder.release().result()
        contest.holder.acquire().result()  # anything that was left would block it, unless it is a reader
        contest.holder.release().result()
        contest.check_empty()


# ---- a waiter


def a_standby_keeps_its_place(case):
    contest = at_step(case, "grant")
    (place,) = {stat.czxid for stat in contest.stats().values()}
    contest.queue_rival()
    yield
    yield
    contest.ahead.release()
    wait_until(lambda: contest.holder.call.is_done or contest.rival.is_done)
    contest.holder.call.result()
    assert contest.holder.token == place, "it has queued again"
    contest.check_kept()


def a_deadline_is_kept(case, begins):
    """No retry policy ends the call, and the outage lasts until it has ended."""
    contest = Contest(case, "acquire")
    ahead = contest.new_rival().acquire()
    if begins == "before":
        contest.holder.acquire(SHORT_S)
    yield
    if begins == "within":
        contest.holder.acquire(DEADLINE_S)
    refused(contest.holder.call.result)
    yield
    ahead.release()
    contest.check_empty()


def acquire_once(case, **options):
    library = case.open(**options)
    library.contend()
    library.acquire().result()


def an_acquire_names_a_refused_login(case):
    yield
    refused(lambda: acquire_once(case), LOGIN)
    assert not case.children()


def an_acquire_names_an_acl(case):
    with case.acl(READ_ONLY):
        refused(lambda: acquire_once(case), ACL)
    assert not case.children()


def an_acquire_names_a_missing_chroot(case):
    refused(lambda: acquire_once(case, chroot=MISSING_CHROOT), CHROOT)


def quick_turns_never_overlap(case):
    contest = Contest(case, "acquire")
    holder = contest.holder
    for _ in range(5):
        holder.acquire().result()
        contest.start_rival()
        holder.release().result()
        contest.check_freed()
        ahead = contest.new_rival().acquire()
        holder.acquire()
        ahead.release()
        holder.call.result()
        assert holder.token > ahead.token
        holder.release().result()
    contest.check_empty()


# ---- a holder


def a_holder_keeps_its_token(case):
    """It loses a reply before the fault, and may not write at all until no earlier confirmation counts."""
    contest = holding(case)
    with case.acl(READ_ONLY):
        case.network(Proxy.drop_answers, b"")
        wait_until(lambda: any(relay.lost_answer.is_set() for relay in case.relays), "a reply is lost")
        drop_connections(case)
        yield
        yield
        time.sleep(SHORT_S)
    contest.check_kept()


def a_holder_with_grace_outlasts_the_timeout(case):
    contest = holding(case)
    yield
    time.sleep(SHORT_S)
    assert contest.holder.standing() is Standing.JEOPARDY
    yield
    contest.check_kept()


def a_holder_is_lost_when_its_time_is_over(case, grace_s=None):
    contest = holding(case, grace_s, b"0")
    yield
    contest.wait_for(Standing.LOST)
    yield
    contest.check_lost()


def a_lost_lock_keeps_its_delay(case, grace_s=None):
    contest = yield from lose_with_a_delay(case, grace_s)
    contest.rival.result()


def a_release_ends_the_delay(case, grace_s=None):
    contest = yield from lose_with_a_delay(case, grace_s)
    contest.holder.release().result()
    assert not contest.znodes()
    contest.rival.result()


def lose_with_a_delay(case, grace_s):
    contest = holding(case, grace_s)
    yield
    contest.holder.is_at_work = True
    contest.wait_for(Standing.LOST)
    yield
    wait_until(lambda: all("/kept-" in path for path in contest.znodes()), "it is delayed")
    assert contest.znodes()
    assert not contest.rival.is_done
    return contest


def a_silent_holder_pauses_before_the_next_begins(case, grace_s=None):
    contest = holding(case, grace_s, b"0")
    case.network(Proxy.stall)
    contest.check_freed()
    if grace_s:
        assert contest.holder.standing() is Standing.JEOPARDY
    case.network(Proxy.mend)
    wait_until(lambda: contest.holder.standing() is not Standing.JEOPARDY, "its jeopardy ends")
    assert contest.holder.standing() is Standing.LOST


def cancel_as_an_operator(contest, target):
    path, stat = min(contest.stats().items())
    if target == "znode":
        contest.ask("delete", path)
    else:
        contest.case.shared.servers.expire_session(stat.ephemeralOwner)


def a_holder_learns_that_an_operator_has_cancelled_it(case, target):
    contest = Contest(case, timeout_s=SHORT_S, grace_s=LONG_S)
    cancel_as_an_operator(contest, target)
    contest.wait_for(Standing.LOST)
    contest.start_rival()
    contest.check_lost()


def check_told_and_acquires_again(contest):
    holder = contest.holder
    wait_until(lambda: Standing.LOST in holder.heard, "its work is told to stop")
    assert holder.standing() is Standing.LOST
    assert holder.heard.count(Standing.LOST) == 1
    holder.accept_lost_data()
    if contest.case.recipe != ELECTION:  # a candidate may queue again by itself
        with suppress(Exception):  # a release of a lost lock may report that
            holder.release().result()
    holder.contend()
    holder.acquire().result()
    contest.start_rival()
    contest.check_kept()


def work_is_told_to_stop_and_can_queue_again(case, target):
    contest = Contest(case, timeout_s=SHORT_S)
    token = contest.holder.token
    cancel_as_an_operator(contest, target)
    check_told_and_acquires_again(contest)
    assert contest.holder.token > token


def a_holder_is_lost_with_the_data(case):
    contest = Contest(case, timeout_s=SHORT_S)
    yield
    check_told_and_acquires_again(contest)


def a_waiter_ends_its_wait_at_an_emptied_server(case):
    """It gets the lock, or learns that its session is gone."""
    contest = Contest(case, "grant", timeout_s=SHORT_S)
    yield
    InThread(contest.holder.accept_lost_data)
    contest.wait_for_call()


def a_waiter_notices_a_release_that_an_acl_hid(case):
    """It may also end with the refusal."""
    contest = Contest(case, "grant")
    own = contest.znodes()
    with ExitStack() as hidden:
        for path in {case.path, *(f"{case.path}/{name}" for name in case.children())} - {*own}:
            hidden.enter_context(case.acl(OPERATOR_ONLY, path))
        contest.ahead.release()
    contest.wait_for_call()
    if contest.holder.token is None:
        refused(contest.holder.call.result, ACL)
