"""Tests how leadership, clients and proxies move away from sick or distant members and towards preferred ones.

`sick_members.py` defines the sicknesses. The tests are scripted simulator runs, so all of the simulator's invariants
are checked too.
"""

import tempfile
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.methods.simulation.calm import SEED, Calm
from tests.methods.simulation.laws import simulated
from tests.methods.simulation.machine import quick_directory
from tests.methods.simulation.proxies import FIRST_PROXY, WHOLE_BACKLOG_BYTES
from tests.methods.simulation.proxy_host import ProxyHost
from tests.methods.simulation.sick_members import SETTLE_S, SICKNESSES, TimedClient
from znoded.zab_raft.replica.fitness.ranking import FAILING

pytestmark = pytest.mark.tier("scenarios")


@contextmanager
def cluster(places=(), proxy_zone="", has_backpressure=False):
    """Three members and a proxy. `places` has the zone and the priority of members."""
    with tempfile.TemporaryDirectory(dir=quick_directory()) as directory:
        run = Calm(SEED, Path(directory))
        run.sick, run.proxy = run.features.sick, ProxyHost(run.proxies, FIRST_PROXY, [1, 2, 3])
        run.proxy.zone = proxy_zone
        run.proxies.hosts, run.proxies.backlog_bytes = {FIRST_PROXY: run.proxy}, WHOLE_BACKLOG_BYTES
        run.features.settings.places.update(places)
        run.features.memory.is_limited = run.features.memory.has_plenty = True
        run.features.backpressure.is_on = has_backpressure
        with simulated(run):
            run.begin()
            run._await("proxy", lambda: run.proxy.serves)
            run.let_pass(0.5)
            run.is_quiet = True
            yield run
            run._end_trouble()
            run._await("leader", run._has_leader)
            run._await("equal members", run._settles)
            run._check_end()


def followers(run):
    return [each for each in run.machines.values() if each.runs and not each.leads]


def make_leader(run, machine):
    """Move the leadership as an election would, so that it does not count as the operator's choice."""
    leader = run.leader()
    if leader is not machine:
        leader.run(lambda: leader.replica._running.handover._transfer(machine.voter.id))
    run._await("handover", lambda: machine.leads)


def upstream_as(run, role):
    machine = run.machines[run.proxy.pipe.upstream]
    make_leader(run, machine if role == "leader" else run.machines[machine.number % 3 + 1])
    return machine


@contextmanager
def clients_at(run, servers, **options):
    clients = [TimedClient(run, each, **options) for each in servers]
    run._await("clients", lambda: all(each.has_written_and_read for each in clients))
    yield clients
    for each in clients:
        each.close()


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("sickness", SICKNESSES)
def test_clients_do_not_notice_one_sick_member(sickness, role):
    with cluster() as run:
        machine = upstream_as(run, role)
        term = run.leader().replica.term
        clients = run.sick.check(machine, sickness)
        assert run.leader().replica.term == term + (role == "leader")
        assert run.proxy.pipe.upstream != machine.number
        assert not any(each.errors for each in clients.values())
        moved = [number for number, each in clients.items() if each.connections > 1]
        assert moved == [machine.number] * (sickness == "hung disk")


def test_the_clients_of_a_hung_follower_are_moved_before_it_falls_behind():
    with cluster() as run, clients_at(run, followers(run)[:1]) as clients:
        run.sick.sicken(followers(run)[0], "hung disk")
        run._await("verdict", run.sick.named)
        run.let_pass(0.5)
        assert clients[0].connections == 1
        run._await("move", lambda: clients[0].connections == 2)
        assert not followers(run)[0].replica.stall
        assert max(clients[0].took_s["write"]) < 0.05


def test_a_failing_member_moves_a_client_once_in_each_sickness():
    with cluster() as run, clients_at(run, followers(run)[:1], stays=True, timeout_ms=4000) as (client,):
        replica = followers(run)[0].replica
        for connections in (2, 3):
            with patch.object(type(replica), "grade", property(lambda each: FAILING * (each is replica))):
                run.let_pass(SETTLE_S / 2)
                client.took_s.clear()
                run.let_pass(SETTLE_S / 2)
            assert client.has_written_and_read
            assert (client.sessions, client.connections) == (1, connections)
            run.let_pass(0.5)


def ask_once(run):
    with clients_at(run, [run.leader()]):
        pass


@pytest.mark.parametrize(
    ("write_s", "event"), [(1.5, "nothing"), (0.25, "nothing"), (0.25, "it restarts"), (0.25, "the third is down")]
)
def test_a_preferred_member_leads_a_quiet_cluster_again_only_when_its_disk_is_fast(write_s, event):
    with cluster({3: ("", 200), 2: ("", 150)}) as run:
        preferred, second = run.machines[3], run.machines[2]
        run._await("preferred leader", lambda: preferred.leads)
        preferred.disk.write_s = write_s
        ask_once(run)
        run._await("handover", lambda: second.leads)
        term = second.replica.term
        run.let_pass(1.0)
        if event == "it restarts":
            preferred.end()
            preferred.start()
        elif event == "the third is down":
            run.machines[1].end()
        run.let_pass(20.0, until=lambda: not second.leads)
        assert (second.leads, second.replica.term) == (True, term)
        run._end_trouble()
        run._await("return without a client's write", lambda: preferred.leads)


def test_disks_that_fill_up_together_cause_no_election():
    with cluster() as run, clients_at(run, [run.leader()]):
        term = run.leader().replica.term
        for step in range(6):
            for machine in run.machines.values():
                run.disk_faults.fill(machine)
            run.let_pass(1.0 + 0.037 * step)
            run.disk_faults.mend()
            run.let_pass(0.8)
        assert run.leader().replica.term == term


@pytest.mark.parametrize("pauses", [1, 3])
def test_earlier_pauses_do_not_lengthen_a_failed_transfer(pauses):
    with cluster() as run:
        leader = run.leader()
        for _ in range(pauses):
            for machine in run.machines.values():
                run.disk_faults.hang(machine)
            leader.run(partial(leader.replica.propose, [leader.application.leader.probe()]))
            run.let_pass(4.0)
            run.disk_faults.mend()
            run.let_pass(0.5)
        assert leader.replica.disk_slack_ms > 5000
        run.disk_faults.hang(target := followers(run)[0])
        leader.run(partial(leader.replica.transfer_leadership, target.number))
        assert leader.replica._running.handover.is_handing_over
        run.let_pass(1.0)
        assert leader.leads
        assert not leader.replica._running.handover.is_handing_over


@pytest.mark.parametrize(
    ("sickness", "count"), [("slow disk", 3), ("slow disk", 2), ("little CPU", 3), ("far away", 3), ("busy", 1)]
)
def test_nobody_moves_without_a_quorum_that_is_better_off(sickness, count):
    with cluster() as run, clients_at(run, run.servers) as clients:
        leader = run.leader()
        before = leader.replica.term, run.proxy.pipe.upstream
        for machine in [leader, *followers(run)][:count]:
            machine.cpu_share = 1.0 if sickness == "busy" else machine.cpu_share
            run.sick.sicken(machine, "little CPU" if sickness == "busy" else sickness)
        run.let_pass(SETTLE_S, until=run.sick.named)
        assert run.sick.named() == {}
        assert leader.replica.term == before[0]
        assert sickness == "busy" or run.proxy.member.backend.grade == 0
        assert {each.connections for each in clients} == {1}


def test_a_short_sickness_moves_nothing():
    with cluster() as run, clients_at(run, run.servers) as clients:
        leader = run.leader()
        for sickness in ("slow disk", "little CPU", "far away"):
            run.sick.sicken(leader, sickness)
            run.let_pass(2.0)
            run._end_trouble()
            run.let_pass(4.0, until=lambda: not leader.leads)
            assert leader.leads
        assert {each.connections for each in clients} == {1}


@pytest.mark.parametrize("sickness", ["far away", "no checkpoint"])
@pytest.mark.parametrize("ending", ["end", "stop"])
def test_a_distant_or_sick_member_is_not_elected(sickness, ending):
    with cluster() as run:
        make_leader(run, run.machines[2])
        run.sick.sicken(run.machines[1], sickness)
        run.features.catch_up.write(3.0)
        for _ in range(3):
            old = run.leader()
            term = old.replica.term
            getattr(old, ending)()
            run._await("election", lambda old=old: not old.runs and run.leader())
            assert (run.leader().number, run.leader().replica.term) == (5 - old.number, term + 1)
            old.start()
            run.let_pass(1.5)


def test_an_unfit_member_leads_if_nobody_else_can():
    with cluster({1: ("", 0)}) as run, clients_at(run, [run.machines[1]], stays=True) as (client,):
        make_leader(run, run.machines[2])
        run.sick.sicken(run.machines[1], "slow disk")
        run._await("verdict", run.sick.named)
        run.machines[3].end()
        run.let_pass(1.0)
        run.machines[2].end()
        run.machines[3].start()
        run._await("election of the only member with all entries", lambda: run.machines[1].replica.mode == "leader")
        client.took_s.clear()
        run._await("service", lambda: client.has_written_and_read)


def test_a_leader_that_blocks_all_writes_yields_at_once_each_time():
    with cluster(has_backpressure=True) as run:
        sick = followers(run)[0]
        run.sick.sicken(sick, "no checkpoint")
        run.is_quiet = True
        # Just past half of the limit: at the limit it would take no entries, and could not be made the leader.
        while 2 * sick.replica.backlog_bytes < sick.replica.backlog_limit_bytes:
            run.features.backpressure._write(100)
            run.let_pass(0.05)
        for _ in range(3):
            run.let_pass(1.0)
            leader = run.leader()
            term = leader.replica.term
            leader.run(partial(leader.replica.transfer_leadership, sick.number))
            run.let_pass(1.0)
            assert (sick.leads, sick.replica.term) == (False, term + 2)


def test_a_leader_whose_disk_hangs_yields_although_a_follower_is_unfit():
    with cluster() as run, clients_at(run, [run.proxy]):
        leader, (starved, healthy) = run.leader(), followers(run)
        run.sick.sicken(starved, "little CPU")
        run._await("verdict", run.sick.named)
        run.sick.sicken(leader, "hung disk")
        run.let_pass(4.0, until=lambda: healthy.leads)
        assert healthy.leads


@pytest.mark.tier("test")
def test_a_follower_at_its_limit_completes_the_quorum_when_the_leaders_disk_hangs():
    with cluster(has_backpressure=True) as run, clients_at(run, [run.leader()]):
        old, (sick, healthy) = run.leader(), followers(run)
        run.sick.sicken(sick, "no checkpoint")
        while not sick.replica._running.backpressure.refuses_entries:
            run.features.backpressure.flood(0.05)
        run.sick.sicken(old, "hung disk")
        run.let_pass(4.0, until=lambda: healthy.replica._running.node.leading_term)
        run.let_pass(0.2)
        assert healthy.leads
        for _ in range(10):
            assert not sick.replica._running.backpressure.refuses_entries
            run.let_pass(0.1)


def test_the_highest_priority_leads_unless_it_is_unfit_or_the_operator_has_chosen_another():
    with cluster({3: ("", 200), 2: ("", 150)}) as run, clients_at(run, [run.proxy]):
        first, second, last = (run.machines[number] for number in (3, 2, 1))
        run._await("preferred leader", lambda: first.leads)
        run.sick.sicken(first, "slow disk")
        run._await("second choice", lambda: second.leads)
        run._end_trouble()
        run._await("return", lambda: first.leads)
        second.run(lambda: second.replica.transfer_leadership(1))
        run.let_pass(SETTLE_S)
        assert last.leads
        run.sick.sicken(last, "slow disk")
        run._await("end of the operator's choice", lambda: first.leads)


def test_handovers_to_a_preferred_member_that_keeps_crashing_back_off():
    with cluster({3: ("", 200), 2: ("", 150)}) as run:
        preferred, waits_s = run.machines[3], []
        run._await("preferred leader", lambda: preferred.leads)
        for _ in range(4):
            preferred.end()
            began_s = run.world.now_s
            run._await("leader", run.leader)
            preferred.start()
            run.let_pass(60, until=lambda: preferred.leads)
            waits_s.append(run.world.now_s - began_s)
        assert waits_s[0] < 7
        assert 15 < waits_s[-1] < 60


@pytest.mark.parametrize("number", [1, 2])
def test_a_proxy_follows_the_member_of_its_zone_while_that_is_fit(number):
    with cluster({number: ("east", 100)}, proxy_zone="east") as run, clients_at(run, [run.proxy]) as (client,):

        def is_at_home():
            return run.proxy.pipe and run.proxy.pipe.upstream == number

        run._await("own zone", is_at_home)
        run.sick.sicken(run.machines[number], "slow disk")
        run.let_pass(SETTLE_S)
        assert not is_at_home()
        run._end_trouble()
        run._await("return to the own zone", is_at_home)
        assert client.connections == 1


def test_a_voter_that_is_too_small_limits_nothing_when_it_is_switched_off_either():
    with cluster() as run, clients_at(run, [run.leader()]) as (client,):
        small, other = followers(run)
        run.sick.sicken(small, "little memory")
        run.let_pass(1.0)
        small.end()
        run.let_pass(3.0)
        assert not client.errors
        small.start()
        run.sick.sicken(other, "little memory")
        run._await("refusal, since the quorum needs one of them", lambda: client.errors)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_power_cuts_at_a_member_that_is_ahead_of_its_disk_lose_nothing(role):
    with cluster() as run:
        run.is_quiet = False
        machine = run.machines[1]
        for step in range(8):
            make_leader(run, machine if role == "leader" else run.machines[2])
            run.let_pass(0.2)
            run.sick.sicken(machine, "slow disk")
            running = machine.replica._running
            run._await("lead over the disk", lambda node=running.node: node.applied_index > node.durably_applied_index)
            machine.run(running.checkpointer.begin)
            run.let_pass(0.06 * step)
            assert running.checkpointer.store.index <= machine.log_thread.log.durable.log_end.index
            if step % 2:
                run.disk_faults.cut_all_power()
            machine.end(is_heard=False, torn_share=0.5)
            run._end_trouble()
            run.let_pass(1.5)
            run._await("all links", lambda: len(run.network.links()) == 6)
            run._await("catch-up", lambda: machine.serves and machine.tree.zxid == run.reference.last)
            run.let_pass(0.3)
            run._await("leader", run._has_leader)


@pytest.mark.tier("test")
def test_a_voters_memory_outlives_a_failover_and_follows_its_reports():
    with cluster() as run:
        down, memory = run.leader(), run.features.memory
        run._await("memory in the log", memory._is_logged)
        down.end()
        run._await("leader", run.leader)
        memory._capacities[run.leader().number] *= 2
        run._await("more memory in the log", lambda: run.leader().tree.voter_memory == memory._capacities)
        down.start()
