"""Streams that report who leads an application's election (the lock recipe, not Raft's election)."""

from __future__ import annotations

from znoded.api import errors
from znoded.api.calls import Form
from znoded.api.items import contender_fields
from znoded.api.locks.locks import Locks
from znoded.api.reads import has_same_value
from znoded.api.waiting import RETRY_S, Waiting
from znoded.api.watches.feed import Feed
from znoded.api.watches.hits import SMALL_BYTES
from znoded.api.watches.lines import EncodedChange, EncodedRevision, line
from znoded.api.watches.replay import Chunk
from znoded.api.watches.streams import Group, Stream
from znoded.common.lock_queue import Contender
from znoded.tree.acl import Identities
from znoded.tree.tree import Tree


class LeaderGroup(Group):
    """Tracks the leader of one election for the streams that observe it."""

    _feed: Feed

    def __init__(
        self, *, feed: Feed, locks: Locks, tree: Tree, waiting: Waiting, path: bytes, form: Form, identities: Identities
    ) -> None:
        super().__init__(feed, feed.queue_limits, path, True, form, identities)
        self._locks = locks
        self._tree = tree
        self._waiting = waiting
        #: The last announced (leader, whether its value is readable), its znode (shared with the tree) and revision.
        self._leader: tuple[Contender, bool] | None = None
        self._node = b""
        self._revision = feed.position
        self._is_finding_leader = False
        self._announce(locks.queues.holder_now(path), feed.position)

    def queue(self, revision: EncodedRevision, changes: list[EncodedChange]) -> None:
        """Ignore single changes: `changed` finds the leader of the clients' election after each batch of them."""

    def changed(self, position: int) -> None:
        """Tell the watching clients if their election's leader or its value has changed as of revision `position`.

        The election is the lock recipe, not Raft's. A long queue of candidates is scanned in the background.
        """
        try:
            self._locks.require_readable(self.path, self.identities)
        except errors.ApiError as refusal:
            for stream in list(self.streams):
                stream.end(refusal)
            return
        first = self._locks.queues.holder_now(self.path)
        if first is not None or self._locks.queues.now(self.path) is not None:
            self._announce(first, position)
        elif not self._is_finding_leader:
            self._is_finding_leader = True
            self._waiting.spawn(self._find_leader())

    async def _find_leader(self) -> None:
        while self.streams:
            try:
                first = await self._locks.queues.holder(self.path)
            except errors.ApiError:
                await self._waiting.sleep(RETRY_S)
                continue
            self._announce(first, self._feed.position)
            break
        self._is_finding_leader = False

    def catch_up(self) -> None:
        """Tell the watchers if the clients' election has a new leader. Leaders in between are not reported."""
        self.changed(self._feed.position)

    def _announce(self, first: Contender | None, position: int) -> None:
        """Notify the watching clients if their election's leader (`first`) or its value changed as of `position`.

        A small message is queued once for all streams. For a large one, each stream calls `current` when it can write.
        """
        tree, leader, node = self._tree, None, b""
        if first is not None:
            leader = first, tree.may_read(first.path, tree.acls.get(first.path), self.identities)
            node = tree.nodes[first.path]
        before, self._node = self._node, node
        has_new_value = leader is not None and leader[1] and not has_same_value(node, before)
        if leader == self._leader and not has_new_value:
            return
        self._leader, self._revision = leader, position
        if leader is None or len(leader[0].path) + len(node) <= SMALL_BYTES:
            self.append(position, self._line().data)
        else:
            for stream in self.streams:
                stream.fall_behind()
        if self.streams:
            self._feed.count_events(self, [self.path])

    def current(self) -> bytes:
        """Return the encoded message that names the leader of the clients' election. Equal messages are shared."""
        return self._feed.replay.shared((self.form, self._revision, self._leader, self._node), self._line).data

    def _line(self) -> Chunk:
        leader = self._leader and contender_fields(self._leader[0].path, self._node, self._leader[1])
        return Chunk(line(self.form, "leader", {"revision": self._revision, "leader": leader}), self._revision)


class LeaderStream(Stream):
    """Sends one client an election's current leader, and then each change of leader."""

    def __init__(
        self, *, feed: Feed, locks: Locks, tree: Tree, waiting: Waiting, form: Form, path: bytes, identities: Identities
    ) -> None:
        super().__init__(feed, form, feed.explain)
        self._key = ("leader", path, form, identities)
        self._group = feed.join(
            self,
            self._key,
            lambda: LeaderGroup(
                feed=feed, locks=locks, tree=tree, waiting=waiting, path=path, form=form, identities=identities
            ),
        )
        self.is_live = False

    def _catch_up(self, group: Group) -> None:
        """Send the client the current leader of the election that it watches (not Raft's), and then follow changes."""
        assert isinstance(group, LeaderGroup)
        self.is_live, self.next_line, self.position = True, group.end, self._feed.position
        self._sink.send(group.current())
