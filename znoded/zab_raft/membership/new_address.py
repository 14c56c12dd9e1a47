"""Computes the `server.N` line for a machine without data that replaces a dead member at a new address. Pure."""

from __future__ import annotations

from znoded.common.addresses import Address, host_of, is_ip_address, is_wildcard, listens_at, with_port
from znoded.zab_raft.membership.file_changes import Members, differences
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import BadServers, Member, parse_members


def has_left(number: int, address: str, membership: Membership, initial: Membership) -> bool:
    """Return whether member `number` has moved away from `address`, which was its first or previous peer address."""
    earlier = (*initial.members.values(), *membership.former.values())
    addresses = {each.peer.lower() for each in earlier if each.number == number}
    return address.lower() in addresses - {membership.by_number[number].peer.lower()}


def was_replaced_by(line: Member, membership: Membership) -> bool:
    """Return whether the last membership change replaced member `line.number` with a new machine at `line.peer`."""
    present = membership.by_number[line.number].peer
    has_moved = any(each.number == line.number and each.peer != present for each in membership.former.values())
    return has_moved and line.peer.lower() == present.lower()


def successor(members: Members, number: int, address: str, server_lines: str) -> Member:
    """Return the address and role that member `number` gets when a new machine at `address` takes its place.

    `server_lines` is the new machine's member list. Raises BadServers if it disagrees about any other member.
    """
    file = {each.number: each for each in parse_members(server_lines)}
    if number not in file:
        raise BadServers("it has data, or another member still hears the old machine")
    if others := [f"server.{each}" for each in differences(file, members) if each != number]:
        raise BadServers(f"its file also differs from the membership in {', '.join(others)}")
    old, line = members[number], file[number]
    # Keep the host name if the new line has a wildcard: the name may be unchanged, and DNS merely slow to update.
    keeps_name = listens_at(line.peer, old.peer) and not is_ip_address(host_of(old.peer))
    peer = old.peer if keeps_name else address
    # Publish a client address only if the membership already has one, or Curator would use this member alone.
    publishes = any(each.client for each in members.values())
    return Member(number, peer, (line.client or _moved_client(old, peer)) if publishes else "", old.role)


def _moved_client(old: Member, peer: str) -> str:
    """Return a member's client address after its peer address changes to `peer`; "" if that cannot be inferred."""
    if host_of(old.client) == host_of(old.peer):
        return with_port(peer, Address.parse(old.client).port)
    return old.client if is_wildcard(old.client) else ""
