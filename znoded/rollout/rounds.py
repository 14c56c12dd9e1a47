"""Refuses the changes that serving members cannot take in one roll-out, and names the rounds that work."""

from __future__ import annotations

from collections.abc import Sequence

from znoded.addresses import host_of
from znoded.installer.facts import SECRET_IN_FILE, VOTER, InstallError
from znoded.rollout.state import Membership, Server, is_quorum

OFFLINE = "stop all members with `ansible members -b -a 'systemctl stop znoded'`, and roll out"


def loses_name(server: Server) -> bool:
    """Return whether a member's new certificate lacks the host at which it is reached now."""
    is_moved = server.line is not None and server.installed.peer not in ("", server.line.peer)
    return is_moved and host_of(server.installed.peer) not in server.hosts


def check_names(serving: Sequence[Server], voters: set[int]) -> None:
    """Refuse new addresses that would leave no quorum for the members, or for applications that have the old names."""
    moved = [each for each in serving if each.number in voters and each.line and each.line.peer != each.installed.peer]
    if moved and len(voters) == 2:
        raise InstallError(
            f"Two voters have no quorum while {moved[0].name} moves to a new address. Add a third first, or {OFFLINE}."
        )
    renamed = list(filter(loses_name, moved))
    if len(renamed) > 1 and not is_quorum(len(voters) - len(renamed), len(voters)):
        hosts = ", ".join(f'"{each.hosts[0]}+{host_of(each.installed.peer)}"' for each in renamed)
        raise InstallError(
            "The new certificates would lack the names that members and applications use now. Rename in two rounds. "
            f"1: roll out with both names as the hosts, {hosts}. 2: give applications the new names, and roll out "
            "with only those."
        )


def check_ports(serving: Sequence[Server]) -> None:
    """Refuse to close all ports that a member's clients use."""
    for server in serving:
        old, new = server.installed.client_ports, server.wanted.client_ports
        if old and set(old).isdisjoint(new):
            raise InstallError(
                f"{server.name} would close port {old[0]}, which applications and profiles use. Move the port in two "
                "rounds. 1: roll out with both ports in client.tls.listen, the old one first. 2: give applications "
                "the new port, and roll out with only that."
            )


def check_secret(serving: Sequence[Server], live: Membership) -> None:
    """Refuse a new secret of the members, since the first one that restarts with it could not come back."""
    for server in serving:
        old, new = server.installed.peer_secret, server.wanted.peer_secret
        may_be_same = old == new or (old and new and SECRET_IN_FILE in (old, new))
        if not may_be_same and len(live) > 1:
            raise InstallError(f"Members with different cluster secrets refuse each other. To change it, {OFFLINE}.")


def check_trust(serving: Sequence[Server], live: Membership) -> None:
    """Refuse a step of a new CA if the quorum needs both members that take it and members whose files are unknown."""
    voters = {number for number, each in live.items() if each.line.role == VOTER and each.has_role}
    known = voters & {each.number for each in serving}
    unknown = {number for number in voters - known if live[number].is_up}
    if not unknown or is_quorum(len(known), len(voters)) or is_quorum(len(unknown), len(voters)):
        return
    for server in serving:
        if server.number in known and (machine := server.machine) and (installed := machine.installed):
            keeps_trust = set(installed.trusted) <= set(machine.bundle.trusted)
            if not keeps_trust or installed.issuers != machine.bundle.issuers:
                raise InstallError(
                    f"With this step of a new CA, {server.name} and member-{min(unknown)} might refuse each other, and "
                    "the quorum needs both. Keep both in cluster.toml and in --limit for this step."
                )
