"""Streams, and groups of those that watch the same: one queue of encoded lines, and a place in it for each stream."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import islice
from typing import Any, NamedTuple, Protocol

from znoded.api import errors
from znoded.api.calls import Form, Sink
from znoded.api.load import Caller
from znoded.api.watches.lines import EncodedChange, EncodedRevision, line
from znoded.net.http.backpressure import Unread
from znoded.server.limiter import Limiter
from znoded.server.state import ServerState
from znoded.tree.acl import Identities

#: What is written to a stream at a time, but for a longer line, which is sent alone: so it is not copied.
SLICE_BYTES = 128 * 1024
#: A stream that reads nothing for so many ticks of the feed is cut; there is something to read every ten of them.
STALLED_TICKS = 60
_NOTHING = (0, 0, 0, 0, b"")

#: Adds what the tenant rules know to an error, given the operation and the caller's identities.
Explain = Callable[[errors.ApiError, str, Identities], errors.ApiError]


class StreamScheduler(Protocol):
    """The part of the feed that gives streams their turns to write."""

    #: All changes up to this revision are queued.
    position: int
    #: The groups with lines in their queues.
    unwritten: dict[Group, None]

    def write_later(self, stream: Stream) -> None: ...

    def leave(self, stream: Stream, key: object) -> None: ...


class QueueLimits(NamedTuple):
    """Bounds the groups' queues: `state` has the limit for one, `limiter` counts its hits, and `unread` bounds all."""

    state: ServerState
    limiter: Limiter
    unread: Unread


class Stream:
    """Tells one client of the changes after a revision."""

    def __init__(self, feed: StreamScheduler, form: Form, explain: Explain) -> None:
        self._feed = feed
        self._form = form
        self._explain = explain
        self._sink: Any = None
        self._group: Group | None = None
        self._key: object = None
        self.caller = Caller("", ())
        self.is_ready = False
        #: Where the client is: it has all lines of its group before this one, ..
        self.next_line = 0
        #: .. and all changes up to this revision, while it catches up.
        self.position = 0
        #: .. of which the client had read everything up to this one, when it had last read everything.
        self._read = 0
        #: Whether it follows the queue of its group; if not, it reads the history.
        self.is_live = True
        self.stalled_ticks = 0
        self._has_ended = False

    @property
    def reached(self) -> int:
        """The revision up to which its client has been told everything, as far as can be known."""
        if self.is_blocked:
            return self._read
        is_up_to_date = self.is_live and self._group is not None and self.next_line == self._group.end
        return self._feed.position if is_up_to_date else self.position

    @property
    def is_blocked(self) -> bool:
        """Whether there is no use in a turn now: `resumed` asks for one."""
        return self._sink is None or self._sink.blocked

    def open(self, sink: Sink) -> None:
        """Begin to write."""
        self._sink = sink
        self._feed.write_later(self)

    def resumed(self) -> None:
        """The client has read what was sent."""
        self._feed.write_later(self)

    def tick(self) -> None:
        """Count for how long the client has not read."""
        self.stalled_ticks = self.stalled_ticks + 1 if self.is_blocked else 0

    def write(self) -> None:
        """Send what there is for this client."""
        if self._has_ended or self.is_blocked or self._group is None:
            return
        self._read = self.position
        if not self.is_live:
            self._catch_up(self._group)
            return
        lines = self._group.lines_from(self.next_line)
        if lines is None:
            self.end(self._group.too_slow(self))
            return
        data, self.next_line, revision = lines
        if data:
            self._sink.send(data)
            self.position = revision
        if self.next_line < self._group.end:
            self._feed.write_later(self)
        else:
            self.position = self._feed.position

    def end(self, error: errors.ApiError | None = None) -> None:
        """Tell why, if the client can be told, and close."""
        if self._has_ended:
            return
        self._has_ended = True
        self._feed.leave(self, self._key)
        if error is not None and self._sink is not None:
            error = self._explain(error, "watch", self.caller.identities)
            self._sink.send(line(self._form, "error", {"error": error.body}) + self._form.end)
            self._sink.finish()

    def cut(self) -> int:
        """Break off, in the midst of a line, and with it those that keep the same lines waiting: how many those are."""
        cut = {self: None}
        if self._group is not None and self.is_live and not self._has_ended:
            cut |= dict.fromkeys(self._group.waiting(self.next_line))
        for stream in cut:
            stream.end()
            stream._sink.abort()
        if self._group is not None:
            self._group.forget_written()
        return len(cut)

    def fall_behind(self) -> None:
        """What comes next is not in the group's queue: look for it in the history, or in the tree."""
        self.is_live = False
        self._feed.write_later(self)

    def _catch_up(self, group: Group) -> None:
        raise NotImplementedError


class Group:
    """A queue, bounded in bytes: a stream that is so far behind that its next line is gone is cut."""

    def __init__(
        self,
        feed: StreamScheduler,
        limits: QueueLimits,
        path: bytes,
        is_prefix: bool,
        form: Form,
        identities: Identities,
    ) -> None:
        self.path = path
        self.is_prefix = is_prefix
        self._below = path.rstrip(b"/") + b"/"
        self.form = form
        self.identities = identities
        self.streams: dict[Stream, None] = {}
        #: The timestamp of the last watched change, if it is known.
        self.changed_ms: int | None = None
        self._feed = feed
        self._unread = limits.unread
        self._limiter = limits.limiter
        self._limit_bytes = limits.state.limits.queued_bytes_per_connection
        #: Each with the revision up to which all is told with it.
        self._lines: deque[tuple[int, bytes]] = deque()
        self._lines_bytes = 0
        self._first = 0  # the number of the first line in the queue
        self._joined = _NOTHING

    @property
    def watched(self) -> tuple[bytes, bool, Form]:
        """What its streams watch, and how they want it told: without who they are."""
        return self.path, self.is_prefix, self.form

    def watches(self, path: bytes) -> bool:
        """Whether a change of this path is one of those that are watched."""
        return path == self.path or (self.is_prefix and path.startswith(self._below))

    @property
    def is_half_full(self) -> bool:
        """Whether streams that have not had their turn should have it before more is queued."""
        return self._lines_bytes > self._limit_bytes // 2

    @property
    def end(self) -> int:
        """The number of the line that comes next."""
        return self._first + len(self._lines)

    def lines_from(self, number: int) -> tuple[bytes, int, int] | None:
        """The lines from this one on, at most a slice of them, the number of the next and the revision of the last.

        None if they are gone. Streams are mostly at the same place, and share the bytes.
        """
        if number < self._first:
            return None
        begin, following, end, revision, joined = self._joined
        if (begin, end) != (number, self.end):
            lines: list[bytes] = []
            size_bytes = revision = 0
            for reached, encoded in islice(self._lines, number - self._first, None):
                size_bytes += len(encoded)
                if lines and size_bytes > SLICE_BYTES:
                    break
                lines.append(encoded)
                revision = reached
            joined, following = b"".join(lines), number + len(lines)
            self._joined = (number, following, self.end, revision, joined)
        return joined, following, revision

    def append(self, revision: int, encoded: bytes) -> None:
        """Queue a line, with which all is told up to this revision, and have it written to all."""
        if not any(stream.is_live for stream in self.streams):
            return  # they read it in the history
        self._unread.hold(encoded)
        self._lines.append((revision, encoded))
        self._lines_bytes += len(encoded)
        while self._lines_bytes > self._limit_bytes and len(self._lines) > 1:
            self._drop_first()
        self._feed.unwritten[self] = None
        write_later = self._feed.write_later
        for stream in self.streams:
            if not stream.is_blocked:
                write_later(stream)

    def _drop_first(self) -> None:
        _, encoded = self._lines.popleft()
        self._unread.release(encoded)
        self._lines_bytes -= len(encoded)
        self._first += 1

    def forget_written(self) -> bool:
        """Drop the lines that all streams have: whether none is left."""
        least = min((stream.next_line for stream in self.streams if stream.is_live), default=self.end)
        while self._lines and self._first < least:
            self._drop_first()
        self._joined = _NOTHING
        return not self._lines

    def waiting(self, number: int) -> list[Stream]:
        """The streams whose clients do not read, and that keep the lines from this one on, or earlier ones, waiting."""
        blocked = [stream for stream in self.streams if stream.is_live and stream.is_blocked]
        return [stream for stream in blocked if stream.next_line <= number]

    def tick(self) -> None:
        """End the streams whose next line is gone, and those that have not read anything for long."""
        for stream in list(self.streams):
            stream.tick()
            is_behind = stream.is_live and stream.next_line < self._first
            if is_behind or stream.stalled_ticks > STALLED_TICKS:
                stream.end(self.too_slow(stream))

    def too_slow(self, stream: Stream) -> errors.ApiError:
        """Why such a stream ends. The hit of the limit is counted."""
        self._limiter.hit("queued_bytes_per_connection", "an API client", "its stream is ended")
        return errors.slow_reader(stream.position, self._limit_bytes)

    def progress(self, revision: int) -> None:
        """Say that all up to this revision was told."""
        self.append(revision, line(self.form, "progress", {"revision": revision}))

    # ---- what is different between them

    def queue(self, revision: EncodedRevision, changes: list[EncodedChange]) -> None:
        """Those of the changes of one revision that are on paths that the group watches."""
        raise NotImplementedError

    def changed(self, position: int) -> None:
        """All changes up to this one were queued, and there were some."""

    def catch_up(self) -> None:
        """Changes were left out."""
        raise NotImplementedError
