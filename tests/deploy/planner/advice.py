"""What an operator does after each refusal: what its message says."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from tests.deploy.planner.directory import CRASHES, SERVES_NOBODY, Line, number_of
from tests.deploy.planner.edits import add_member
from tests.deploy.planner.fleet import Disk, Host, Seat
from tests.deploy.planner.installer import uninstall
from znoded.deploy.installer.facts import Claim, Member, parse_members

if TYPE_CHECKING:
    from tests.deploy.planner.operator import Operator


def follow(operator: Operator, refusal: str) -> str:
    """Follow a refusal's advice, and return its key in ADVICE."""
    for pattern, action in ADVICE.items():
        if found := re.search(pattern, refusal, re.DOTALL):
            action(operator, *found.groups())
            return pattern
    raise AssertionError(f"an unknown refusal: {refusal}")


def mend(operator: Operator, failure: str) -> None:
    """Remove the cause of a failed step. Any cause but these is a fault of the plan."""
    directory, cluster = operator.directory, operator.cluster
    listed = list(map(operator.host, directory.lines))
    members = [operator.fleet.at(each.line.peer) for each in cluster.seats.values()] if cluster else []
    unlisted_and_down = [each for each in members if each not in listed and not each.process]
    sick = [each for each in listed if each.process and each.process.settings.tuning == SERVES_NOBODY]
    if operator.flags.without:
        leave_out_limit(operator)
    elif directory.settings.tuning in (CRASHES, SERVES_NOBODY):
        directory.set(tuning=operator.committed.settings.tuning)
    elif unlisted_and_down and not cluster.leader:
        for host in unlisted_and_down:
            host.repair()
    else:
        # With several sick servers, or no member that answers, the manual says to stop the sick ones.
        assert len(sick) > 1 or (sick and len(directory.members) == 1), f"a step fails without a cause: {failure}"
        for host in sick:
            host.stop()


def wait_for_claims(operator: Operator) -> None:
    for host in operator.fleet.hosts.values():
        host.claim = Claim(host.claim.run)


def repair_or_replace(operator: Operator, name: str) -> None:
    if operator.cluster and operator.cluster.leader and operator.random.random() < 0.5:
        operator.directory.edit(name, hosts=(operator.fleet.new_host(),))
    else:
        operator.host(name).repair()


def leave_out_limit(operator: Operator) -> None:
    assert operator.flags.without, "there is no --limit to leave out"
    operator.flags.without = ()


def get_access_or_leave_out_limit(operator: Operator) -> None:
    if operator.flags.no_access:
        operator.flags.no_access = ()
    else:
        leave_out_limit(operator)


def leave_out_restore(operator: Operator) -> None:
    operator.flags.restore, operator.flags.without = False, ()


def correct_hosts(operator: Operator) -> None:
    directory = operator.directory
    wrong = [name for name in directory.lines if operator.host(name).owner not in ("", directory.owner)]
    assert wrong, "the cluster's own machine is taken for another's"
    for name in wrong:
        directory.edit(name, hosts=(operator.fleet.new_host(),))


def correct_host_or_remove(operator: Operator, name: str) -> None:
    """Remove an own server only if no member ever had one of its peers, so that no fact ties it to the cluster."""
    host, owner = operator.host(name), operator.directory.owner
    members = [each for each in operator.fleet.hosts.values() if each.owner == owner and each.disk.cluster_id]
    known = {line.peer for each in members for text in each.member_lists for line in parse_members(text)}
    if host.owner == owner and members and known.isdisjoint(each.peer for each in host.config.members):
        uninstall(host)
    else:
        correct_hosts(operator)


def take_edit_back(operator: Operator) -> None:
    assert operator.host(operator.directory.voters[0]).owner != operator.directory.owner, "it is the same cluster"
    operator.directory.revert(operator.committed)


def first_roll_out(operator: Operator, lines: dict[str, Line]) -> None:
    """Roll out with these lines, and then take them back."""
    directory, wanted = operator.directory, dict(operator.directory.lines)
    directory.lines |= lines
    operator.finish()
    for name in lines:
        directory.lines.pop(name, None)
    directory.lines |= {name: wanted[name] for name in lines if name in wanted}


def present_line(operator: Operator, number: int) -> Line:
    line = operator.cluster.seats[number].line
    host, _, port = line.peer.partition(":")
    return Line((host,), line.role, int(port))


def provide_a_tree(operator: Operator) -> None:
    cluster = operator.cluster
    seats = cluster.seats if cluster else {}
    with_data = [number for number, seat in seats.items() if operator.fleet.at(seat.line.peer).disk is seat.disk]
    if operator.flags.without:
        leave_out_limit(operator)
    elif with_data:
        lines = operator.directory.lines
        for name in operator.directory.members:
            if number_of(name) in with_data:
                lines[operator.fleet.unique("member-")] = lines.pop(name)._replace(hosts=(operator.fleet.new_host(),))
        first_roll_out(operator, {f"member-{with_data[0]}": present_line(operator, with_data[0])})
    elif operator.random.random() < 0.5:
        operator.flags.restore = True
    else:
        operator.flags.bootstrap = True
        operator.empty_trees_requested += 1


def present_lines(operator: Operator) -> dict[str, Line]:
    return {f"member-{number}": present_line(operator, number) for number in operator.cluster.seats}


def stop_members(operator: Operator) -> None:
    """Stop all members, and roll out with the same ones before any are added, replaced or deleted."""
    directory, fleet, wanted = operator.directory, operator.fleet, operator.directory.lines
    directory.lines = {name: line for name, line in wanted.items() if not number_of(name)}
    for name, line in present_lines(operator).items():
        host = fleet.at(line.hosts[0])
        host.stop()
        is_same_machine = name in wanted and fleet.at(wanted[name].hosts[0]) is host
        directory.lines[name] = wanted[name]._replace(role=line.role) if is_same_machine else line
    operator.flags.without = ()
    operator.finish()
    directory.lines = wanted


def keep_address(operator: Operator, name: str, host: str, port: str) -> None:
    first_roll_out(operator, {name: operator.directory.lines[name]._replace(hosts=(host,), peer_port=int(port))})


def move_data_away(operator: Operator) -> None:
    for name in operator.directory.members:
        operator.host(name).stop()
        operator.host(name).disk = Disk()


def list_or_remove(operator: Operator, number: str) -> None:
    if operator.random.random() < 0.5:
        operator.directory.lines[f"member-{number}"] = present_line(operator, int(number))
    else:
        operator.cluster.change(int(number), None)


def delete_or_add(operator: Operator, number: str, peer: str) -> None:
    if len(operator.directory.voters) > 1 and operator.random.random() < 0.5:
        del operator.directory.lines[f"member-{number}"]
    else:
        operator.cluster.change(int(number), Seat(Member(int(number), peer)))


def repair_members(operator: Operator, names: str) -> None:
    operator.flags.without = ()
    for name in names.split(", "):
        operator.fleet.at(operator.cluster.seats[number_of(name)].line.peer).repair()


def add_voter_first(operator: Operator, name: str) -> None:
    operator.flags.without = ()
    add_member(operator)
    first_roll_out(operator, {name: present_line(operator, number_of(name))})


def add_third_or_stop(operator: Operator) -> None:
    operator.flags.without = ()
    operator.random.choice([add_member, stop_members])(operator)


def rename_in_rounds(operator: Operator, hosts: str) -> None:
    both = {new: (new, old) for new, old in re.findall(r'"(.*?)\+(.*?)"', hosts)}
    lines = {name: each for name, each in operator.directory.lines.items() if each.hosts[0] in both}
    first_roll_out(operator, {name: each._replace(hosts=both[each.hosts[0]]) for name, each in lines.items()})


def move_port_in_rounds(operator: Operator, old: str) -> None:
    ports = operator.directory.settings.ports
    operator.directory.set(ports=(int(old), *ports))
    operator.finish()
    operator.directory.set(ports=ports)


def keep_operator(operator: Operator) -> None:
    directory, wanted = operator.directory, operator.directory.copy()
    present = set.intersection(*(set(each.config.settings.operators) for each in _installed_members(operator)))
    if present:
        directory.set(operators=(*wanted.settings.operators, min(present)))
    else:
        directory.lines, directory.program = present_lines(operator), _installed_members(operator)[0].program
    operator.finish()
    directory.revert(wanted)


def _installed_members(operator: Operator) -> list[Host]:
    return [host for each in operator.cluster.seats.values() if (host := operator.fleet.at(each.line.peer)).config]


def keep_both(operator: Operator, name: str) -> None:
    if operator.flags.without:
        leave_out_limit(operator)
    else:
        first_roll_out(operator, {name: present_line(operator, number_of(name))})


def use_current_directory(operator: Operator) -> None:
    assert operator.directory.bundles != operator.committed.bundles, "the current directory is taken for a stale one"
    operator.directory = operator.committed.copy()


def undo_or_force(operator: Operator, name: str) -> None:
    host = operator.host(name)
    assert host.config != host.recorded, "nobody has edited the file"
    if operator.random.random() < 0.5:
        host.config = host.recorded
    else:
        operator.flags.force = True


ADVICE = {
    "Another roll-out is under way": wait_for_claims,
    "must claim a quorum.* Get that access, or leave out --limit": get_access_or_leave_out_limit,
    r"(\S+) has not answered. Repair or replace it": repair_or_replace,
    "in different clusters.* Correct their hosts": correct_hosts,
    "is in another cluster .* Use that cluster's own directory": take_edit_back,
    r"(\S+) at \S+ belongs to another cluster, which runs. Correct": correct_host_or_remove,
    "has the files of another server": correct_hosts,
    "has another CA than this bundle": correct_hosts,
    "none of these members has data. Give -e restore": provide_a_tree,
    "nothing was restored. To replace it, stop all members and move it away": move_data_away,
    "nothing was restored. Leave out -e restore and --limit": leave_out_restore,
    "A new cluster needs every voter.* Leave out --limit": leave_out_limit,
    r"Add its line, or run `znoded members remove (\d+)`": list_or_remove,
    r"Delete its line from cluster.toml, or run `znoded members add server.(\d+)=(.*)`": delete_or_add,
    "First repair or delete (.*), and leave out --limit": repair_members,
    r"no quorum without (\S+). First add a voter": add_voter_first,
    r"First roll out with (\S+) at (\S+):(\d+)": keep_address,
    "If the cluster is down, stop all members": stop_members,
    "is in its cluster. Leave out --limit": leave_out_limit,
    "Add a third first, or stop all members": add_third_or_stop,
    "roll out with both names as the hosts, (.*). 2:": rename_in_rounds,
    r"would close port (\d+).* both ports": move_port_in_rounds,
    "different cluster secrets.* stop all members": stop_members,
    "Keep a present operator": keep_operator,
    r"and (\S+) might refuse each other.* Keep both": keep_both,
    "has a newer bundle. Use the current directory": use_current_directory,
    "is older than the installed one.* Use the current directory": use_current_directory,
    r"(\S+): The installed znoded.toml was edited by hand": undo_or_force,
}
