"""Runs the sessions, locks and elections of the real client against the real API server, with faults from a seed.

Requests and replies are delayed, lost and repeated, connections break, members refuse, the cluster stops committing,
processes pause, tasks are cancelled, sessions are closed under their users, and an operator deletes contenders.
A lock's parents are missing at first, and are deleted again and again. ACLs deny a lock, the tree reaches its quota,
the server is read-only, and a proxy gives one answer to all requests of a kind. The API has no chroots.

- No two holders that exclude each other are safe at once, and the server has the key of every safe holder.
- Tokens rise, for holders, guarded writes and observers. A lock-delay passes before a lost lock goes to another.
- An acquire keeps its timeout, unless its process is paused.
- `on_standing` has always reported the current standing.
- In a second in which it gets no lock, a process sends at most `MAX_REQUESTS` requests, and one of them at most
  `MAX_REPEATS` times, or `MAX_KEEP_ALIVES` for a keep-alive. Connection attempts and session creations cannot be
  told apart, so only the first limit counts them.
- After the faults every worker gets a lock again. Then no contender, session, task or connection is left.

Three limits are allowed for. A holder whose key an operator deletes learns that only from its next keep-alive.
An acquire that reaches the server after its contender has left counts as a new one. And a release or a close that is
repeated after the end of the client's block leaves an idle connection.

To see one run:   python -m tests.client.lock_simulation SEED
To try many:      python -m tests.client.lock_simulation SEED COUNT
"""

from __future__ import annotations

import json
import logging
import math
import random
import sys
from collections import Counter, defaultdict, deque
from contextlib import aclosing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import combinations
from unittest.mock import patch

from tests.client.loops import CANCELLED, LOOPS, UPTIME_S, Process, Task
from tests.client.testbed import LATENCY_S, SILENCE, ApiTestbed, refusal
from tests.jute import factory
from tests.server.harness import close
from znoded.client import ApiError, Held, LockLost, Standing, Unavailable
from znoded.client.keep_alives import BATCH_THRESHOLD
from znoded.jute.ops import Op, Perm
from znoded.jute.records import Acl, SetAclRequest
from znoded.library_core.lock_rules import ANSWER_S, TRY_S
from znoded.tree.memory import NO_LIMIT

SAFE, JEOPARDY, LOST = Standing
ELECTION = "/election"
#: The lock-delay of each lock.
DELAYS_S = {"/apps/billing/plain": 0, "/delayed": 3, ELECTION: 0}
FAULTS_S, MAX_FAULT_S, RECOVERY_S = 25, 10, 120
#: The server's clock counts whole milliseconds.
RESOLUTION_S = 0.002
REFUSALS = (refusal("not_leader"), refusal("busy", 429), refusal("disk_full", 507), (502, b"<html>"))
EXPECTED_ERRORS = {"lock_timeout", "session_expired", "outcome_unknown", "disk_full"}
EXPECTED_ERRORS |= {"no_auth", "quota_exceeded"}
CLEANUPS = {"lock/release", "session/close"}
REPEATABLE = {"lock/acquire", "session/keepalive", "session/keepalives", *CLEANUPS}
#: A process has a dozen tasks or more, and the backoff allows each six connections and requests in its first second.
MAX_REQUESTS, MAX_REPEATS = 200, 15
#: A keep-alive shortens its pauses to fit the session's remaining time: it makes up to ten attempts for each member.
MAX_KEEP_ALIVES = 40
#: The fields that tell one operation from another.
SUBJECTS = ("session", "sessions", "contender", "token", "key")
#: The operator's address, which no ACL denies.
OPERATOR = "192.0.2.9"
#: What a broken proxy answers to each request for a route: a stream that ends at once, or a displaced acquire.
STUCK_ANSWERS = {
    "election/observe": (200, json.dumps({"type": "progress", "revision": 0}).encode() + b"\n"),
    "lock/acquire": refusal("superseded", 409),
}


class Violation(AssertionError):
    """A promise of the client is broken."""


@dataclass(eq=False)
class Holder:
    """A lock from when the application gets it until the application leaves it."""

    held: Held
    is_shared: bool
    application: Application
    since_s: float
    reported: Standing = SAFE
    #: Since when its standing differs from `reported`.
    unreported_s: float = math.inf

    def excludes(self, other):
        return self.held.lock == other.held.lock and not (self.is_shared and other.is_shared)

    def is_certain(self):
        """Whether it is safe, or `check` says that nobody else can have the lock."""
        with suppress(LockLost):
            self.held.check()
            return True
        return self.held.standing is SAFE

    def __str__(self):
        return f"{self.application.name} ({self.held.lock}, token {self.held.token})"


class Application:
    """A process whose workers share a client and a session, and take one lock after another."""

    #: How many of its lock waits may last for ever. Without multiplexing, each needs a connection of its own.
    standbys = 0

    def __init__(self, world, number):
        self.world, self.rng = world, world.rng
        loop = self.rng.choices(LOOPS, (3, 3, 1))[0]
        self.name, self.process = f"{loop}-{number}", Process(world, loop)
        world.processes.append(self.process)
        world.owners[self.process] = self
        options = {"patience_s": self.rng.choice((1, 30)), "max_plain_waits": self.rng.choice((1, 180))}
        options["max_plain_waits"] += self.standbys
        self.client = world.new_client(self.rng.sample("abc", self.rng.randint(1, 3)), self.process, **options)
        self.io = self.client.io
        self.session, self.turns, self.leader = None, {}, None
        self.workers = [self.spawn(self.work(worker)) for worker in range(2)]
        self.observer = self.spawn(self.observe())
        if self.rng.random() < 0.1:
            for _ in range(BATCH_THRESHOLD):  # so that keep-alives are batched
                Task(self.process, self.client.session(40_000))

    def spawn(self, work, ended=lambda: None):
        """Start a task in which only the documented errors are allowed."""

        async def checked():
            try:
                return await work
            except (Unavailable, *CANCELLED) as error:
                self.world.note(type(error).__name__, self.name)
            except Exception as error:
                if isinstance(error, ApiError) and error.code in EXPECTED_ERRORS:
                    self.world.note(error.code, self.name)
                else:
                    self.world.errors.append(error)
            finally:
                ended()

        return Task(self.process, checked())

    async def work(self, worker):
        """Take turns until one succeeds that began after the faults."""
        while True:
            is_last, ended = not self.world.has_faults, self.process.signal()
            turn = self.turns[worker] = self.spawn(self.take_turn(), ended.set)
            await ended.wait()
            await self.io.sleep(self.rng.uniform(0.1, 2))
            if is_last and turn.outcome:
                return

    async def take_turn(self):
        rng, world = self.rng, self.world
        if self.session is None or self.session.is_lost:
            options = {"survive_outage": rng.random() < 0.5, "grace_s": rng.choice((None, None, 1, 7))}
            self.session = await self.client.session(rng.choice((4000, 6000, 30_000)), **options)
        lock = rng.choice(world.locks)
        is_shared = lock != ELECTION and rng.random() < 0.35
        timeout_s = rng.choice((0, 2, 20)) if world.has_faults else 30
        ends_s = world.now_s + max(timeout_s + ANSWER_S, TRY_S)
        try:
            held = await (self.client.campaign if lock == ELECTION else self.client.lock)(
                self.session,
                lock,
                timeout_s=timeout_s,
                value=self.name.encode(),
                shared=is_shared,
                on_standing=lambda _held, standing: world.reported(holder, standing),
            )
        finally:
            ends_s = max(ends_s, self.process.paused_until_s) + RESOLUTION_S
            world.require(world.now_s <= ends_s, f"{self.name} waits beyond its timeout of {timeout_s} s")
        holder = Holder(held, is_shared, self, world.now_s)
        try:
            world.granted(holder)
            await self.use(holder)
        finally:
            world.holders.remove(holder)
            world.note("released", holder)
            await held.release()
        if rng.random() < 0.2:
            world.require(not await self.write(holder), f"a guarded write of {holder} succeeded after its release")
        return True

    async def use(self, holder):
        """Work for a while, whatever happens to the lock, and then write."""
        await self.io.sleep(self.rng.choice((0, 0.3, 1, 3, 14)) if self.world.has_faults else 0.1)
        if holder.held.standing is not SAFE and DELAYS_S[holder.held.lock]:
            await self.io.sleep(self.rng.choice((3, 14)))  # the work that a lock-delay is for
        if self.rng.random() < 0.5:
            is_safe = await holder.held.wait_until_safe()
            self.world.require(holder.held.standing is (SAFE if is_safe else LOST), f"{holder} waited in vain")
            if not is_safe and self.rng.random() < 0.5:
                await self.close(holder.held.session)
        if not holder.is_shared:
            await self.write(holder)

    async def write(self, holder):
        held = holder.held
        return (await held.guard(self.client.txn().put(f"/data{held.lock}", b"%d" % held.token)).commit()).succeeded

    async def close(self, session):
        if session:
            self.world.closed.add(session)
            await session.close()

    async def exit(self):
        self.observer.cancel()
        await self.client.__aexit__()
        self.exited_s = self.world.now_s

    async def observe(self):
        newest = 0
        while True:
            try:
                async with aclosing(self.client.observe(ELECTION)) as leaders:
                    async for self.leader in leaders:
                        if epoch := self.leader.epoch:
                            self.world.require(epoch >= newest, f"{self.name} observes epoch {epoch} after {newest}")
                            self.world.leads(epoch, self.leader.value.decode())
                            newest = epoch
            except Unavailable:
                pass
            except ApiError as error:
                self.world.require(error.code == "no_auth", f"{self.name} cannot observe: {error}")
                await self.io.sleep(1)


class LockSimulation(ApiTestbed):
    """One run. `trace` is what happened in it."""

    command, application_class = "tests.client.lock_simulation", Application
    max_requests = MAX_REQUESTS

    def __init__(self, seed, show=False):
        super().__init__()
        random.seed(seed)  # for the client's jitter
        self.rng, self.show = random.Random(seed), show
        self.has_faults, self.fault_rate = True, self.rng.choice((0.03, 0.08, 0.15))
        self.locks = self.rng.sample(list(DELAYS_S), self.rng.randint(1, 3))
        #: The locks whose contenders are deleted, and the keys that an ACL closes.
        self.targets, self.closable = [*self.locks], [*self.locks]
        #: The application of each process, and the lock-delay of each lock.
        self.owners, self.delays_s = {}, {}
        self.trace, self.holders, self.grants, self.leaders = [], [], [], {}
        #: When an operator deleted a key; and the sessions that their application closed.
        self.deleted_s, self.closed = {}, set()
        #: The contenders that had left when an acquire for them arrived that no client waited for; and all of them.
        self.stale_contenders, self.seen_contenders = set(), set()
        #: When a member last got a request in a session, by its secret.
        self.heard_s = {}
        self.outage_until_s, self.cut_off_until_s = 0.0, {}
        self.stuck_until_s = {}
        #: The times of each process's latest requests since it last got a lock, by their kind.
        self.sent_s = defaultdict(lambda: defaultdict(deque))
        for lock, delay_s in DELAYS_S.items():
            self.server.put(f"/data{lock}", b"0")
            self.set_delay(lock, delay_s)
        self.writes = self.server.dial()
        self.writes.send("watch?prefix=/data&with_text=true")
        self.answer("*", self.meddle)
        self.answer("multiplex", refusal("no_such_page", 404), self.rng.choice(("", "", "a", "abc")))

    def set_delay(self, lock, delay_s):
        self.delays_s[lock] = delay_s
        if delay_s:
            self.server.put(f"/zookeeper/lock_delay{lock}", b"%d" % (1000 * delay_s))

    def simulate(self):
        self.exits.enter_context(patch("secrets.token_hex", lambda size: self.rng.randbytes(size).hex()))
        own_sessions = set(self.tree.sessions)
        self.applications = [self.application_class(self, number) for number in range(3)]
        faults = self.larger_faults()
        faults = self.rng.sample(faults, self.rng.randint(2, len(faults)))
        refusals = (self.delete_parents, self.deny, self.fill_quota, self.read_only, self.stick)
        refusal_rate = self.rng.choice((0, 0.2, 0.5))
        while self.now_s < FAULTS_S:
            self.run(self.rng.uniform(0.1, 4))
            self.inject(self.rng.choice(faults))
            if self.rng.random() < refusal_rate:
                self.inject(self.rng.choice(refusals))
        self.has_faults = False
        self.check_recovery()
        self.check_writes()
        for application in self.applications:
            application.spawn(application.exit())
        self.expect_none("tasks", lambda: [task for process in self.processes for task in process.tasks])
        for application in self.applications:
            later = [each for each in self.log if each.at_s > application.exited_s and each.path in CLEANUPS]
            if any(request.wire.process is application.process for request in later):
                self.note("cleanup after the exit", application.name)
                application.client.close()
        self.expect_none("sessions", lambda: set(self.tree.sessions) - own_sessions)
        self.expect_none("connections", lambda: self.wires)

    def inject(self, fault):
        application, time_s = self.rng.choice(self.applications), self.rng.uniform(0.5, MAX_FAULT_S)
        self.note(fault.__name__, application.name, f"{time_s:.3f}")
        fault(application, time_s)

    def note(self, event, *details):
        self.trace.append((self.now_s, event, *map(str, details)))
        if self.show:
            print(f"{self.now_s:8.3f}", event, *details)

    # ---- faults of single messages

    def latency_s(self):
        return self.rng.choice((LATENCY_S, LATENCY_S, 0.02)) if self.has_faults else LATENCY_S

    def pieces(self, data):
        if not self.has_faults or self.rng.random() > self.fault_rate:
            return [data]
        if data.startswith(b"\0") and int.from_bytes(data[8:10]) >= 200:  # the last frame of a call
            self.note("repeated reply")
            return [data, data]
        cut = self.rng.randint(0, len(data))
        return [data[:cut], data[cut:]]

    def meddle(self, request):
        """Decide what happens to a request that reaches a member, and to its connection."""
        rng, wire = self.rng, request.wire
        if self.show:
            print(f"{self.now_s:8.3f}    {wire.member.name} gets {request.path} {request.fields}")
        self.count(wire.process, self.max_requests)
        if request.path != "session/create":
            limit = MAX_KEEP_ALIVES if "keepalive" in request.path else MAX_REPEATS
            self.count(wire.process, limit, request.path, str([request.fields.get(each) for each in SUBJECTS]))
        if self.now_s < self.outage_until_s:
            return refusal("not_leader")
        if self.now_s < self.stuck_until_s.get(request.path, 0):
            return STUCK_ANSWERS[request.path]
        for secret in request.fields.get("sessions") or [request.fields.get("session")]:
            self.heard_s[secret] = self.now_s
        self.note_if_stale(request, is_awaited=not wire.is_closed())
        if not self.has_faults or rng.random() > self.fault_rate * (3 if request.path.startswith("lock/") else 1):
            return None
        time_s = rng.uniform(0, rng.choice((0.05, 3, MAX_FAULT_S)))
        faults = {
            "late reply": partial(wire.down.delay, time_s),
            "late request": partial(wire.up.delay, time_s),
            "lost reply": wire.down.delay,
            "lost request": wire.down.delay,
            "repeated request": partial(self.after, time_s, partial(self.repeat, request)),
            "reset": lambda: (wire.up.delay(time_s), wire.end(ConnectionResetError)),
            "slow commit": partial(self.commits.delay, time_s / 4),
            "cancel in flight": partial(self.cancel, self.owners[wire.process]),
            "refusal": lambda: None,
        }
        fault = rng.choice(list(faults))
        self.note(fault, request.path, f"{time_s:.3f}")
        faults[fault]()
        if fault == "refusal":
            return rng.choice(REFUSALS[:2] if request.path in ("get", "election/observe") else REFUSALS)
        return SILENCE if fault == "lost request" else None

    def repeat(self, request):
        """Send a copy on another connection, as an HTTP proxy does that retries."""
        if request.path in REPEATABLE:
            self.note_if_stale(request, is_awaited=False)
            connection = self.server.dial()
            connection.send(request.path, request.fields)
            self.after(self.rng.choice((0, 0.01, 2)), connection.drop)

    def note_if_stale(self, request, is_awaited):
        """Call this for each request that the server gets."""
        if contender := request.fields.get("contender"):
            is_queued = any(contender in key for key in self.queue(request.fields["lock"]))
            if request.path == "lock/acquire" and contender in self.seen_contenders and not (is_awaited or is_queued):
                self.stale_contenders.add(contender)
            self.seen_contenders.add(contender)

    # ---- larger faults

    def larger_faults(self):
        return [self.pause, self.cancel, self.close, self.partition, self.outage, self.crash, self.delete_contender]

    def pause(self, application, time_s):
        application.process.pause(time_s)

    def cancel(self, application, _time_s=None):
        application.process.callLater(0, self.rng.choice(list(application.turns.values())).cancel)

    def close(self, application, _time_s):
        application.process.callLater(0, lambda: application.spawn(application.close(application.session)))

    def partition(self, application, time_s):
        """Hold back all that a process sends, or all that it is sent, and let it make no connection."""
        direction = self.rng.choice(("up", "down"))
        self.cut_off_until_s[application.process] = self.now_s + time_s
        for wire in self.wires:
            if wire.process is application.process:
                getattr(wire, direction).delay(time_s)

    async def connect(self, process, host, port, tls):
        self.count(process, self.max_requests)
        await process.io.sleep(max(self.cut_off_until_s.get(process, 0) - self.now_s, 0))
        return await super().connect(process, host, port, tls)

    def outage(self, _application, time_s):
        """Without a quorum nothing commits, so no session expires."""
        self.commits.delay(time_s)
        self.outage_until_s = self.now_s + time_s

    def crash(self, _application, time_s):
        member = self.members[self.rng.choice("abc")]
        member.refuses_connections = True
        self.after(time_s, partial(setattr, member, "refuses_connections", False))
        for wire in self.wires:
            if wire.member is member:
                wire.close_at_server()

    def delete_contender(self, _application, _time_s):
        self.server.settle()
        if queue := [key for key in self.queue(self.rng.choice(self.targets)) if "/kept-" not in key]:
            key = self.rng.choice(queue[:2])
            self.deleted_s[key] = self.now_s
            self.delete(key)

    def delete(self, *keys):
        """Delete keys as the operator, whom neither an ACL nor a read-only server stops."""
        with patch.object(self.server.replica, "writable", True):
            connection = self.server.dial(OPERATOR)
            connection.send("txn", {"then": [{"op": "delete", "key": key} for key in keys]})
            self.server.settle()
        self.require(connection.answer()[0] == 200, f"{keys} cannot be deleted")

    def delete_parents(self, _application, time_s):
        """Delete a lock with its contenders and its parents, again and again. A lock-delay is left to pass."""
        lock, every_s = self.rng.choice(self.targets), self.rng.choice((0.02, 0.5))

        def delete():
            self.server.settle()
            keys = self.subtree_of(lock)
            if lock.encode() in self.tree.nodes and not any("/kept-" in key for key in keys):
                self.deleted_s |= dict.fromkeys(keys, self.now_s)
                self.delete(*keys)

        for number in range(int(time_s / every_s)):
            self.after(number * every_s, delete)

    def subtree_of(self, lock):
        """Return the keys that are deleted with a lock, children first."""
        return [*self.queue(lock), *(lock.rsplit("/", levels)[0] for levels in range(lock.count("/")))]

    def deny(self, _application, time_s):
        """Take the right to create contenders, to delete them or to see them, or several of those."""
        lock = self.rng.choice(self.closable)
        self.set_acl(lock, self.rng.choice((Perm.READ | Perm.CREATE, Perm.READ | Perm.DELETE, Perm.READ, 0)))
        self.after(time_s, partial(self.set_acl, lock, Perm.ALL))

    def set_acl(self, lock, perms):
        acl = Acl(perms | Perm.ADMIN, b"world", b"anyone"), Acl(Perm.ALL, b"ip", OPERATOR.encode())
        with patch.object(self.server.replica, "writable", True):
            self.server.settle()
            client = self.server.client()
            client.send(factory.request(1, Op.SET_ACL, SetAclRequest(lock.encode(), acl, -1).encode()), close(2))
            self.server.settle()

    def fill_quota(self, _application, time_s):
        self.tree.keyspace_limit_bytes = 1
        self.after(time_s, partial(setattr, self.tree, "keyspace_limit_bytes", NO_LIMIT))

    def read_only(self, _application, time_s):
        """The server refuses all writes, as with a full disk."""
        self.server.replica.writable = False
        self.after(time_s, partial(setattr, self.server.replica, "writable", True))

    def stick(self, _application, time_s):
        self.stuck_until_s[self.rng.choice(list(STUCK_ANSWERS))] = self.now_s + time_s
        self.break_connections()

    # ---- checks

    def require(self, condition, problem):
        """Fail the run at its next step. An exception raised here could be caught by the client."""
        if not condition:
            self.errors.append(Violation(f"at {self.now_s:.3f} s: {problem}"))

    def count(self, process, limit, *kind):
        times_s = self.sent_s[process][kind]
        times_s.append(self.now_s)
        while times_s[0] <= self.now_s - 1:
            times_s.popleft()
        self.require(len(times_s) <= limit, f"{len(times_s)} requests in a second without progress: {kind}")

    def granted(self, holder):
        held = holder.held
        self.note("shared" if holder.is_shared else "exclusive", holder, held.key)
        self.holders.append(holder)
        self.sent_s[holder.application.process].clear()
        self.require(held.standing is SAFE, f"{holder} is not safe when it gets the lock")
        if held.lock == ELECTION:
            self.leads(held.token, holder.application.name)
        if held.key in self.deleted_s:
            return
        for earlier in filter(holder.excludes, self.grants):
            self.require(earlier.held.token < held.token, f"the token falls from {earlier} to {holder}")
            session = earlier.held.session
            if earlier in self.holders and earlier.held.key not in self.deleted_s and session not in self.closed:
                self.note("taken from a holder at work", earlier)
                free_s = session.lost_at_s - UPTIME_S + self.delays_s[held.lock] - RESOLUTION_S
                self.require(self.now_s >= free_s, f"{holder} follows {earlier} before the timeout and the lock-delay")
        self.grants.append(holder)

    def reported(self, holder, standing):
        self.note(standing.value, holder)
        self.require(holder.reported not in (standing, LOST), f"{holder} is told {standing} after {holder.reported}")
        holder.reported = standing

    def leads(self, epoch, name):
        self.require(self.leaders.setdefault(epoch, name) == name, f"epoch {epoch} has two leaders")

    def check(self):
        certain = [holder for holder in self.holders if holder.is_certain() and not self.may_be_unaware(holder)]
        for one, other in combinations(certain, 2):
            if one.excludes(other):
                self.require(False, f"two holders are safe: {one} and {other}")
        for holder in certain:
            if holder.held.key.encode() not in self.tree.nodes:
                self.require(False, f"{holder} is safe without its key")
            session = holder.held.session
            if session.lost_at_s - UPTIME_S > self.heard_s[session.secret] + session.timeout_ms / 1000:
                self.require(False, f"{holder} counts on more time than the server has promised")
        for holder in self.holders:
            if holder.reported is holder.held.standing or holder.application.process.paused_until_s > self.now_s:
                holder.unreported_s = math.inf
            else:
                holder.unreported_s = min(holder.unreported_s, self.now_s)
                is_late = self.now_s > holder.unreported_s + RESOLUTION_S
                self.require(not is_late, f"{holder} is not told of {holder.held.standing}")
        super().check()

    def may_be_unaware(self, holder):
        """Whether an operator has deleted its key, and its last confirmation may be older than that."""
        if holder.held.key not in self.deleted_s:
            return False
        return (
            self.now_s <= max(self.deleted_s[holder.held.key], holder.since_s) + holder.held.session.timeout_ms / 1000
        )

    def check_recovery(self):
        """The sessions stay open, since their end would hide a contender that was left behind."""
        self.run(MAX_FAULT_S)
        self.delete_stale_contenders()
        applications = self.applications
        self.expect_none("waiters", lambda: [a.name for a in applications for each in a.workers if not each.is_done])
        self.expect_none("contenders", self.contenders)
        self.expect_none("observed leaders", lambda: [a.name for a in applications if not a.leader or a.leader.epoch])

    def delete_stale_contenders(self):
        for key in self.contenders():
            if any(contender in key for contender in self.stale_contenders):
                self.note("stale acquire", key)
                self.deleted_s[key] = self.now_s
                self.server.ask("txn", {"then": [{"op": "delete", "key": key}]})
        self.after(1, self.delete_stale_contenders)

    def check_writes(self):
        events = [event for line in self.writes.lines() for event in line.get("events", ())]
        for lock in self.locks:
            tokens = [int(event["text"]) for event in events if event["key"] == f"/data{lock}"]
            self.require(tokens == sorted(tokens), f"the guarded writes of {lock} have the tokens {tokens}")
            self.trace += [(self.now_s, "guarded write", token) for token in tokens]

    def contenders(self):
        return [key for lock in self.targets for key in self.queue(lock)]

    def expect_none(self, what, find, within_s=RECOVERY_S):
        if not self.run(within_s, lambda: not find()):
            raise Violation(f"{what} are left after the faults: {find()}; the queues have {self.contenders()}")


def run(seed, show=False, kind=LockSimulation):
    """The trace of one run. Any exception names the seed."""
    try:
        with kind(seed, show) as simulation:
            simulation.simulate()
            return list(simulation.trace)
    except Exception as error:
        error.add_note(f"to see it: python -m {kind.command} {seed}")
        raise


def run_seeds(first, how_many, kind=LockSimulation):
    """How often each event happened in these runs."""
    return Counter(event for seed in range(first, first + how_many) for _, event, *_ in run(seed, kind=kind))


def main(kind):
    logging.getLogger("znoded.client").setLevel(logging.ERROR)
    if len(sys.argv) > 2:
        print(f"{sys.argv[2]} seeds from {sys.argv[1]}: {dict(run_seeds(int(sys.argv[1]), int(sys.argv[2]), kind))}")
    else:
        run(int(sys.argv[1]), show=True, kind=kind)


if __name__ == "__main__":
    main(LockSimulation)
