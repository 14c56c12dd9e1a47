"""Decides whether to accept a peer, once the handshake has authenticated its identity."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol, SupportsBytes

from znoded.common.addresses import is_loopback, listens_at
from znoded.zab_raft.causes import Cause, Reason
from znoded.zab_raft.errors import ClusterAbandoned
from znoded.zab_raft.peers.handshake import Hello, Purpose
from znoded.zab_raft.peers.holders import Holders
from znoded.zab_raft.peers.identity import Identity, is_successor
from znoded.zab_raft.peers.levels import Levels, Versions
from znoded.zab_raft.peers.pinning import Pinning
from znoded.zab_raft.peers.proxies import ProxyAccess

CALLERS_LIMIT = 256


class KnownIncarnations(Protocol):
    """Records which incarnation (data directory id) owns each raft id."""

    def admit(self, raft_id: int, incarnation: bytes) -> bool:
        """Return whether the raft id belongs to the data directory `incarnation`. A new id is durably bound to it."""

    def has(self, raft_id: int, incarnation: bytes) -> bool:
        """Return whether the raft id is recorded as belonging to the data directory whose id is `incarnation`."""


class Gate:
    """Checks peers against this member's identity and the cluster's membership.

    `members` maps raft ids to (member number, "host:port"), and `highest_id` is the highest raft id ever assigned.
    While this member has no cluster, `callers` collects the addresses of cluster members that dial it, by number.
    `on_abandoned(reason)` is called when a peer reveals that `znoded recover` has made a new cluster out of this one.
    `on_refused(cause)` is called when a peer rejects this member for a known cause, such as its removal.
    """

    def __init__(
        self,
        identity: Identity,
        address: str,
        secret: SupportsBytes,
        *,
        incarnations: KnownIncarnations,
        holders: Holders,
        pinning: Pinning | None = None,
        proxy_access: ProxyAccess | None = None,
        on_abandoned: Callable[[str], object] = lambda reason: None,
        on_refused: Callable[[Cause | None], object] = lambda cause: None,
    ) -> None:
        self.identity = identity
        self.address = address
        self._secret = secret
        self.members: Mapping[int, tuple[int, str]] = {}
        self.highest_id = 0
        self.callers: dict[int, str] = {}
        self.levels = Levels()
        self.pinning = pinning or Pinning({})
        self.proxy_access = proxy_access
        self.on_abandoned = on_abandoned
        self.on_refused = on_refused
        self.holders = holders
        self._incarnations = incarnations

    @property
    def secret(self) -> bytes:
        """The cluster's current shared secret, which changes if its file is renewed."""
        return bytes(self._secret)

    def why_not_certificate(self, other: Identity, purpose: Purpose, transport: Any, *, incoming: bool) -> str:
        """Return why the peer's TLS certificate does not match the member that it claims to be, or "" if it does.

        Call this before anything about the peer is stored. A removed or unlisted peer may pass, so that a later check
        can reject it with a more useful reason: that it is not a member.
        """
        is_outsider = other.raft_id not in self.members and other.raft_id <= self.highest_id
        if not self.pinning.knows(other.number) and (purpose is Purpose.ENTER or is_outsider):
            return ""
        why = self.pinning.why_not(self.identity, other, transport, incoming=incoming)
        if why and other.unjoined and not self.identity.unjoined:
            return f"{why}; for a new machine, first run `znoded members replace {other.number} NEW_SERVER_LINE`"
        return why

    def why_not_proxy(self, transport: Any) -> str:
        """Return the reason to reject a proxy that has proven its secret, or "" to accept it."""
        if (access := self.proxy_access) is None:
            return "this member takes no proxies"
        has_certificate = hasattr(transport, "getPeerCertificate") and transport.getPeerCertificate() is not None
        if not (has_certificate or bytes(access.secret)) and (why := access.why_not_anonymous(_is_local(transport))):
            return why
        return self.pinning.why_not_proxy(self.identity, transport, access.hosts)

    def why_not_dialler(self, hello: Hello) -> str:
        """Return the reason to reject an incoming connection from a member, or "" to accept it."""
        own, other = self.identity, hello.identity
        if hello.to_number != own.number:
            return f"it expects member {hello.to_number}, but this is member {own.number}: check the peer addresses"
        if hello.purpose is Purpose.ENTER:
            return self.levels.why_too_old(other.number, hello.versions)  # the join response reports any other problem
        if own.unjoined and not other.unjoined and len(self.callers) < CALLERS_LIMIT:
            self.callers[other.number] = hello.address
        if why := self.why_not_process(other, hello.versions, hello.address):
            return why
        if self._was_added_again(hello):
            text = f"{_name(other)} was removed from the cluster and added again under a new raft id"
            return Reason(text, Cause.ADDED_AGAIN)
        return self._why_not_member(other) or self.why_not_versions(other.number, hello.versions)

    def why_not_process(self, other: Identity, versions: Versions, address: str) -> str:
        """Return a reason to reject the peer if it seems to run on a copy of a live member's data directory, or "".

        Call this before acting on the peer's identity. After `znoded recover` on such a copy, the peer looks like a
        member that has moved on to a new cluster, which would make the original members shut down.
        """
        own = self.identity
        if not own.unjoined and other.incarnation == own.incarnation:
            return f"{_name(other)} has a copy of the data directory of member {own.number}"
        is_known = self._incarnations.has(other.raft_id, other.incarnation)
        if not is_known or not self.holders.is_rival(other.raft_id, versions.process):
            return ""
        _, recorded = self.members.get(other.raft_id, (other.number, address))
        why = "it has just restarted, or one of the two runs on a copy of the data directory"
        if listens_at(address, recorded):
            return Reason(f"{_name(other)} is already connected from another process: {why}", Cause.HELD)
        text = f"{_name(other)} is already connected, and has another address in the membership: {why}"
        return Reason(text, Cause.HELD_ELSEWHERE)

    def supersedes(self, other: Identity) -> bool:
        """Return whether this cluster was created by a quorum-loss recovery to replace the peer's cluster.

        Return False if the peer has a raft id and data directory that this cluster knows as its own. In that case only
        a copy of the peer was recovered, and the original cluster is meant to keep running.
        """
        is_original = self._incarnations.has(other.raft_id, other.incarnation)
        return is_successor(self.identity.cell, of=other.cell) and not is_original

    def _was_added_again(self, hello: Hello) -> bool:
        """Return whether the dialler was removed, and then added again under a higher raft id.

        The dialler must listen at the new id's address. Otherwise a replaced machine could displace its replacement.
        """
        other = hello.identity
        if other.unjoined or other.cell != self.identity.cell or other.raft_id in self.members:
            return False
        return any(
            raft_id > other.raft_id and number == other.number and listens_at(hello.address, address)
            for raft_id, (number, address) in self.members.items()
        )

    def why_not_versions(self, number: int, other: Versions) -> str:
        """Return why a peer's znoded is too old or new, or "". If it requires newer features, require them here too."""
        return self.levels.why_too_old(number, other) or self.levels.adopt(number, other)

    def why_not_acceptor(self, other: Identity, raft_id: int, number: int) -> str:
        """Return the reason to reject a dialled member before authenticating to it, or "" to continue.

        The peer must be member `number`, and normally have `raft_id`. A raft id above all known ones passes too: this
        member is then out of date, and may need to hear that it was itself replaced. So does the id of the removed
        member whose place `raft_id` took, which may have no other way to hear of its removal.
        """
        if why := self.why_not_number(other, number):
            return why
        if not other.unjoined and other.cell == self.identity.cell and raft_id != other.raft_id <= self.highest_id:
            is_predecessor = other.raft_id < raft_id and other.raft_id not in self.members
            return "" if is_predecessor else why_not_expected(other, raft_id)
        return self._why_not_member(other)

    def why_not_number(self, other: Identity, number: int) -> str:
        """Return an error text if the dialled peer is not member `number`, or "" if it is."""
        if other.number == number:
            return ""
        return f"it is member {other.number}, not member {number}: check the peer addresses"

    def why_not_incarnation(self, other: Identity, raft_id: int) -> str:
        """Return an error text if `raft_id` belongs to a data directory other than the peer's, or else "".

        If the raft id is new, durably record the peer's directory as its owner.
        """
        try:
            if self._incarnations.admit(raft_id, other.incarnation):
                return ""
        except OSError as error:
            return f"member {self.identity.number} cannot record the identity of {_name(other)}: {error}"
        return why_replaced(other.number, raft_id)

    def _why_not_member(self, other: Identity) -> str:
        own = self.identity
        if own.unjoined:
            return not_joined(own.number)
        if other.unjoined:
            return not_joined(other.number)
        if other.cell != own.cell:
            return self._why_not_of_another_cluster(other)
        if other.raft_id == own.raft_id:
            return f"{_name(other)} has the raft id of member {own.number}"
        if other.raft_id in self.members:
            number, _ = self.members[other.raft_id]
            if other.number != number:
                return f"raft id {other.raft_id} belongs to member {number}, not to member {other.number}"
        elif other.raft_id <= self.highest_id:
            return self._why_removed(other)
        return self.why_not_incarnation(other, other.raft_id)

    def _why_removed(self, other: Identity) -> str:
        removed = "was removed from the cluster; add it again"
        if address := dict(self.members.values()).get(other.number):
            what = (
                f"was replaced by the machine at {address}, and {removed} only empty and under another number, or "
                "stop it"
            )
        else:
            what = f"{removed} with reconfig, `znoded members add` or the configuration files"
        return Reason(f"{_name(other)} {what}", Cause.REMOVED)

    def _why_not_of_another_cluster(self, other: Identity) -> str:
        """Return the reason to reject a peer of another cluster, and detect whether this cluster was given up.

        If `znoded recover` made the peer's cluster out of this one, call `on_abandoned`, unless the peer had been
        removed. The peer's cluster id normally shows that. After an older version's recovery, or two recoveries in a
        row, the only sign is that this cluster knows the peer's data directory id.
        """
        clusters = (
            f"member {other.number} belongs to cluster {other.cell.hex()}, member {self.identity.number} to cluster "
        )
        clusters += self.identity.cell.hex()
        was_removed = other.raft_id not in self.members and other.raft_id <= self.highest_id
        is_survivor = self._incarnations.has(other.raft_id, other.incarnation)
        if is_successor(self.identity.cell, of=other.cell):
            return clusters  # here a known incarnation is the original of a recovered copy, not a recovered member
        if not was_removed and (is_survivor or is_successor(other.cell, of=self.identity.cell)):
            self.on_abandoned(
                f"{clusters}, {ClusterAbandoned.PHRASE} made member {other.number} a new cluster. Add this member to "
                "the new cluster with `znoded members add`, and start it again"
            )
            return clusters
        return (
            f"{clusters}. Check the peer addresses, or move the stray member's data away. Only if that is the data to "
            "keep: stop all, `znoded restore` it, and start the others empty"
        )


def not_joined(number: int) -> Reason:
    """Return the refusal for a connection to or from a member that is in no cluster."""
    return Reason(f"member {number} has not joined a cluster yet", Cause.NOT_JOINED_YET)


def why_not_expected(other: Identity, raft_id: int) -> str:
    """Return the error text for a dialled peer that has an unexpected raft id."""
    return f"{_name(other)} answered, but raft id {raft_id} was expected"


def why_replaced(number: int, raft_id: int) -> str:
    """Return the error text for a member whose raft id belongs to another data directory."""
    return (
        f"the data directory of member {number} (raft id {raft_id}) is not the one that this cluster knows: it was "
        "lost or replaced. The leader replaces the member (without cluster.auto_replace, run `znoded members replace "
        f"{number}`). If half of the voters have lost their data, see `znoded recover`"
    )


def _is_local(transport: Any) -> bool:
    """Return whether a connection comes from a Unix socket, loopback or the very address that it reached."""
    peer = getattr(transport.getPeer(), "host", None)
    return peer is None or is_loopback(peer) or peer == transport.getHost().host.removeprefix("::ffff:")


def _name(other: Identity) -> str:
    return f"member {other.number} (raft id {other.raft_id})"
