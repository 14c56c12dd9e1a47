"""Decides which addresses a member may dial, so that a copy of a cluster never reaches its original. Pure.

A member that starts at another address than the membership's has moved or is a copy. It first probes that address.
Silence there proves little: the original may be down, or the network may open later. So if the file puts most other
members elsewhere too, it names another cluster than the membership does, and the addresses that it lacks are *left
behind*. The membership may keep some of them for long, so they are stored in the checkpoint, and go with snapshots.

An address that was left behind is dialled only once a file lists it, or a member calls from there.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from znoded.common.addresses import listens_at


class Placement:
    """`own` and `listed`, which is by member number, are the peer addresses in this member's file."""

    def __init__(self, own: str, listed: Mapping[int, str]) -> None:
        #: This member's address in the membership; empty until that is known.
        self.recorded = ""
        #: This process has answered there.
        self.is_confirmed = False
        self.awaits_probe = False
        self._own = own
        self._listed = listed
        #: While the file names another cluster: this member's address in the old one.
        self._moved_from = ""
        self._unlisted: set[str] = set()
        self._stored: set[str] = set()
        self._callers: dict[int, str] = {}

    @property
    def left_behind(self) -> frozenset[str]:
        """The addresses in the membership that may belong to the original of this cluster."""
        own = ({self.recorded} & {self._moved_from, *self._stored}) - {"", self._own}
        return self.avoided | own

    @property
    def avoided(self) -> frozenset[str]:
        """Those of them that other members have."""
        addresses = self._unlisted if self._moved_from else self._unlisted & self._stored
        return frozenset(addresses).difference(self._callers.values())

    def load(self, left_behind: Iterable[str]) -> None:
        """A checkpoint or a snapshot has these."""
        self._stored.update(left_behind)

    def set_members(self, own_id: int, members: Mapping[int, tuple[int, str]]) -> None:
        """The first membership decides whether this member has moved. The log may bring more of the old cluster."""
        others = [member for raft_id, member in members.items() if raft_id != own_id and member[1]]
        kept = {address for number, address in others if self._listed.get(number, "").lower() == address.lower()}
        self._unlisted = {address for _, address in others} - kept
        self._stored.intersection_update(address for _, address in members.values())
        is_first, (_, self.recorded) = not self.recorded, members.get(own_id, (0, self.recorded))
        if is_first and self._listed and self.recorded.lower() not in ("", self._own.lower()):
            self.awaits_probe = True
            if 2 * len(kept) <= sum(number in self._listed for number, _ in others):
                self._moved_from = self.recorded
        elif self.recorded != self._moved_from and listens_at(self._own, self.recorded):
            self.load(self.avoided)  # members that are added from here on are of the new cluster
            self._moved_from = ""

    def probed(self, found_itself: bool) -> None:
        """No original has answered at the recorded address. That may be another name for the file's."""
        self.awaits_probe = False
        if found_itself:
            self.is_confirmed, self._moved_from = True, ""

    def called(self, number: int, announced: str) -> None:
        """A member has connected, and says that it listens there. So an operator has given it this one's address."""
        self._callers[number] = announced

    def addresses(self, number: int, recorded: str, announced: str) -> list[str]:
        """Where to look for a member now, given its address in the membership and the one that it has called from."""
        known = ["" if recorded in self.avoided else recorded, self._listed.get(number, "")]
        return [address for address in dict.fromkeys([*([] if self.awaits_probe else known), announced]) if address]
