"""Tests backpressure from the tree's change history: writes slow down while too much of it awaits a checkpoint.

None of that history may be lost. The tests produce it by deleting large znodes, which takes only small log entries.
"""

from dataclasses import replace

import pytest

from tests.methods.simulation import calls, scenarios
from tests.methods.simulation.backpressure import Backpressure
from tests.methods.simulation.connected import IdleHolder
from tests.methods.simulation.scenarios import Script, run_scenario
from znoded.zab_raft.replica.loop import throttle

pytestmark = pytest.mark.tier("scenarios")


#: As in a server, a quarter of the limit is more than the newest changes, which count only once they are packed.
LIMIT_BYTES, VALUE_BYTES = 1_500_000, 125_000


@pytest.fixture(params=[0, 3], ids=["standalone", "cluster"])
def play(request, monkeypatch):
    monkeypatch.setattr(Backpressure, "scaled", lambda _, options: replace(options, unstored_limit_bytes=LIMIT_BYTES))
    monkeypatch.setattr(throttle, "WINDOW_COST_BYTES", LIMIT_BYTES // 16)

    def play(steps):
        def script(run):
            run.elect(1)
            run.is_quiet = True
            for machine in run._running():
                machine.member.tree.history.log._limit_bytes = 1 << 30
                machine.member.tree.history.log._retention_ms = 1 << 30
            steps(run, run.leader())
            run._await("full speed", lambda: not any(each.replica.has_backpressure for each in run._running()))

        monkeypatch.setitem(scenarios.SCRIPTS, "history", Script(script, voters=request.param))
        run_scenario("history", 0)

    return play


def owner_of_large_znodes(run, number, count):
    client = IdleHolder(run, number)
    client.start()
    run._await("session", lambda: client.is_connected and client.is_idle)
    paths = [b"/large-%d-%d" % (number, each) for each in range(count)]
    for path in paths:
        client._ask(calls.create(path, path.ljust(VALUE_BYTES), 1))
        run._await("create", lambda: client.is_idle)
    run._await("checkpoint", lambda: not any(each.replica.unstored_bytes for each in run._running()))
    return client, paths


def test_history_that_is_packed_after_the_last_checkpoint_is_stored_without_a_further_write(play):
    def steps(run, leader):
        owner_of_large_znodes(run, 7, 1)
        checkpointer, replica = leader.replica._running.checkpointer, leader.replica
        run._await("checkpoint", lambda: checkpointer.store.index == replica.applied_index and checkpointer.idle.called)
        leader.member.tree.history.log.pack_ahead()
        assert replica.unstored_bytes
        assert checkpointer.has_work(replica.applied_index)
        run._await("empty backlog", lambda: not replica.unstored_bytes)

    play(steps)


@pytest.mark.tier("test", only=["standalone"])
def test_small_deletes_of_large_values_wait_for_the_checkpoint_and_keep_their_history(play):
    def steps(run, leader):
        (client, paths), tree = owner_of_large_znodes(run, 7, 40), leader.member.tree
        before = tree.zxid
        for machine in run._running():
            run.features.catch_up.fail(machine)

        def delete_the_rest():
            """Its pings wait behind its writes, so it may have reconnected."""
            if client.is_connected and client.is_idle:
                for path in filter(tree.nodes.__contains__, paths):
                    client._ask(calls.delete(path))

        run._await("idle client", lambda: client.is_idle)
        delete_the_rest()
        for _ in range(15):
            run.let_pass(0.1)
            assert leader.replica.unstored_bytes < 1.5 * LIMIT_BYTES
        assert leader.replica.has_backpressure
        assert paths[-1] in tree.nodes
        run.features.catch_up.mend()
        run.repeat("deletes", delete_the_rest, lambda: not tree.nodes.keys() & paths)
        assert all(tree.history.node_at(path, before) for path in paths)

    play(steps)


def test_a_second_large_command_waits_until_the_checkpoint_of_the_first_is_stored(play):
    def steps(run, leader):
        (first, gone), (second, held) = (owner_of_large_znodes(run, number, 20) for number in (7, 8))
        nodes = leader.member.tree.nodes
        run._await("idle checkpointer", lambda: leader.replica._running.checkpointer.steps is None)
        leader.replica._running.checkpointer._pool._busy_until_s = run.world.now_s + 0.8
        first._ask(calls.close_session())
        run._await("first close", lambda: gone[0] not in nodes)
        second._ask(calls.create(b"/small", b"", 1))
        run._await("small write", lambda: b"/small" in nodes)
        second._ask(calls.close_session())
        run.let_pass(0.2)
        assert held[0] in nodes
        assert leader.replica.applied_index < leader.replica.last_index
        run._await("second close", lambda: held[0] not in nodes)

    play(steps)


def test_small_writes_go_on_while_a_large_deletion_waits_behind_a_slow_checkpoint(play):
    def steps(run, leader):
        (owner, paths), (other, _) = owner_of_large_znodes(run, 7, 20), owner_of_large_znodes(run, 8, 0)
        checkpointer, nodes = leader.replica._running.checkpointer, leader.member.tree.nodes
        checkpointer._pool._busy_until_s = run.world.now_s + 1.5
        other._ask(calls.create(b"/before", b"", 1))
        run._await("write", lambda: b"/before" in nodes)
        leader.run(checkpointer.begin)
        owner._ask(calls.close_session())
        run._await("backpressure", lambda: paths[0] not in nodes and leader.replica.has_backpressure)
        other._ask(calls.create(b"/after", b"", 1))
        run._await("write", lambda: b"/after" in nodes)
        assert leader.member.tree.unstored_bytes > LIMIT_BYTES

    play(steps)
