"""Decides which addresses a member may dial, so that a copy of a cluster never contacts the original. Pure.

A member that starts at a different address than the membership records has either moved or been copied. It first dials
the recorded address to look for an original. Silence does not rule one out: it may be down or unreachable for now. So
if the configuration file also gives at least half of the other members new addresses, this is assumed to be a copied
cluster. Addresses that are in the membership but not in the file are then *left behind*, and are not dialled. The
membership may keep them for a long time, so that set is stored in the checkpoint and sent with snapshots.

A left-behind address is dialled again only if the file lists it, or a member connects and announces it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from znoded.common.addresses import listens_at


class Placement:
    """Tracks which peer addresses are safe to dial after this member's data directory was moved or copied.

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
        """The addresses in the membership that may belong to the cluster that this one was copied from."""
        own = ({self.recorded} & {self._moved_from, *self._stored}) - {"", self._own}
        return self.avoided | own

    @property
    def avoided(self) -> frozenset[str]:
        """The other members' addresses that must not be dialled: the original of a copied cluster may run there."""
        addresses = self._unlisted if self._moved_from else self._unlisted & self._stored
        return frozenset(addresses).difference(self._callers.values())

    def load(self, left_behind: Iterable[str]) -> None:
        """Add the addresses that a checkpoint or snapshot records as possibly belonging to the original cluster."""
        self._stored.update(left_behind)

    def set_members(self, own_id: int, members: Mapping[int, tuple[int, str]]) -> None:
        """Recompute which addresses must not be dialled, because the original of a copied cluster may run there.

        The first call detects whether this member's configured address differs from its address in the membership.
        Later calls, made as the log is replayed, may reveal more addresses of the original cluster.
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
        """Record that dialling this member's address in the membership found no other process running as this member.

        `found_itself` means that the dial reached this very process, so that address is an alias of the configured one.
        """
        self.awaits_probe = False
        if found_itself:
            self.is_confirmed, self._moved_from = True, ""

    def called(self, number: int, announced: str) -> None:
        """Record the address that a connecting member announced, and allow dialling it.

        That is safe because the member could only connect if an operator gave it this member's address.
        """
        self._callers[number] = announced

    def addresses(self, number: int, recorded: str, announced: str) -> list[str]:
        """Return the addresses to try for member `number`, in order: `recorded`, the configured one, and `announced`.

        `recorded` is from the membership, and is omitted if it may belong to the original of a copied cluster.
        `announced` is from the member's handshake, and is the only one until this member has probed its old address.
        """
        known = ["" if recorded in self.avoided else recorded, self._listed.get(number, "")]
        return [address for address in dict.fromkeys([*([] if self.awaits_probe else known), announced]) if address]
