"""Rejects changes that a running cluster cannot make in one roll-out. Each error explains how to split the change."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from znoded.common.addresses import host_of
from znoded.deploy.installer.changes import FORCE, too_old_error
from znoded.deploy.installer.facts import SECRET_IN_FILE, InstallError, is_too_old
from znoded.deploy.planner.state import Membership, OrderError, Server, is_quorum, voters_of

OFFLINE = "stop all members with `ansible members -b -a 'systemctl stop znoded'`, and roll out with the same members"


def loses_name(server: Server) -> bool:
    """Return whether a member moves to a new address, and its new certificate omits the host name of the old one."""
    is_moved = server.line is not None and server.installed.peer not in ("", server.line.peer)
    return is_moved and host_of(server.installed.peer) not in server.hosts


def can_reload_keys(server: Server) -> bool:
    """Return whether a server has new keys that can be installed while it runs, rather than at its restart."""
    machine = server.machine
    if machine is None or not machine.program.works or machine.program.config_error:
        return False
    return machine.has_new_keys and not loses_name(server)


def check_releases(live: Membership) -> None:
    """Raise InstallError if a member runs a release that upgraded servers would refuse, even outside --limit."""
    for number, member in live.items():
        if is_too_old(member.release):
            raise too_old_error(f"member-{number}", member.release)


def check_without_leader(running: Sequence[Server], with_data: Sequence[Server], live: Membership) -> None:
    """Raise InstallError if the cluster has no leader, and a member's new address or secret would prevent an election.

    The `running` members keep their old configuration, and would refuse the changed member. That does no harm if the
    other voters are a quorum.
    """
    known = {line for each in running for line in each.installed.members}
    voters = voters_of(live)
    steady = {each.number for each in with_data if each in running or each.installed.peer == each.wanted.peer}
    if running and is_quorum(len(steady & voters), len(voters)):
        return
    needs_unlisted = not is_quorum(sum(each.number in voters for each in with_data), len(voters))
    for server in with_data:
        old, new = server.installed, server.wanted
        is_unknown = any(line.number == server.number and line.peer != new.peer for line in known)
        if is_unknown or (needs_unlisted and (old.peer, old.peer_secret) != (new.peer, new.peer_secret)):
            raise InstallError(
                f"No leader answers, and the other members would refuse the new address or secret of {server.name}. "
                f"If the cluster is down, {OFFLINE}."
            )


def check_joins(members: Sequence[Server], serving: Sequence[Server]) -> None:
    """Raise OrderError if a member is to join while all existing members change their peer addresses.

    The new member would know only the new addresses, but has to join while the others still have their old ones.
    """
    joining = [each for each in members if each.machine and not each.has_tree]
    moving = list(filter(_moves_at_restart, serving))
    if joining and moving and len(joining) + len(moving) == len(members):
        raise OrderError(
            f"{joining[0].name} could not join, since all members with data get new addresses. First roll out with "
            f"{moving[0].name} at {moving[0].installed.peer}."
        )


def _moves_at_restart(server: Server) -> bool:
    """Return whether a member gets a new peer address that needs a restart, for a new port or a new certificate."""
    old, new = server.installed.peer, server.wanted.peer
    lacks_keys = bool(server.machine and server.machine.has_new_keys) and not can_reload_keys(server)
    return old != new and (lacks_keys or old.rpartition(":")[2] != new.rpartition(":")[2])


def check_names(members: Sequence[Server], voters: set[int], moving: Collection[str]) -> None:
    """Raise OrderError if changing the voters' addresses would lose the quorum or cut off clients.

    Two voters have no quorum while one of them moves. Also, a moved voter's certificate may drop its old host name.
    `moving` names the members that the cluster has at another address than cluster.toml.
    """
    moved = [each for each in members if each.number in voters and (each.has_new_address or each.name in moving)]
    if moved and len(voters) == 2:
        raise OrderError(
            f"Two voters have no quorum while {moved[0].name} moves to a new address. Add a third first, or {OFFLINE}."
        )
    renamed = list(filter(loses_name, moved))
    if len(renamed) > 1 and not is_quorum(len(voters) - len(renamed), len(voters)):
        hosts = ", ".join(f'"{each.hosts[0]}+{host_of(each.installed.peer)}"' for each in renamed)
        raise OrderError(
            "The new certificates would lack the names that members and applications use now. Rename in two rounds. "
            f"1: roll out with both names as the hosts, {hosts}. 2: give applications the new names, and roll out "
            "with only those."
        )


def check_ports(serving: Sequence[Server]) -> None:
    """Raise InstallError if the new configuration of a running member would close all of its current client ports."""
    for server in serving:
        old, new = server.installed.client_ports, server.wanted.client_ports
        if old and set(old).isdisjoint(new):
            raise InstallError(
                f"{server.name} would close port {old[0]}, which applications and profiles use. Move the port in two "
                "rounds. 1: roll out with both ports in client.tls.listen, the old one first. 2: give applications "
                "the new port, and roll out with only that."
            )


def check_secret(serving: Sequence[Server], new: str) -> None:
    """Reject a change of the cluster secret, since the first member to restart with it could not rejoin."""
    for server in serving:
        old = server.installed.peer_secret
        may_be_same = old == new or (old and new and SECRET_IN_FILE in (old, new))
        if not may_be_same:
            raise InstallError(f"Members with different cluster secrets refuse each other. To change it, {OFFLINE}.")


def check_trust(with_data: Sequence[Server], members: Sequence[Server], live: Membership) -> None:
    """Raise InstallError if a change of the CA could keep the voters from forming a quorum.

    A voter that this roll-out leaves out accepts the new certificates if it serves the operator, who has the same CAs.
    Otherwise it and the updated voters may refuse each other. The change is rejected if neither group is a quorum.
    """
    voters = voters_of(live)
    known = voters & {each.number for each in members if each in with_data or each.serves}
    unknown = {number for number in voters - known if live[number].is_up}
    if not unknown or is_quorum(len(known), len(voters)) or is_quorum(len(unknown), len(voters)):
        return
    for server in with_data:
        if server.number in known and (machine := server.machine) and (installed := machine.installed):
            keeps_trust = set(installed.trusted) <= set(machine.bundle.trusted)
            if not keeps_trust or installed.issuers != machine.bundle.issuers:
                raise InstallError(
                    f"With this step of a new CA, {server.name} and member-{min(unknown)} might refuse each other, and "
                    f"the quorum needs both. Keep both in cluster.toml and in --limit for this step. {FORCE}"
                )
