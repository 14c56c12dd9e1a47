"""Programs that contend for one lock under random faults, from one seed.

They use every kind of lock and the election. Each writer reads a number from three resources and writes the next one
back: one checks tokens, one is a znode behind a guarded transaction, and one has only the lock to protect it.
No program may retry in a tight loop: see pace.py.
"""

import math
import sys
from collections import Counter
from contextlib import suppress
from functools import partial
from itertools import pairwise

from kazoo.exceptions import KazooException, NoAuthError, NoNodeError, NotReadOnlyCallError

from tests.fencing.resources import GuardedNumber, PlainNumber, Violation, require
from tests.recipes.simulated.obstacles import UNANSWERED, Obstacles
from tests.recipes.simulated.pace import Pace
from tests.recipes.simulated.program import KAZOO_THREADS
from tests.recipes.simulated.testbed import simulated
from tests.recipes.simulated.threads import Hang, Thread
from tests.recipes.simulated.witness import Hold, Witness
from tests.tree.tables import state
from znoded.fencing import StaleToken
from znoded.jute.ops import Op
from znoded.recipes import (
    AcquireCancelled,
    AcquireTimeout,
    FencedElection,
    FencedLock,
    FencedReadLock,
    FencedWriteLock,
    LeaseLost,
    SessionTimeoutUnknown,
    Standing,
)
from znoded.tree.tree import Tree

LOCK, TOKENS = "/locks/team/report", "/tokens"
#: A program in a chroot cannot reach TOKENS.
CHROOTS = ("", "", "", "/locks", "/locks/team")
PROGRAMS = 3
FAULTS_S = 30.0
#: For sessions to expire, a lock-delay to end and idle threads to exit.
CLEANUP_S = 30.0


class Contention:
    """One run. Equal seeds give equal runs."""

    command = "tests.recipes.simulated"

    def __init__(self, testbed):
        self.testbed, self.world, self.chance = testbed, testbed.world, testbed.world.chance
        self.counts = Counter()
        self.plain, self.guarded = PlainNumber(), GuardedNumber()
        #: Before and after the faults.
        self.is_calm = True
        self._operator = testbed.app.connect(timeout=30)
        self._operator.create(TOKENS)
        self._operator.create(CHROOTS[-1], makepath=True)
        self.obstacles = Obstacles(testbed, self._operator, LOCK)
        self.witness = Witness(testbed, self.set_delay(LOCK), self.obstacles)
        #: When the lock's parents were last known to be missing.
        self.missing_s = -math.inf
        self._deleting = set()
        self._frame_fault_odds = self.chance.choice((0.0, 0.01, 0.04))
        self._programs, self._workers, self.paces = [], [], {}
        #: Each program's client, with its hosts.
        self.clients = {}
        for number in range(PROGRAMS):
            program = self.add_program(f"program {number}")
            client, hosts = self.clients[program] = self.new_client(program)
            client.start()
            self._workers += [Worker(self, program, client, hosts) for _ in range(self.chance.choice((1, 2)))]

    def set_delay(self, lock):
        """Give a lock a random lock-delay, and return that in seconds."""
        delay_ms = self.chance.choice((0, 0, 700, 3000))
        if delay_ms:
            self._operator.create(f"/zookeeper/lock_delay{lock}", b"%d" % delay_ms, makepath=True)
        return delay_ms / 1000

    def add_program(self, name):
        self._programs.append(program := self.testbed.program(name))
        self.paces[program] = Pace(program)
        program.latency_s = self.chance.choice((0.001, 0.001, 0.02))
        program.repeats_events = self.world.odds(0.3)
        program.on_request, program.on_reply = partial(self._on_request, program), self._disturb_frame
        return program

    def new_client(self, program):
        """Return a client that is not started, and its hosts."""
        hosts = self.chance.choice(("a", "a,b,c")) + self.chance.choice(CHROOTS)
        timeout_s, read_only = self.chance.choice((2, 4)), self.world.odds(0.5)
        return program.new_client(hosts, timeout_s, randomize_hosts=True, read_only=read_only), hosts

    def run(self):
        testbed = self.testbed
        testbed.scheduler.preemption = self.chance.choice((0.0, 0.02, 0.1))
        testbed.server.on_commit, self.is_calm = self._committed, False
        threads = [Thread(testbed.scheduler, each.program, each.run, each.program.fail) for each in self._workers]
        ends_s, interval_s = testbed.now_s + FAULTS_S, self.chance.choice((0.7, 2.0))
        obstacle_odds = self.chance.choice((0.0, 0.2, 0.5))
        while testbed.now_s < ends_s:
            testbed.sleep(self.chance.expovariate(1 / interval_s))
            self._inject_fault()
            if self.world.odds(obstacle_odds):
                self.obstacles.put(self.chance.uniform(0.05, self.chance.choice((1, 7))))
        self._end_faults()
        self._await("every waiter gets the lock", lambda: all(each.is_done for each in threads), 150)
        self._check_end()

    def _await(self, what, condition, timeout_s=CLEANUP_S):
        ends_s = self.testbed.now_s + timeout_s
        while not condition():
            require(self.testbed.now_s < ends_s, f"{what}; the queue is {self.testbed.children(LOCK)}")
            self.testbed.sleep(0.5)

    def _check_end(self):
        server, programs = self.testbed.server, self._programs
        self._await("no znode is left", lambda: not server.children(LOCK))
        self._await("no session is left", lambda: len(server.tree.sessions) == len(programs) + 1)
        self._await("no thread is left", lambda: all(len(each.threads) == KAZOO_THREADS for each in programs))
        self._await("no socket is left", lambda: all(len(each.open_sockets) == 2 for each in programs))
        self.guarded.check()
        tokens = [int(path.split("-")[1]) for path in server.children(TOKENS)]
        require(tokens == sorted(tokens), f"guarded transactions are in the order of their tokens: {tokens}")
        twin = Tree()
        for zxid, command in enumerate(server.log, 1):
            twin.apply(zxid, command)
        require(state(twin) == state(server.tree), "another member has the same state")
        self.counts["accepted"] = len(self.guarded.accepted)
        self.counts["guarded transactions"] = len(tokens)
        self.counts["lost by plain locks"] = self.plain.lost

    def _committed(self):
        for path in self._deleting:
            if path.encode() not in self.testbed.server.tree.nodes:
                self.witness.deleted_s.setdefault(path, self.testbed.now_s)
        self.witness.check_sessions()
        self.obstacles.on_commit()
        if not self._has_parents:
            self.missing_s = math.inf
        elif self.missing_s == math.inf:
            self.missing_s = self.testbed.now_s

    @property
    def _has_parents(self):
        return LOCK.rpartition("/")[0].encode() in self.testbed.server.tree.nodes

    def _on_request(self, program, socket, op):
        self.paces[program].note_request(socket, op)
        self._disturb_frame(socket, op)

    # ---- faults

    def _inject_fault(self):
        chance, server = self.chance, self.testbed.server
        holders = [each.program for each in self._workers if each.is_inside]
        program = chance.choice(holders if holders and self.world.odds(0.6) else self._programs)
        kind = chance.choice(("pause", "pause", "cut", "stall", "unreachable", "disconnect", "outage", "delete"))
        hosts, lasts_s = chance.choice(("abc", "abc", "a", "bc")), chance.uniform(0.05, chance.choice((1, 7)))
        self.world.note(f"{kind}: {program.name}, hosts {hosts}, {lasts_s:.3f} s")
        if kind == "delete":
            self._delete(LOCK)
            if self.world.odds(0.3):
                self._delete_parents()
        elif kind == "disconnect":
            program.disconnect()
        elif kind in ("pause", "outage"):
            process = program if kind == "pause" else server
            process.is_paused = True
            self.world.at(lasts_s, "resume", process.resume)
            if kind == "outage":
                server.run(server.begin_term)
        else:
            if kind == "cut":
                program.cut(hosts)
            else:
                program.stall(hosts, accepts=kind == "stall")
            self.world.at(lasts_s, "mend", partial(program.mend, hosts))

    def _delete(self, lock):
        """Delete one znode of a contender, or all of them."""
        paths = [each for each in self.testbed.children(lock) if "/kept-" not in each]
        if not paths or self.testbed.server.is_paused or not self._operator.connected:
            return
        chosen = self.chance.choice(paths[:3] if self.world.odds(0.5) else paths)
        prefix = chosen.partition("__")[0] if self.world.odds(0.5) else chosen
        for path in (each for each in paths if each.startswith(prefix)):
            self.world.note(f"the operator deletes {path}")
            self._deleting.add(path)
            try:
                self._operator.delete(path)
            except (NoNodeError, *UNANSWERED):
                pass
            except NoAuthError:
                self._deleting.remove(path)

    def _delete_parents(self):
        """Delete the whole queue, the lock's znode and up to all of its parents, which are others' chroots."""
        if self._can_delete(paths := self.testbed.children(LOCK)):
            self._delete_at_once([*paths, *(LOCK, "/locks/team", "/locks")[: self.chance.randint(1, 3)]])

    def _can_delete(self, paths):
        """A lock-delay is left to pass."""
        is_delayed = any("/kept-" in each for each in paths)
        return not is_delayed and not self.testbed.server.is_paused and self._operator.connected

    def _delete_at_once(self, paths):
        if not self._can_delete(paths):
            return
        self.world.note(f"the operator deletes {paths}")
        added, transaction = set(paths) - self._deleting, self._operator.transaction()
        self._deleting |= added
        for path in paths:
            transaction.delete(path)
        with suppress(*UNANSWERED):
            if all(each is True for each in transaction.commit()):
                self.counts["locks deleted"] += 1
            else:
                self._deleting -= added

    def _disturb_frame(self, socket, op):
        """Lose or delay a request or a reply. A late request may arrive after its repeat on a new connection."""
        if op is None or self.is_calm or socket.chance.random() >= self._frame_fault_odds * (1 + (op == Op.MULTI)):
            return
        kind = socket.chance.choice(("lost", "late reply", "late request", "overtaken request"))
        self.counts["frames lost or late"] += 1
        if kind != "lost":
            pipe = socket.down if kind == "late reply" else socket.up
            pipe.is_held = True
            self.world.at(socket.chance.uniform(0.01, socket.chance.choice((0.3, 3))), kind, pipe.release)
        if kind in ("lost", "overtaken request"):
            self.world.at(socket.chance.uniform(0, 0.0005), kind, partial(socket.reset, kind == "lost"))

    def _end_faults(self):
        self.world.note("the faults end")
        self.testbed.server.resume()
        self.testbed.until(lambda: self.obstacles.is_clear)
        self.obstacles.insist(self._operator.ensure_path, LOCK)
        self.is_calm = True
        for program in self._programs:
            program.resume()
            program.mend()


class Worker:
    """A thread of an application, which takes the lock again and again, and once more after the faults."""

    def __init__(self, contention, program, client, hosts):
        self.program = program
        self.is_inside = False
        self._contention, self._client, self._hosts = contention, client, hosts
        self._world, self._chance, self._sleep = contention.world, contention.chance, contention.testbed.sleep
        self._witness, self._counts = contention.witness, contention.counts
        self._pace = contention.paces[program]

    def run(self):
        while not self._contention.is_calm:
            began_s = self._world.now_s
            try:
                if self._world.odds(0.03):
                    self._mistype_chroot()
                self._take_turn(self._chance.choice(("wait", "wait", "wait", "timeout", "try", "cancel")))
            except (AcquireTimeout, AcquireCancelled, SessionTimeoutUnknown, ConnectionError):
                self._counts["given up"] += 1
            except KazooException as error:
                self._check_refusal(error, began_s)
            self._pace.note_progress()
            self._sleep(self._chance.uniform(0, 1))
        self._take_turn("wait")

    def _mistype_chroot(self):
        try:
            FencedLock(self._hosts.partition("/")[0] + "/lokcs/team", "/report").acquire()
        except NoNodeError as error:
            require("chroot /lokcs/team" in str(error), f"a missing chroot is named: {error!r}")
            self._counts["chroots mistyped"] += 1
        else:
            require(False, "a lock below a missing chroot is refused")

    def _check_refusal(self, error, began_s):
        """An acquire may raise only an error whose cause was there at some time during it."""
        contention = self._contention
        lacks_chroot = isinstance(error, NoNodeError) and self._client.chroot and began_s <= contention.missing_s
        if not (lacks_chroot and "chroot" in str(error)) and not contention.obstacles.explains(error, began_s):
            raise error
        self._counts[f"refused by {type(error).__name__}"] += 1

    def _take_turn(self, how):
        chance, odds, seen = self._chance, self._world.odds, []
        kind = chance.choice((FencedLock, FencedWriteLock, FencedReadLock, FencedElection))
        grace_s, survives = chance.choice((0.3, 6, 45)), odds(0.4)
        options = {"grace_s": grace_s, "survive_outage": survives, "on_standing": lambda _lease, new: seen.append(new)}
        if kind is not FencedElection:
            options |= {"handover_s": chance.choice((0, 0, 0.2))}
        chroot = self._client.chroot
        path = LOCK.removeprefix(chroot)
        recipe = kind(self._hosts if odds(0.1) else self._client, path, self.program.name, **options)

        def work(lease):
            self._pace.note_progress()
            hold = Hold(lease, kind is FencedReadLock, survives, 3, chroot)
            try:
                self._hold(hold)
            finally:
                self.is_inside, hold.is_released = False, True

        if how == "cancel":
            self.program.at(chance.uniform(0, chance.choice((0.02, 2))), recipe.cancel, "cancel")
        timeout_s = chance.uniform(0, chance.choice((0.02, 2))) if how == "timeout" else None
        if kind is FencedElection:
            recipe.run(work)
        elif lease := recipe.try_acquire() if how == "try" else recipe.acquire(timeout_s):
            with lease:
                work(lease)
        is_news = all(old not in (new, Standing.LOST) for old, new in pairwise([Standing.SAFE, *seen]))
        require(is_news, f"on_standing gets each change once: {seen}")
        self._counts.update(f"told {each.value}" for each in seen)

    def _hold(self, hold):
        self._world.note(f"{self.program.name} has token {hold.lease.token}, {hold.lease.node}")
        self._witness.add(hold)
        self._counts["held"] += 1
        self.is_inside = True
        self._witness.look(hold)
        try:
            if hold.is_shared:
                self._work(hold)
            else:
                self._increment(hold)
        except (StaleToken, LeaseLost):
            self._counts["rejected"] += 1
        if self._world.odds(0.1):
            hold.promised_s = -math.inf
            hold.lease.abandon()
            self._sleep(self._chance.uniform(0, 4))
        self._world.note(f"{self.program.name} releases token {hold.lease.token}")

    def _work(self, hold):
        """Work for a while, pausing in jeopardy. Return whether the lease is safe at the end."""
        for _ in range(1 if self._contention.is_calm else self._chance.choice((1, 2, 3, 20))):
            self._sleep(self._chance.uniform(0.01, 0.4))
            if self._witness.look(hold) is Standing.JEOPARDY:
                hold.lease.wait_until_safe()
        return self._witness.look(hold) is Standing.SAFE

    def _increment(self, hold):
        plain, guarded, token = self._contention.plain, self._contention.guarded, hold.lease.token
        plain_value, guarded_value = plain.read(), guarded.read(token)
        transaction = hold.lease.guarded()
        if not hold.chroot:
            transaction.create(f"{TOKENS}/token-{token}-", sequence=True)
        is_careless = self._world.odds(0.5)
        if not self._work(hold) and not is_careless:
            return
        if self._world.odds(0.05):  # the write is long on its way
            self._sleep(self._chance.uniform(0.1, 5))
        plain.write(plain_value)
        began_s = self._world.now_s
        try:
            with suppress(LeaseLost, *UNANSWERED):
                transaction.commit()
        except (NoAuthError, NotReadOnlyCallError) as error:
            self._check_refusal(error, began_s)
        guarded.write(token, guarded_value)


def run(seed, show=False, kind=Contention):
    """Return the finished run. Raises Violation with the seed."""
    try:
        with simulated(seed, show, tick_ms=1000) as testbed:
            contention = kind(testbed)
            contention.run()
    except (Exception, Hang) as error:
        raise Violation(f"{error}\nseed {seed}, to see it: python -m {kind.command} {seed}") from error
    return contention


def run_seeds(seeds, kind=Contention):
    """Return the sum of their counts."""
    return sum((run(seed, kind=kind).counts for seed in seeds), Counter())


def main(kind):
    first = int(sys.argv[1])
    if len(sys.argv) > 2:
        print(f"{sys.argv[2]} seeds from {first}: {dict(run_seeds(range(first, first + int(sys.argv[2])), kind))}")
    else:
        print(dict(run(first, show=True, kind=kind).counts))
