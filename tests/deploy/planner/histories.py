"""Draws the life of a cluster from a seed: a first roll-out, then episodes that each end with a finished one."""

from __future__ import annotations

from random import Random

from tests.deploy.planner import advice, edits
from tests.deploy.planner.directory import CRASHES, Line, number_of
from tests.deploy.planner.fleet import Fleet, Seat, StepFailed, is_majority
from tests.deploy.planner.invariants import footprint
from tests.deploy.planner.operator import PREPARATIONS, Operator
from tests.deploy.planner.playbook import Flags
from znoded.deploy.installer.facts import LEARNER, Deployment, InstallError, Member
from znoded.deploy.planner.steps import Action

EPISODES = 2


def run_history(seed: int) -> list[str]:
    """Return the refusals that were met. A failure has the seed and all events as a note."""
    fleet, random = Fleet(), Random(seed)
    operator = Operator.init(fleet, random, random.choice([1, 2, 3, 3, 3, 3, 4, 5]), random.choice([0, 0, 1, 2]))
    try:
        for _ in range(random.choice([0, 0, 1, 2])):
            edits.advance_ca(operator)
            operator.committed = operator.directory.copy()
        _happen(operator, [nothing, nothing, kill_run, limit_run, overlap_runs])
        operator.finish()
        _happen(operator, [nothing, nothing, leave_as_last_release])
        for _ in range(EPISODES):
            _happen(operator, [ordinary_change] * 4 + [troubled_change] * 10 + RARE_EPISODES)
            operator.finish()
    except Exception as error:
        error.add_note("\n".join(map(str, [*fleet.log, f"run_history({seed})"])))
        raise
    return operator.refusals


def _happen(operator: Operator, events: list, times: int = 1) -> None:
    for event in operator.random.choices(events, k=times):
        operator.fleet.log.append(event.__name__)
        event(operator)


def nothing(operator: Operator) -> None:
    pass


def leave_as_last_release(operator: Operator) -> None:
    """Take away what 0.7.0 did not write."""
    operator.directory.record(Deployment())
    for name in operator.directory.lines:
        operator.host(name).has_deployed_record = False


# ---- what happens to a run


def kill_run(operator: Operator) -> None:
    operator.attempt(operator.random.randint(1, operator.random.choice([6, 20])))


def kill_and_revert(operator: Operator) -> None:
    kill_run(operator)
    operator.directory.revert(operator.committed)


def limit_run(operator: Operator) -> None:
    names = list(operator.directory.generated())
    operator.flags.without = operator.random.sample(names, operator.random.randrange(len(names)))
    operator.flags.no_access = operator.random.choice([(), (), operator.flags.without])


def overlap_runs(operator: Operator) -> None:
    """Interleave two runs, of which one may be silent for so long that its claims expire."""
    runs = [operator.steps(), operator.steps()]
    while runs:
        run = operator.random.choice(runs)
        try:
            for _ in range(operator.random.choice([1, 1, 8])):
                next(run)
        except (StopIteration, InstallError, StepFailed):
            runs.remove(run)
        if operator.random.random() < 0.2:
            advice.wait_for_claims(operator)


# ---- what happens to a machine


def _spare_servers(operator: Operator) -> list[str]:
    """Return one server's name, or none, without which the cluster keeps its quorum."""
    operator.fleet.elect()
    cluster, name = operator.cluster, edits.any_server(operator)
    return [name] if is_majority(cluster.connected.keys() - {number_of(name)}, cluster.voters) else []


def machine_dies(operator: Operator) -> None:
    operator.host(edits.any_server(operator)).die()


def server_stops(operator: Operator) -> None:
    operator.host(edits.any_server(operator)).stop()


def one_of_several_stops(operator: Operator) -> None:
    """Leave a member running. A proxy with none is free for any directory with its CA, as after a disaster."""
    if len(operator.directory.members) > 1:
        server_stops(operator)


def disk_is_wiped(operator: Operator) -> None:
    for name in _spare_servers(operator):
        operator.host(name).lose_data()


def machine_is_rebuilt(operator: Operator) -> None:
    for name in _spare_servers(operator):
        operator.fleet.rebuild(operator.directory.lines[name].hosts[0])


def python_is_upgraded(operator: Operator) -> None:
    for name in operator.directory.lines:
        operator.host(name).is_venv_broken = True
    operator.host(edits.any_server(operator)).restart()


def file_is_edited(operator: Operator) -> None:
    host = operator.host(edits.any_server(operator))
    if host.config:
        host.config = host.config._replace(settings=host.config.settings._replace(tuning="by hand"))


MISHAPS = [machine_dies, server_stops, disk_is_wiped, machine_is_rebuilt, python_is_upgraded, file_is_edited]


# ---- episodes


def ordinary_change(operator: Operator) -> None:
    if len(operator.directory.voters) >= 3 and operator.random.random() < 0.7:
        _happen(operator, edits.ORDINARY)
    else:
        _happen(operator, edits.COMBINABLE, times=3)
    _happen(operator, [nothing, kill_run, kill_and_revert, overlap_runs])
    advice.wait_for_claims(operator)
    operator.roll_out()


def troubled_change(operator: Operator) -> None:
    when = operator.random.choice(["before", "after", "never"])
    _happen(operator, MISHAPS, times=when == "before")
    _happen(operator, edits.ALL, times=operator.random.choice([1, 2, 2, 3, 4]))
    _happen(operator, [nothing, kill_run, kill_and_revert, limit_run, overlap_runs])
    _happen(operator, MISHAPS, times=when == "after")


def check_out_after_crash(operator: Operator) -> None:
    """Take a bad setting back with `git checkout .`, which also takes back the bundles' history."""
    earlier = operator.directory.copy()
    operator.directory.set(tuning=CRASHES)
    operator.attempt()
    operator.directory = earlier
    operator.roll_out()


def use_stale_copy(operator: Operator) -> None:
    stale = operator.directory.copy()
    _happen(operator, edits.ORDINARY)
    operator.finish()
    # An edit of a proxy's line changes no other bundle, so nothing tells the stale copy from the reverse edit.
    if any(stale.bundles[name].history != operator.directory.bundles[name].history for name in stale.members):
        before, operator.directory = footprint(operator.fleet), stale
        if len(stale.voters) > 1 and operator.random.random() < 0.5:
            del stale.lines[operator.random.choice(stale.voters)]
            operator.flags.without = operator.random.choice([(), list(stale.lines)])
        operator.attempt()
        assert footprint(operator.fleet) == before, "a stale directory was rolled out"


def race_with_colleague(operator: Operator) -> None:
    """Begin to roll out two clones with different edits together. One finishes, and the other changes nothing."""
    other = operator.directory.copy()
    other.set(tuning=operator.fleet.unique("value"))
    _happen(operator, edits.COMBINABLE)
    runs, winners = {operator.steps(each): each for each in (operator.directory, other)}, []
    while runs:
        run = operator.random.choice(list(runs))
        try:
            if next(run).action not in PREPARATIONS and runs[run] not in winners:
                winners.append(runs[run])
        except (StopIteration, InstallError, StepFailed):
            del runs[run]
    assert len(winners) == 1, "two runs have disturbed each other"
    operator.directory = winners[0]


def two_operators(operator: Operator, *, is_forced: bool = False) -> None:
    """Roll out a setting from two clones at once, with limits that share no machine.

    Both operators may lack access to some machines. Claims expire at any time, except directly after they are taken:
    that would need a pause of a minute between two tasks. With `is_forced`, the runs claim only their limits.
    """
    random, directory = operator.random, operator.directory
    edits.change_setting(operator)
    lacks_access = random.random() < 0.5
    names = directory.voters if lacks_access else list(directory.lines)
    random.shuffle(names)
    cut, last_actions = random.randint(0, len(names)), {}
    for limit in names[:cut], names[cut:]:
        without = [name for name in directory.lines if name not in limit]
        no_access = [name for name in without if is_forced or (lacks_access and random.random() < 0.5)]
        flags = Flags(without=without, no_access=no_access, force=is_forced)
        last_actions[operator.steps(directory.copy(), flags)] = None
    while last_actions:
        run = random.choice(list(last_actions))
        try:
            last_actions[run] = next(run).action
        except (StopIteration, InstallError, StepFailed):
            del last_actions[run]
        if Action.CLAIM not in last_actions.values() and random.random() < 0.3:
            advice.wait_for_claims(operator)
    assert not any(each.claim.is_active for each in operator.fleet.hosts.values()), "a claim was left behind"


def lose_all_data(operator: Operator) -> None:
    """Leave one sign that the cluster has run. Machines of 0.7.0 are stopped, or they would bootstrap by themselves."""
    sign = operator.random.choice(["installation", "backups", "deployed"])
    for host in operator.fleet.hosts.values():
        if host.owner == operator.directory.owner and host.number:
            host.lose_data()
            if not host.has_deployed_record:
                host.stop()
    for name, line in operator.directory.members.items():
        if sign != "installation":
            operator.fleet.rebuild(line.peer)
        operator.host(name).has_backups = sign == "backups"
    if sign != "deployed" and operator.random.random() < 0.5:
        operator.directory.record(None)
    if operator.random.random() < 0.5:
        advice.provide_a_tree(operator)
    _happen(operator, [nothing, kill_run, limit_run])


def restore_on_new_machines(operator: Operator) -> None:
    for host in operator.fleet.hosts.values():
        if host.owner == operator.directory.owner and host.number:
            host.die()
    for name in operator.directory.members:
        operator.directory.edit(name, hosts=(operator.fleet.new_host(),))
    operator.flags.restore = True
    _happen(operator, [nothing, kill_run])


def shrink_with_limit(operator: Operator) -> None:
    """Replace most members by a new one, and leave those that stay out of the run."""
    directory = operator.directory
    _happen(operator, [nothing, machine_dies, edits.advance_ca])
    for name in list(directory.members)[operator.random.randrange(3) :]:
        del directory.lines[name]
    edits.add_member(operator)
    operator.flags.without = list(directory.members)[operator.random.randrange(2) :]
    if operator.random.random() < 0.3 and len(directory.voters) > 1:
        directory.edit(directory.voters[0], role=LEARNER)


def restore_over_data(operator: Operator) -> None:
    operator.flags.restore = True
    if operator.random.random() < 0.5:
        operator.flags.without = list(operator.directory.lines)
        edits.add_member(operator)


def change_members_by_hand(operator: Operator) -> None:
    name = edits.any_member(operator)
    if [name] != operator.directory.voters and operator.random.random() < 0.5:
        operator.cluster.change(number_of(name), None)
    else:
        number = int(operator.fleet.unique(""))
        operator.cluster.change(number, Seat(Member(number, f"{operator.fleet.new_host()}:2888")))


def copy_for_rehearsal(operator: Operator, members: int = 1) -> Operator:
    """Return the operator of a copied directory with so many members, on spare machines. It still lists the proxies."""
    copy = operator.directory.copy()
    copy.owner = operator.fleet.unique("rehearsal")
    spares = {name: Line((operator.fleet.new_host(),)) for name in list(copy.members)[:members]}
    copy.lines = spares | {name: line for name, line in copy.lines.items() if not number_of(name)}
    rehearser = Operator(operator.fleet, copy, operator.random)
    rehearser.flags.restore, rehearser.empty_trees_requested, rehearser.refusals = True, 0, operator.refusals
    return rehearser


def rehearse_restore(operator: Operator) -> Operator:
    rehearser = copy_for_rehearsal(operator, operator.random.choice([1, 1, 3]))
    _happen(rehearser, [nothing, edits.delete_server, edits.replace_member], times=2)
    _happen(operator, [nothing, one_of_several_stops])
    _happen(rehearser, [nothing, kill_run, limit_run])
    rehearser.finish()
    return rehearser


def list_foreign_machines(operator: Operator) -> None:
    """Give a server the host that it has in a second cluster, with the same CA or another."""
    if operator.random.random() < 0.5:
        neighbour = rehearse_restore(operator)
    else:
        neighbour = Operator.init(operator.fleet, operator.random, members=2, proxies=1)
        neighbour.finish()
    operator.finish()
    name = edits.any_server(neighbour)
    listed_as = operator.random.choice([name, name, operator.fleet.unique("proxy-")])
    operator.directory.lines[listed_as] = neighbour.directory.lines[name]
    if operator.random.random() < 0.3:
        operator.directory.lines = dict(neighbour.directory.lines)
    _happen(neighbour, [nothing, one_of_several_stops])


RARE_EPISODES = [
    check_out_after_crash,
    use_stale_copy,
    race_with_colleague,
    two_operators,
    lose_all_data,
    restore_on_new_machines,
    shrink_with_limit,
    restore_over_data,
    change_members_by_hand,
    rehearse_restore,
    list_foreign_machines,
]
