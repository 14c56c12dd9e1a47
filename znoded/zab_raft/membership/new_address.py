"""Decides the server line under which an empty process at a new address replaces a dead member. Pure."""

from __future__ import annotations

from znoded.common.addresses import Address, host_of, is_ip_address, is_wildcard, listens_at, with_port
from znoded.zab_raft.membership.file_changes import Members, differences
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import BadServers, Member, parse_members


def has_left(number: int, address: str, membership: Membership, founding: Membership) -> bool:
    """Return whether the member had this peer address at the bootstrap, or until the last change replaced it."""
    earlier = (*founding.members.values(), *membership.former.values())
    addresses = {each.peer.lower() for each in earlier if each.number == number}
    return address.lower() in addresses - {membership.by_number[number].peer.lower()}


def was_replaced_by(line: Member, membership: Membership) -> bool:
    """Return whether the last change has put a new machine in the member's place, at the address in `line`."""
    present = membership.by_number[line.number].peer
    has_moved = any(each.number == line.number and each.peer != present for each in membership.former.values())
    return has_moved and line.peer.lower() == present.lower()


def successor(members: Members, number: int, address: str, server_lines: str) -> Member:
    """Return the member's new line, for a process that answers at `address` and has `server_lines` in its file.

    The role stays. Raises BadServers unless the file agrees with the membership in every other line.
    """
    file = {each.number: each for each in parse_members(server_lines)}
    if number not in file:
        raise BadServers("it has data or runs a version before 0.8, or another member still hears the old machine")
    if others := [f"server.{each}" for each in differences(file, members) if each != number]:
        raise BadServers(f"its file also differs from the membership in {', '.join(others)}")
    old, line = members[number], file[number]
    # A wildcard does not say that the host name has changed, and DNS may only be late.
    keeps_name = listens_at(line.peer, old.peer) and not is_ip_address(host_of(old.peer))
    peer = old.peer if keeps_name else address
    # Curator would know only this member if no other published a client address.
    publishes = any(each.client for each in members.values())
    return Member(number, peer, (line.client or _moved_client(old, peer)) if publishes else "", old.role)


def _moved_client(old: Member, peer: str) -> str:
    """Return the member's client address at its new peer host; empty if it was at some other host."""
    if host_of(old.client) == host_of(old.peer):
        return with_port(peer, Address.parse(old.client).port)
    return old.client if is_wildcard(old.client) else ""
