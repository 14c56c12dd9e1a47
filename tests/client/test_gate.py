"""The fair semaphore that limits the calls of a client."""

import random

from tests.client.loops import Task
from tests.client.testbed import worlds
from znoded.client.gate import Gate


@worlds("asyncio", "twisted")
def test_places_go_to_waiters_in_order_and_none_is_lost_by_a_cancel(world):
    rng, gate, tasks = random.Random(1), Gate(world.client.io, 3), []
    for _ in range(80):
        if rng.random() < 0.6 or not tasks:
            tasks.append(world.start(gate.enter()))
        elif rng.random() < 0.3 and tasks[3:]:
            tasks.pop(rng.randrange(3, len(tasks))).cancel()
        else:
            tasks.pop(0)
            gate.leave()
            if rng.random() < 0.5 and tasks[2:] and not tasks[2].is_done:  # it has the place, and has not run yet
                tasks.pop(2).cancel()
        world.run(0.051)
        assert [task for task in tasks if task.is_done] == tasks[:3]
        assert gate.is_full == (len(tasks) >= 3)


@worlds("twisted")
def test_many_waiters_that_leave_at_once_do_not_exhaust_the_stack(world):
    async def pass_through(number):
        for _ in range(2):
            await gate.enter()
            passed.append(number)
            gate.leave()

    gate, passed = Gate(world.client.io, 1), []
    world.result(gate.enter())
    for number in range(300):
        Task(world.process, pass_through(number))
    gate.leave()
    assert passed == list(range(300)) * 2
