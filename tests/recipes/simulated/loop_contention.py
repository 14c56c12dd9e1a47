"""The run of contention.py, in which the programs also have leader loops and shard workers, and some are killed.

Workers join and leave, and their tasks raise and are slow to stop. All faults meet their znodes too. Each of their
locks has a `Witness`, which also notices a release before the task has ended. The other checks are in
tests/fencing/crew.py.

To see one run:   python -m tests.recipes.simulated.loop_contention SEED
To try many:      python -m tests.recipes.simulated.loop_contention SEED COUNT
"""

from functools import partial

from kazoo.exceptions import KazooException

from tests.fencing.crew import LEADER, LOOK_S, SHARD_COUNT, Crew, Phase, is_provoked
from tests.fencing.resources import Violation
from tests.methods.simulation.world import Process
from tests.recipes.simulated.contention import CHROOTS, Contention, Worker, main
from tests.recipes.simulated.threads import Thread
from tests.recipes.simulated.witness import Hold, Witness
from znoded.recipes import FencedLeader, Shards

#: Every program can reach it.
ROOT = CHROOTS[-1]
#: For a shard to be served: sessions expire, lock-delays end, tasks stop, and a follower verifies its list.
RECOVERY_S = 120
#: Added to the pace's limit, which is for two contenders. The loops of a program have up to five, and two followers.
MAX_LOOP_REQUESTS = 150


class LoopContention(Contention):
    command = "tests.recipes.simulated.loop_contention"

    def __init__(self, testbed):
        super().__init__(testbed)
        tree = testbed.server.tree
        self.crew = crew = Crew(ROOT, tree, self.chance, lambda: testbed.now_s, self._require, self._note)
        self.witnesses = {shard: self._witness_of(lock) for shard, lock in crew.locks.items()}
        self.obstacles.paths += [*crew.locks.values(), crew.set.workers_path]
        self._seats = []
        for program, (client, hosts) in list(self.clients.items())[1:]:
            self._add_seats(program, client, hosts)
        #: It has no other workers, so that it can be killed.
        self._mortal = None
        self._add_mortal()

    def _witness_of(self, lock):
        witness = Witness(self.testbed, self.set_delay(lock), self.obstacles)
        witness.deleted_s = self.witness.deleted_s
        return witness

    def _require(self, holds, problem):
        """Fail the run at its next step. An exception raised in a task would be caught by its loop."""
        if not holds:
            self.world.fault = self.world.fault or problem

    def _note(self, event):
        self.world.note(event)
        self.counts[event] += 1

    def _add_seats(self, program, client, hosts):
        self.paces[program].limit += MAX_LOOP_REQUESTS
        for leads in (True, False):
            seat = Seat(self, program, client, hosts)
            self._seats.append(Thread(self.testbed.scheduler, program, partial(seat.fill, leads), program.fail))

    def _add_mortal(self):
        self._mortal = program = self.add_program(f"mortal {self.counts['killed']}")
        client, hosts = self.new_client(program)
        client.start_async()
        self._add_seats(program, client, hosts)

    # ---- faults

    def _inject_fault(self):
        super()._inject_fault()
        if self.world.odds(0.1):
            self._kill()
        if self.world.odds(0.3):
            self._delete(self.chance.choice(self.obstacles.paths[1:]))
        if self.world.odds(0.05):
            self._delete_at_once(self.crew.znodes(self.chance.choice((self.crew.leader_path, self.crew.set.path))))

    def _kill(self):
        """End a program without a word, with its host or alone, and start another."""
        program, for_ever = self._mortal, Process(self.world, "dead", 1.0, 0.0, lambda: None)
        self._note("killed")
        program.is_alive, for_ever.is_paused = False, True
        for thread in program.threads:
            thread.gate = for_ever
        if self.world.odds(0.5):
            program.cut()
        self._programs.remove(program)
        self._seats = [each for each in self._seats if each.process is not program]
        self.crew.forget(program)
        self._add_mortal()

    def _delete_at_once(self, paths):
        if ROOT in paths:
            paths = [*self.crew.znodes(self.crew.leader_path), *self.crew.znodes(self.crew.set.path), *paths]
        super()._delete_at_once(paths)

    # ---- checks

    def _committed(self):
        super()._committed()
        self.crew.on_commit()
        for witness in self.witnesses.values():
            witness.check_sessions()

    def _end_faults(self):
        super()._end_faults()
        self.crew.has_faults = False

    def _check_end(self):
        crew = self.crew
        self._await_none("imbalances", crew.imbalances)
        crew.rotate()
        self.testbed.sleep(3)
        self._await_none("imbalances", crew.imbalances)
        crew.is_dismissed = True
        self._await_none("workers", lambda: [each.process.name for each in self._seats if not each.is_done])
        self._await_none("tasks and znodes", crew.leftovers)
        super()._check_end()
        self.testbed.records[:] = [each for each in self.testbed.records if not is_provoked(each)]

    def _await_none(self, what, find):
        ends_s = self.testbed.now_s + RECOVERY_S
        while found := find():
            if self.testbed.now_s >= ends_s:
                raise Violation(f"{what} are left after the faults: {found}; there are {self.crew.leftovers()}")
            self.testbed.sleep(0.5)


class Seat(Worker):
    """A thread of an application, which has one leader loop after another, or one shard worker after another."""

    def fill(self, leads):
        crew = self._contention.crew
        while not crew.is_dismissed:
            began_s = self._world.now_s
            try:
                self._serve(crew.new_worker(self.program, leads))
            except KazooException as error:
                self._check_refusal(error, began_s)
            self._pace.note_progress()
            self._sleep(self._chance.uniform(0.1, 2))

    def _serve(self, worker):
        chance, crew, chroot = self._chance, worker.crew, self._client.chroot
        client, survives = self._hosts if self._world.odds(0.2) else self._client, self._world.odds(0.4)
        task = partial(self._task, worker, survives)
        options = {"grace_s": chance.choice((0.3, 6, 45)), "survive_outage": survives}
        options["timeout_s"] = chance.choice((1, 10))
        if worker.leads:
            path = crew.leader_path.removeprefix(chroot)
            worker.recipe = FencedLeader(client, path, partial(task, LEADER), worker.name, **options)
        else:
            path = crew.set.path.removeprefix(chroot)
            worker.recipe = Shards(client, path, SHARD_COUNT, task, worker.name, **options)
        try:
            worker.recipe.start()
            worker.note_started()
            while worker.stays():
                self._sleep(LOOK_S)
        finally:
            worker.phase = Phase.CLOSING
            if worker.has_started:
                worker.recipe.close()

    def _task(self, worker, survives, shard, lease, stop):
        self._pace.note_progress()
        hold, witness = Hold(lease, False, survives, 3, self._client.chroot), self._contention.witnesses[shard]
        call = worker.begin(shard, lease, hold.node)
        witness.add(hold)
        try:
            witness.look(hold)
            while not stop.wait(LOOK_S):
                witness.look(hold)
                if not call.goes_on():
                    return
            call.note_told()
            while call.lingers():
                witness.look(hold)
                self._sleep(LOOK_S)
        except Violation as violation:
            self.program.fail(violation)
        finally:
            hold.is_released = True
            call.end()


if __name__ == "__main__":
    main(LoopContention)
