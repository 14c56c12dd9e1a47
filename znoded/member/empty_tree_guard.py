"""Keeps a cluster member from serving a tree that no client ever wrote while other data lies beside it.

The member's own files cannot decide that, since it may only lag behind. So it votes and replicates, and serves no
client, until it has applied a write or a leader has confirmed that there is none.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.replica.replica import Replica

RETRY_S = 0.05
#: A shorter wait, as for an election, is not logged.
QUIET_S = 2.0

log = Logger()


class OtherData(NamedTuple):
    """Files in or beside a member's directory. `has_writes` reads them, and blocks. `steps` would have them served."""

    place: str
    has_writes: Callable[[], bool]
    steps: str

    @property
    def advice(self) -> str:
        return f"To serve that data, {self.steps}. To go on without it, move it away and start this member again"


class EmptyTreeGuard:
    """`check` belongs between the start of the replica and the first client."""

    def __init__(self, tree: Tree, replica: Replica, reactor: Reactor, find: Callable[[], Iterable[OtherData]]) -> None:
        self._tree = tree
        self._replica = replica
        self._reactor = reactor
        self._find = find
        #: Empty unless `check` waits.
        self.why_waiting = ""

    async def check(self) -> None:
        """Return when the member may serve. Raises DirectoryError if that would hide data."""
        if self._tree.has_writes or not (found := list(self._find())):
            return
        self.why_waiting = (
            f"this member's tree is empty and {found[0].place} may hold data, so it serves no client until a leader "
            "tells whether the cluster has any; start the other members. The rest applies only if they stop because no "
            f"client has ever written to the cluster. {found[0].advice}"
        )
        notice = deferLater(self._reactor, QUIET_S, log.warn, "{why}", why=self.why_waiting)
        try:
            while not self._tree.has_writes and not await self._confirm_read():
                await deferLater(self._reactor, RETRY_S)
        finally:
            self.why_waiting = ""
            notice.addErrback(lambda _cancelled: None).cancel()
        if self._tree.has_writes:
            return
        for each in found:
            if await deferToThreadPool(self._reactor, self._reactor.getThreadPool(), each.has_writes):
                raise DirectoryError(
                    f"no client has ever written to this cluster, and its empty tree would hide the data in "
                    f"{each.place}. {each.advice}"
                )

    def _confirm_read(self) -> Deferred[bool]:
        confirmed: Deferred[bool] = Deferred()
        self._replica.confirm_reads(lambda result: self._answer_later(confirmed, result))
        return confirmed

    def _answer_later(self, confirmed: Deferred[bool], result: bool) -> None:
        """The rest of the start must not run within the replica's loop."""
        self._reactor.callLater(0, confirmed.callback, result)
