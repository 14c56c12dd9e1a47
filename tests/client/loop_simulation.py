"""The lock simulation, in which each process also runs a leader loop and a shard worker, and may be killed.

Workers join and leave, and their tasks raise and are slow to stop. All faults meet their znodes too. Each task is a
holder to the checks of lock_simulation.py, and tests/fencing/crew.py has the others but one: a lock is not released
before its task has ended.

Without multiplexing, a standby leader keeps a connection, so each client may have one more. And a wait whose request
or reply is lost in silence is sent again only after `MAX_PLAIN_WAIT_S`, which the recovery may then take.

To see one run:   python -m tests.client.loop_simulation SEED
To try many:      python -m tests.client.loop_simulation SEED COUNT
"""

from __future__ import annotations

import logging
import math
from functools import partial
from unittest.mock import patch

from tests.client.lock_simulation import (
    MAX_FAULT_S,
    MAX_REQUESTS,
    RECOVERY_S,
    RESOLUTION_S,
    SAFE,
    Application,
    Holder,
    LockSimulation,
    main,
)
from tests.client.loops import CANCELLED, UPTIME_S
from tests.fencing.crew import LEADER, LOOK_S, SHARD_COUNT, Crew, Phase, is_provoked
from znoded.client.client import MAX_PLAIN_WAIT_S

ROOT = "/loops"


class LoopApplication(Application):
    """A process that also has one leader loop after another, and one shard worker after another."""

    standbys = 1

    def __init__(self, world, number):
        super().__init__(world, number)
        self.crew, self.holders = world.crew, {}
        self.seats = [self.spawn(self.fill_seat(leads)) for leads in (True, False)]

    async def fill_seat(self, leads):
        while not self.crew.is_dismissed:
            ended = self.process.signal()
            self.turns[LEADER if leads else "shards"] = self.spawn(self.serve(leads), ended.set)
            await ended.wait()
            await self.io.sleep(self.rng.uniform(0.1, 2))

    async def serve(self, leads):
        rng, crew = self.rng, self.crew
        worker = crew.new_worker(self.process, leads)
        options = {
            "identifier": worker.name,
            "on_standing": lambda held, standing: self.world.reported(self.holder_of(held), standing),
            "timeout_s": rng.choice((1, 10)),
            "session_timeout_ms": rng.choice((4000, 6000, 30_000)),
            "survive_outage": rng.random() < 0.5,
            "grace_s": rng.choice((None, None, 1, 7)),
        }
        if leads:
            worker.recipe = self.client.lead(crew.leader_path, partial(self.task, worker, LEADER), **options)
        else:
            worker.recipe = self.client.shards(crew.set.path, SHARD_COUNT, partial(self.task, worker), **options)
        try:
            await worker.recipe.start()
            worker.note_started()
            while worker.stays():
                await self.io.sleep(LOOK_S)
        finally:
            worker.phase = Phase.CLOSING
            if worker.has_started:
                await worker.recipe.close()

    def holder_of(self, held):
        return self.holders.setdefault(held, Holder(held, False, self, self.world.now_s))

    async def task(self, worker, shard, held):
        world, holder, call = self.world, self.holder_of(held), worker.begin(shard, held, held.key)
        world.granted(holder)
        world.promised_s[holder] = -math.inf
        try:
            while call.goes_on():
                await self.io.sleep(LOOK_S)
        except CANCELLED:
            call.note_told()
            try:
                while call.lingers():
                    await self.io.sleep(LOOK_S)
            except CANCELLED:
                world.require(False, f"{call} is cancelled again while it stops")
            raise
        finally:
            call.end()
            world.holders.remove(holder)
            del world.promised_s[holder]


class LoopSimulation(LockSimulation):
    command, application_class = "tests.client.loop_simulation", LoopApplication
    #: The loops double the tasks of a process.
    max_requests = 2 * MAX_REQUESTS

    def __init__(self, seed, show=False):
        super().__init__(seed, show)
        self.crew = crew = Crew(ROOT, self.tree, self.rng, lambda: self.now_s, self.require, self.note)
        self.targets += crew.locks.values()
        self.closable += [*crew.locks.values(), crew.set.path, crew.set.workers_path]
        for lock in crew.locks.values():
            self.set_delay(lock, self.rng.choice((0, 0, 3)))
        #: For each task's holder, until when its lock was last known to be kept.
        self.promised_s = {}
        self.killed = []

    def __enter__(self):
        super().__enter__()
        self.exits.enter_context(patch("socket.gethostname", lambda: "host"))  # its length would change the run
        logger = logging.getLogger("znoded.client")
        logger.addFilter(is_unprovoked := lambda record: not is_provoked(record))
        self.exits.callback(logger.removeFilter, is_unprovoked)
        return self

    def __exit__(self, *_):
        """Revive the killed processes, so that their tasks are ended too."""
        self.processes += self.killed
        for _, _, timer in [*self._timers]:
            if timer.process in self.killed:
                self.at(self.now_s, timer)
        super().__exit__()

    # ---- faults

    def larger_faults(self):
        return [*super().larger_faults(), self.kill, self.close_under_a_task, self.delete_worker]

    def kill(self, application, _time_s):
        """End a process without a word, with its host or alone, and start another."""
        process, host_survives = application.process, self.rng.random() < 0.5
        process.pause(math.inf)
        self.processes.remove(process)
        self.killed.append(process)
        self.crew.forget(process)
        for wire in [wire for wire in self.wires if wire.process is process]:
            wire.close() if host_survives else self.wires.remove(wire)
        number = len(self.applications) + len(self.killed)
        self.applications[self.applications.index(application)] = LoopApplication(self, number)

    def close_under_a_task(self, _application, _time_s):
        if self.promised_s:
            holder = self.rng.choice(list(self.promised_s))
            application = holder.application
            application.process.callLater(0, lambda: application.spawn(application.close(holder.held.session)))

    def delete_worker(self, _application, _time_s):
        self.server.settle()
        if listed := self.queue(self.crew.set.workers_path):
            self.delete(self.rng.choice(listed))

    def subtree_of(self, lock):
        """For a loop's lock, it is that lock, or all that the loop has. So the set of shards goes too."""
        crew = self.crew
        if lock not in crew.locks.values():
            return super().subtree_of(lock)
        return crew.znodes(lock if lock == crew.leader_path else self.rng.choice((lock, crew.set.path)))

    # ---- checks

    def _commit(self):
        super()._commit()
        self.crew.on_commit()

    def check(self):
        self.crew.on_commit()
        for holder, promised_s in self.promised_s.items():
            held, session = holder.held, holder.held.session
            if held.standing is SAFE:
                self.promised_s[holder] = session.lost_at_s - UPTIME_S
            elif held.key.encode() not in self.tree.nodes and self.now_s < promised_s - RESOLUTION_S:
                is_taken = held.key in self.deleted_s or session in self.closed
                self.require(is_taken, f"the lock of {holder} is released before its task has ended")
        super().check()

    def check_recovery(self):
        crew = self.crew
        crew.has_faults = False
        self.run(MAX_FAULT_S)
        self.delete_stale_contenders()
        self.expect_none("imbalances", crew.imbalances, MAX_PLAIN_WAIT_S + RECOVERY_S)
        crew.rotate()
        self.run(3)
        self.expect_none("imbalances", crew.imbalances, MAX_PLAIN_WAIT_S + RECOVERY_S)
        crew.is_dismissed = True
        self.expect_none("workers", lambda: [a.name for a in self.applications for each in a.seats if not each.is_done])
        self.expect_none("tasks and znodes", crew.leftovers)
        super().check_recovery()


if __name__ == "__main__":
    main(LoopSimulation)
