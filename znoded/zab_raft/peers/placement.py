"""Decides which addresses a member may dial, so that a copy of a cluster never contacts the original. No I/O.

An operator may copy a cluster's data directories to other machines, as for a test. The membership in the copies still
has the addresses of the original, which may be running. A member that starts at another address than the membership
records first dials the recorded one to look for its original, but the original may just be down for now. So the member
also assumes a copy if its configuration file gives at least half of the other members new addresses.

Addresses that are in the membership but not in the file are then *left behind*: they are not dialled until the file
lists them, or a member connects and announces them. They are stored in the checkpoint and sent with snapshots.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from znoded.common.addresses import listens_at


class Placement:
    """Keeps a member that runs on a copy of another cluster's data from dialling that cluster's members.

    `own` is this member's configured peer address, and `listed` has all configured addresses by member number.
    """

    def __init__(self, own: str, listed: Mapping[int, str]) -> None:
        #: This member's address in the membership; empty until that is known.
        self.recorded = ""
        #: Whether a probe of the recorded address has reached this very process.
        self.is_confirmed = False
        self.awaits_probe = False
        self._own = own
        self._listed = listed
        #: This member's address in the old cluster, while the file describes a different cluster; otherwise empty.
        self._moved_from = ""
        self._unlisted: set[str] = set()
        self._stored: set[str] = set()
        self._callers: dict[int, str] = {}

    @property
    def left_behind(self) -> frozenset[str]:
        """If this cluster runs on a copy of another's data: the addresses that it inherited from that cluster."""
        own = ({self.recorded} & {self._moved_from, *self._stored}) - {"", self._own}
        return self.avoided | own

    @property
    def avoided(self) -> frozenset[str]:
        """The peer addresses not to dial: this cluster's data may be a copy, and its source may still run there."""
        addresses = self._unlisted if self._moved_from else self._unlisted & self._stored
        return frozenset(addresses).difference(self._callers.values())

    def load(self, left_behind: Iterable[str]) -> None:
        """Add to the addresses not to dial those that a checkpoint or snapshot lists as another cluster's."""
        self._stored.update(left_behind)

    def set_members(self, own_id: int, members: Mapping[int, tuple[int, str]]) -> None:
        """Recompute which addresses not to dial, from the membership: raft id -> (member number, "host:port").

        The first call detects whether this member is configured with another address than the membership has, so that
        its data may be copied from another cluster. Later calls may reveal more addresses of that cluster.
        """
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
            self.load(self.avoided)  # members added from now on belong to the new cluster
            self._moved_from = ""

    def probed(self, found_itself: bool) -> None:
        """Record that the check for a second process running as this member has ended without finding one.

        The check dials the address that the membership has for this member. `found_itself`: this process answered.
        """
        self.awaits_probe = False
        if found_itself:
            self.is_confirmed, self._moved_from = True, ""

    def called(self, number: int, announced: str) -> None:
        """Record the address that a connecting member announced, and allow dialling it.

        Such a member is not from a cluster whose data this one copied: an operator gave it this member's new address.
        """
        self._callers[number] = announced

    def addresses(self, number: int, recorded: str, announced: str) -> list[str]:
        """Return the addresses at which to dial member `number`, in order: `recorded`, the configured one, `announced`.

        `recorded` is from the membership, and is omitted if it may belong to another cluster. `announced` is from the
        member's handshake. Only that is used while this process is checking whether its data is a copy.
        """
        known = ["" if recorded in self.avoided else recorded, self._listed.get(number, "")]
        return [address for address in dict.fromkeys([*([] if self.awaits_probe else known), announced]) if address]
