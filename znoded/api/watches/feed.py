"""Delivers each applied change, once and in order, to all streams that watch it.

Streams that watch the same path form a group. A change is matched by its path and its ancestors, and encoded once per
output format. A group's streams share the encoded bytes: each has only a position in the group's queue. Streams are
written in time slices, so that ten thousand of them do not delay other clients.

A burst of changes never disconnects a client that keeps reading: all streams get to write before a queue fills up.
A stream that starts in the past, or whose member has installed a snapshot, first replays the history up to the feed's
position, and then follows its group's queue. No change is sent twice or skipped.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from itertools import groupby
from operator import attrgetter

from twisted.logger import Logger

from znoded.access.logins import has_removed_user
from znoded.api import errors
from znoded.api.items import text_of
from znoded.api.reads import Reads
from znoded.api.waiting import RETRY_S, Waiting
from znoded.api.watches.hits import HIT_BYTES, Hits, Watched
from znoded.api.watches.lines import EncodedRevision, LiveVisibility
from znoded.api.watches.replay import Replay
from znoded.api.watches.streams import Explain, Group, QueueLimits, Stream
from znoded.common.path_index import PathIndex
from znoded.net.http.backpressure import Unread
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.periodic import Periodic
from znoded.net.reactor.scheduler import scheduler_of
from znoded.server.availability import Availability
from znoded.server.limiter import Limiter
from znoded.server.state import ServerState
from znoded.tree.history.history import Compacted, LargeRevision
from znoded.tree.history.segment import Unreadable

log = Logger()

#: How long the feed runs before it yields to other work.
TIME_SLICE_S = 0.005
#: Changes read from the history at a time.
BATCH_CHANGES = 500
TICK_S = 1.0
#: Ticks between progress lines.
PROGRESS_TICKS = 10


class Feed:
    """Distributes the tree's changes to one member's watch and election streams, and schedules their writes."""

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        limiter: Limiter,
        reactor: Reactor,
        reads: Reads,
        waiting: Waiting,
        explain: Explain,
        unread: Unread,
    ) -> None:
        self._state = state
        self._tree = state.tree
        self._availability = availability
        self._waiting = waiting
        self.reactor = reactor
        self.explain = explain
        self.unread = unread
        self.queue_limits = QueueLimits(state, limiter, unread)
        self.replay = Replay(state, reads, unread)
        #: Up to this revision, all changes are in the queues of the groups.
        self.position = 0
        #: The revision up to which `_follow_moves` has ended the streams of moved tenants.
        self._moves_seen = 0
        self._groups: dict[object, Group] = {}
        self._by_path: dict[Watched, dict[Group, None]] = {}
        self._prefixes = PathIndex()
        #: The groups with lines in their queues.
        self.unwritten: dict[Group, None] = {}
        self._ready: deque[Stream] = deque()
        #: The number of `Stream.write` calls so far.
        self._turns = 0
        #: Queued events, for the delay metric: (value of `_turns` once they are sent, timestamp, count).
        self._unsent: deque[tuple[int, int, int]] = deque()
        self._is_running = False
        #: Whether queueing is paused until the ready streams have written.
        self._is_paused = False
        self._is_advancing_later = False
        self._ticks = 0
        self._access_changes = state.access_changes
        self._divergences = state.divergences
        self._timer = Periodic(reactor, self._tick)

    def start(self) -> None:
        """Start following the tree's changes from the current revision."""
        self.position = self._tree.zxid
        self._waiting.on_applied.append(self.advance)
        self._timer.start(TICK_S, now=False)

    def stop(self) -> None:
        """End all streams."""
        self._timer.stop()
        self._end_all(errors.stopping())

    def __len__(self) -> int:
        return sum(len(group.streams) for group in self._groups.values())

    @property
    def lag(self) -> int:
        """The number of revisions by which the slowest stream lags behind the tree."""
        positions = (stream.reached for group in self._groups.values() for stream in group.streams)
        return self._tree.zxid - min(positions, default=self._tree.zxid)

    # ---- streams and their groups

    def join(self, stream: Stream, key: object, make: Callable[[], Group]) -> Group:
        """Add a stream to the group of identical watches named `key`, and return the group. `make` creates it."""
        group = self._groups.get(key)
        if group is None:
            self.advance()
            group = self._groups[key] = make()
            self._by_path.setdefault((group.path, group.is_prefix), {})[group] = None
            if group.is_prefix:
                self._prefixes.add(group.path)
        group.streams[stream] = None
        return group

    def leave(self, stream: Stream, key: object) -> None:
        """Remove a stream from the group of identical watches named `key`, and drop the group if it is empty."""
        group = self._groups.get(key)
        if group is None or stream not in group.streams:
            return
        del group.streams[stream]
        if not group.streams:
            group.forget_written()
            self.unwritten.pop(group, None)
            del self._groups[key]
            del self._by_path[group.path, group.is_prefix][group]
            if not self._by_path[group.path, group.is_prefix]:
                del self._by_path[group.path, group.is_prefix]
                if group.is_prefix:
                    self._prefixes.discard(group.path)

    def paths(self) -> list[bytes]:
        """Return the keys, prefixes and elections that are being watched."""
        return [path for path, _ in self._by_path]

    def end_streams(self, path: bytes, error: errors.ApiError) -> None:
        """End all streams that watch `path`, sending them `error`."""
        groups = [*self._by_path.get((path, False), ()), *self._by_path.get((path, True), ())]
        for stream in [stream for group in groups for stream in group.streams]:
            stream.end(error)

    def write_later(self, stream: Stream) -> None:
        """Schedule a stream to send its pending events after the streams already waiting, unless it is scheduled."""
        if not stream.is_ready:
            stream.is_ready = True
            self._ready.append(stream)
            self._run_later()

    def count_events(self, group: Group, paths: list[bytes]) -> None:
        """Count the events on `paths` that were queued for some watchers, for the delay metric and `znoded top`."""
        self.time_events(group, len(paths))
        load = self._state.load
        if load.recording.slices:
            load.events(paths, [stream.caller for stream in group.streams])

    def time_events(self, group: Group, count: int) -> None:
        """Start measuring the delivery delay of `count` events that were just queued for a group of watch streams.

        The measurement ends when all writes scheduled so far have run, whether or not the clients have read the events.
        So slow clients and replays of the history do not inflate the metric.
        """
        if self._ready and group.changed_ms is not None:
            self._unsent.append((self._turns + len(self._ready), group.changed_ms, count * len(group.streams)))

    def _run_later(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._schedule(0, self._run)

    def _schedule(self, delay_s: float, step: Callable[[], None]) -> None:
        reactor = self.reactor
        reactor.callLater(delay_s, scheduler_of(reactor).run, step, self)

    def _run(self) -> None:
        """Let the streams passed to `write_later` send their events, in order, for up to `TIME_SLICE_S`."""
        self._is_running = False
        end_s = time.monotonic() + TIME_SLICE_S
        while self._ready:
            stream = self._ready.popleft()
            stream.is_ready = False
            self._turns += 1
            try:
                stream.write()
            except Exception:
                log.failure("internal error while writing to an API stream; closing it")
                stream.end(errors.internal())
            if time.monotonic() > end_s:
                break
        while self._unsent and self._unsent[0][0] <= self._turns:
            _, time_ms, count = self._unsent.popleft()
            self._state.stats.watch_delays.observe(max(0, wall_ms() - time_ms) / 1000, count)
        if self._ready:
            self._run_later()
        else:
            self.unwritten = {group: None for group in self.unwritten if not group.forget_written()}
            if self._is_paused:
                self._is_paused = False
                self.advance()

    # ---- changes

    def advance(self) -> None:
        """Queue newly applied changes for the streams that watch them. Work beyond one time slice is rescheduled."""
        if self._access_changes != self._state.access_changes:
            self._access_changes = self._state.access_changes
            self._end_all(errors.access_changed())
        self._follow_moves()
        if not self._groups:
            self.position = self._tree.zxid
            return
        if self._is_paused:
            return
        end_s = time.monotonic() + TIME_SLICE_S
        touched: dict[Group, None] = {}
        wait_s = 0.0
        while self.position < self._tree.zxid:
            try:
                self.position = self._queue_next(touched, end_s)
            except Compacted:
                # A snapshot has replaced the state, or a revision was larger than the history.
                self.position = self._tree.zxid
                for group in list(self._groups.values()):  # a copy, since ending streams can remove groups
                    group.changed_ms = None
                    group.catch_up()
                break
            except Unreadable:
                wait_s = RETRY_S
                break
            if self._is_paused or time.monotonic() > end_s:
                break
        for group in touched:
            group.changed(self.position)
        if self.position < self._tree.zxid and not (self._is_paused or self._is_advancing_later):
            self._is_advancing_later = True
            self._schedule(wait_s, self._resume)

    def _follow_moves(self) -> None:
        """End the streams that watch a tenant moved to or from this cluster, since such a move produces no events."""
        tree = self._tree
        seen, self._moves_seen = self._moves_seen, tree.zxid
        if tree.tenants is None or tree.tenants.changed_zxid <= seen or not tree.moves.by_name:
            return
        for group in list(self._groups.values()):
            oldest = tree.moves.oldest_revision(group.path, group.is_prefix)
            if oldest > seen:
                has_left = tree.moves.at(group.path).has_left
                error = errors.tenant_moved(text_of(group.path)) if has_left else errors.compacted(oldest)
                for stream in list(group.streams):
                    stream.end(error)

    def _resume(self) -> None:
        self._is_advancing_later = False
        self.advance()

    def _queue_next(self, touched: dict[Group, None], end_s: float) -> int:
        """Queue new changes for their watchers, revision by revision, until time `end_s`. Return the last revision.

        Each group (streams with the same watch) that gets any is added to `touched`. Raises Compacted or Unreadable.
        """
        history, revision, visibility = self._tree.history, self._tree.zxid, LiveVisibility(self._tree)
        try:
            changes = history.changes(self.position, revision, BATCH_CHANGES)
        except LargeRevision as large:
            hits = Hits(self._tree, self._by_path, self._prefixes)
            for step in history.changes_of(large.revision, b"/", hits.wants):
                hits.add(step)
            self._queue(EncodedRevision(large.revision, visibility), hits, touched)
            return large.revision
        for revision, of_revision in groupby(changes, attrgetter("revision")):
            hits = Hits(self._tree, self._by_path, self._prefixes)
            hits.add(reversed(list(of_revision)))
            self._queue(EncodedRevision(revision, visibility), hits, touched)
            if self._is_paused or time.monotonic() > end_s:
                break
        return revision

    def _queue(self, encoded: EncodedRevision, hits: Hits, touched: dict[Group, None]) -> None:
        """Queue `hits`, one revision's watched changes, for each group of watchers, and add those groups to `touched`.

        Once the memory budget is used up, a group reads its changes from the history instead, unless they are small.
        """
        spent_bytes = 0
        for watched, last_first in hits.changes.items():
            changes = last_first[::-1]
            for group in list(self._by_path[watched]):
                group.changed_ms = hits.time_ms
                spent_bytes += len(changes) * HIT_BYTES
                if changes and hits.fits(watched, spent_bytes + encoded.size_bytes):
                    group.queue(encoded, changes)
                    touched[group] = None
                    self._is_paused |= bool(self._ready) and group.is_half_full
                else:
                    group.catch_up()

    # ---- periodic work

    def _tick(self) -> None:
        state = self._state
        if self._divergences != state.divergences:  # the tree was repaired; only `compacted` makes clients reload
            self._divergences = state.divergences
            self._end_all(errors.compacted(self._tree.zxid))
        if self._availability.rejects_clients:
            self._end_all(errors.not_leader())
            return
        self.advance()
        self.replay.forget_unused()
        self._ticks += 1
        for group in list(self._groups.values()):
            if self._ticks % PROGRESS_TICKS == 0:
                group.progress(self.position)
            group.tick()
            if group.identities and has_removed_user(group.identities, state.config.auth):
                for stream in list(group.streams):
                    stream.end(errors.access_changed())

    def _end_all(self, error: errors.ApiError) -> None:
        for group in list(self._groups.values()):
            for stream in list(group.streams):
                stream.end(error)
