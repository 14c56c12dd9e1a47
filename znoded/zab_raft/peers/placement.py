"""Decides which addresses a member may dial, so that a copy of a cluster never reaches its original. Pure.

A member that starts at another address than the membership's has moved or is a copy. It first probes that address.
Silence there proves little: the original may be down, or the network may open later. So if the file puts most other
members elsewhere too, it names another cluster than the membership does, and only the file's addresses are dialled.
A member that calls here was given this address by an operator, and is always called back.
"""

from __future__ import annotations

from collections.abc import Mapping


class Placement:
    """`own` and `listed`, which is by member number, are the peer addresses in this member's file."""

    def __init__(self, own: str, listed: Mapping[int, str]) -> None:
        #: This member's address in the membership; empty until that is known.
        self.recorded = ""
        #: This process has answered there.
        self.is_confirmed = False
        self.awaits_probe = False
        self.keeps_to_file = False
        self._own = own
        self._listed = listed

    def set_members(self, own_id: int, members: Mapping[int, tuple[int, str]]) -> None:
        """The first membership decides. A later one may have this member's new address, and old ones of others."""
        if own_id not in members:
            return
        is_first, (_, self.recorded) = not self.recorded, members[own_id]
        others = [member for raft_id, member in members.items() if raft_id != own_id]
        listed = sum(number in self._listed for number, _ in others)
        kept = sum(self._listed.get(number, "").lower() == address.lower() for number, address in others)
        if is_first and self._listed and self._own.lower() != self.recorded.lower():
            self.awaits_probe, self.keeps_to_file = True, 2 * kept <= listed
        elif kept == len(others):
            self.keeps_to_file = False

    def probed(self, found_itself: bool) -> None:
        """No original has answered at the recorded address. That may be another name for the file's."""
        self.awaits_probe = False
        if found_itself:
            self.is_confirmed, self.keeps_to_file = True, False

    def addresses(self, number: int, recorded: str, announced: str) -> list[str]:
        """Where to look for a member now, given its address in the membership and the one that it has called from."""
        known = [] if self.awaits_probe else ["" if self.keeps_to_file else recorded, self._listed.get(number, "")]
        return [address for address in dict.fromkeys([*known, announced]) if address]
