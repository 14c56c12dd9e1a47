"""Gives the tree only to a process at its member's address, for clusters whose clients authenticate but members do not.

Anybody can then claim a member's number and announce any address. So a process is believed only if it answers when this
member dials an address that an operator has set. Nothing else needs a check: entries and snapshots travel only on
connections that their sender has dialled, and a member without a log accepts no entries before a snapshot.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import ConnectingCancelledError
from twisted.python.failure import Failure

from znoded.zab_raft.causes import Cause, Reason
from znoded.zab_raft.peers.dialler import Dialled, Dialler
from znoded.zab_raft.peers.handshake import Purpose
from znoded.zab_raft.peers.identity import NO_RAFT_ID, Identity
from znoded.zab_raft.peers.link import Link
from znoded.zab_raft.peers.placement import Placement


class Recipients:
    """Checks the address of a process that asks to join the cluster, or that needs a snapshot."""

    def __init__(self, dialler: Dialler, placement: Placement) -> None:
        self._dialler = dialler
        self._placement = placement
        #: Member number -> the address that was probed last, and the incarnation that answered there, if any.
        self._found: dict[int, tuple[str, bytes | None]] = {}
        self._probes: dict[int, Deferred[Dialled]] = {}

    def why_not_join(self, other: Identity, address: str) -> str:
        """Return why `other` may not join as the member at `address`, or "" if the last probe has found it there.

        Each call starts a new probe. A joining member repeats its request until it is admitted.
        """
        number = other.number
        if address in self._placement.avoided:
            return _refusal(number, address)
        if number not in self._probes:
            self._probes[number] = probe = self._dialler.dial(Purpose.ENTER, NO_RAFT_ID, number, address)
            probe.addBoth(self._probed, number, address)
        probed, incarnation = self._found.get(number, ("", None))
        if probed != address:
            return Reason(f"checking that member {number} answers at {address}", Cause.NOT_RECORDED_YET)
        return "" if incarnation == other.incarnation else _refusal(number, address)

    def dial_for_snapshot(self, raft_id: int, link: Link) -> Deferred[Dialled]:
        """Open a connection for a snapshot, at the member's address in the membership or in this member's file.

        The link may use an address that the member has only announced. A process that answers nowhere else is refused
        there, so that both sides log the reason.
        """
        dial = partial(self._dialler.dial, Purpose.SNAPSHOT, raft_id, link.number)
        known = self._placement.addresses(link.number, link.address, announced="")
        if link.dialled in known:
            return dial(link.dialled)
        refuse = partial(dial, link.dialled, _refusal(link.number, link.address))
        first, *others = *(partial(dial, address) for address in known), refuse
        dialling = first()
        for attempt in others:
            dialling.addErrback(_unless_cancelled, attempt)
        return dialling

    def stop(self) -> None:
        """Cancel the probes in progress."""
        for probe in list(self._probes.values()):
            probe.cancel()

    def _probed(self, response: Dialled | Failure, number: int, address: str) -> None:
        del self._probes[number]
        if isinstance(response, Failure):
            self._found[number] = address, None
        else:
            response.close()
            self._found[number] = address, response.other.incarnation


def _unless_cancelled(failure: Failure, attempt: Callable[[], Deferred[Dialled]]) -> Deferred[Dialled] | Failure:
    return failure if failure.check(CancelledError, ConnectingCancelledError) else attempt()


def _refusal(number: int, address: str) -> str:
    return (
        f"clients must authenticate here and members do not, so member {number} gets the tree only at {address}, and "
        f"this process does not answer there: run `znoded members replace {number} NEW_SERVER_LINE`, or give all "
        "members a cluster.secret_file"
    )
