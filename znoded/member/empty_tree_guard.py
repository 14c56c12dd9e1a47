"""Stops a member from serving an empty tree while ZooKeeper's or another cluster's data is in or near its directory.

An empty local tree may just be lagging. So the member votes and replicates, but serves no clients, until it has applied
a client's write or a leader has confirmed that no client has ever written.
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
#: The delay before the wait is logged, so that an ordinary election causes no warning.
QUIET_S = 2.0

log = Logger()


class OtherData(NamedTuple):
    """ZooKeeper's or another cluster's files at `place`, which the operator may have meant this member to serve.

    `has_writes()` reads the files, and blocks. `steps` tells the operator how to get their data served.
    """

    place: str
    has_writes: Callable[[], bool]
    steps: str

    @property
    def advice(self) -> str:
        return f"To serve that data, {self.steps}. To go on without it, move it away and start this member again"


class EmptyTreeGuard:
    """Keeps a member from serving an empty tree if ZooKeeper's or another cluster's data is in or near its directory.

    To clients, that data would seem lost. Run `check` once the replica runs, before serving.
    """

    def __init__(self, tree: Tree, replica: Replica, reactor: Reactor, find: Callable[[], Iterable[OtherData]]) -> None:
        self._tree = tree
        self._replica = replica
        self._reactor = reactor
        self._find = find
        #: The message for operators while `check` is waiting; otherwise empty.
        self.why_waiting = ""

    async def check(self) -> None:
        """Wait until the member may serve. Raises DirectoryError if the cluster is empty but old data lies nearby."""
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
        self._replica.confirm_reads(lambda result: self._fire_later(confirmed, result))
        return confirmed

    def _fire_later(self, confirmed: Deferred[bool], result: bool) -> None:
        """Fire `confirmed` in the next reactor iteration, so that startup resumes outside the replica's loop."""
        self._reactor.callLater(0, confirmed.callback, result)
