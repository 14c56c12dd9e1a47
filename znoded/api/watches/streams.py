"""Base classes for the API's watch streams. Streams with the same watch form a group, and share one message queue."""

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

#: The most bytes written to a stream at a time. A longer line is sent alone, which avoids copying it.
SLICE_BYTES = 128 * 1024
#: A stream is ended if its client reads nothing for this many feed ticks. A progress line is sent every ten ticks.
STALLED_TICKS = 60
_NOTHING = (0, 0, 0, 0, b"")

#: Adds any tenant-related cause to an error, given the operation and the caller's identities.
Explain = Callable[[errors.ApiError, str, Identities], errors.ApiError]


class StreamScheduler(Protocol):
    """The methods of the change distributor (`Feed`) that streams call to schedule their writes and to unregister."""

    #: All changes up to this revision are queued.
    position: int
    #: The groups with lines in their queues.
    unwritten: dict[Group, None]

    def write_later(self, stream: Stream) -> None: ...

    def leave(self, stream: Stream, key: object) -> None: ...


class QueueLimits(NamedTuple):
    """Bounds the watch streams' output queues.

    `state.limits` gives the size limit of one queue, `limiter` reports violations, and `unread` limits all together.
    """

    state: ServerState
    limiter: Limiter
    unread: Unread


class Stream:
    """The base class of one client's watch response. It sends what the client has missed, and then live events."""

    def __init__(self, feed: StreamScheduler, form: Form, explain: Explain) -> None:
        self._feed = feed
        self._form = form
        self._explain = explain
        self._sink: Any = None
        self._group: Group | None = None
        self._key: object = None
        self.caller = Caller("", ())
        self.is_ready = False
        #: The number of the next line to send from the group's queue.
        self.next_line = 0
        #: The revision up to which all changes have been sent.
        self.position = 0
        #: The value of `position` when the client last had no unread output.
        self._read = 0
        #: True while the stream follows its group's queue, and False while it catches up.
        self.is_live = True
        self.stalled_ticks = 0
        self._has_ended = False

    @property
    def reached(self) -> int:
        """The revision up to which the client has received all changes, as far as the server can tell."""
        if self.is_blocked:
            return self._read
        is_up_to_date = self.is_live and self._group is not None and self.next_line == self._group.end
        return self._feed.position if is_up_to_date else self.position

    @property
    def is_blocked(self) -> bool:
        """Whether the client's connection cannot take more output now."""
        return self._sink is None or self._sink.blocked

    def open(self, sink: Sink) -> None:
        """Start sending this watch's events to `sink`, the client's connection."""
        self._sink = sink
        self._feed.write_later(self)

    def resumed(self) -> None:
        """Schedule a write, now that the client has read the earlier output."""
        self._feed.write_later(self)

    def tick(self) -> None:
        """Count the consecutive timer ticks, one per second, during which the client has not read its output."""
        self.stalled_ticks = self.stalled_ticks + 1 if self.is_blocked else 0

    def write(self) -> None:
        """Send the client its next batch of queued events or, if the watch is behind, some of what it has missed."""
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
        """Unsubscribe from events. Given an `error`, send it as the last message and close, if the stream is open."""
        if self._has_ended:
            return
        self._has_ended = True
        self._feed.leave(self, self._key)
        if error is not None and self._sink is not None:
            error = self._explain(error, "watch", self.caller.identities)
            self._sink.send(line(self._form, "error", {"error": error.body}) + self._form.end)
            self._sink.finish()

    def cut(self) -> int:
        """Abort this stream, even in the middle of a message, to free memory. Return the number of streams aborted.

        Blocked streams of the same watch that lag at least as far are aborted too, as they retain the same messages.
        """
        cut = {self: None}
        if self._group is not None and self.is_live and not self._has_ended:
            cut |= dict.fromkeys(self._group.blocked_streams(self.next_line))
        for stream in cut:
            stream.end()
            stream._sink.abort()
        if self._group is not None:
            self._group.forget_written()
        return len(cut)

    def fall_behind(self) -> None:
        """Switch from live events to catching up from the history or the tree, because some events were not queued."""
        self.is_live = False
        self._feed.write_later(self)

    def _catch_up(self, group: Group) -> None:
        raise NotImplementedError


class Group:
    """The streams of all clients that watch the same path in the same way, with one shared queue of encoded messages.

    The queue is bounded in bytes. A stream is ended if it lags so far that its next message has been dropped.
    """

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
        #: The queue of (revision that the line brings a stream up to, encoded line).
        self._lines: deque[tuple[int, bytes]] = deque()
        self._lines_bytes = 0
        self._first = 0  # the number of the first line in the queue
        self._joined = _NOTHING

    @property
    def watched(self) -> tuple[bytes, bool, Form]:
        """The (path, is_prefix, output format) of this watch: a cache key that ignores the clients' identities."""
        return self.path, self.is_prefix, self.form

    def watches(self, path: bytes) -> bool:
        """Return whether `path` is the watched path or, for a prefix watch, lies below it."""
        return path == self.path or (self.is_prefix and path.startswith(self._below))

    @property
    def is_half_full(self) -> bool:
        """Whether unsent messages fill over half of their queue, and so should be sent before more are added."""
        return self._lines_bytes > self._limit_bytes // 2

    @property
    def end(self) -> int:
        """The number that the next appended line will get."""
        return self._first + len(self._lines)

    def lines_from(self, number: int) -> tuple[bytes, int, int] | None:
        """Return up to `SLICE_BYTES` of lines from line `number` on, as (data, next line number, last revision).

        Return None if that line has been dropped. The result is cached, since most streams are at the same line.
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
        """Queue an encoded message, which covers the changes up to `revision`, and schedule the streams to send it."""
        if not any(stream.is_live for stream in self.streams):
            return  # all streams are catching up, and do not read the queue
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
        """Drop the queued messages that no stream still has to send, and return whether none are left."""
        first_needed = min((stream.next_line for stream in self.streams if stream.is_live), default=self.end)
        while self._lines and self._first < first_needed:
            self._drop_first()
        self._joined = _NOTHING
        return not self._lines

    def blocked_streams(self, number: int) -> list[Stream]:
        """Return the streams that keep queued message `number` in memory because their client is not reading."""
        blocked = [stream for stream in self.streams if stream.is_live and stream.is_blocked]
        return [stream for stream in blocked if stream.next_line <= number]

    def tick(self) -> None:
        """End the streams that fell so far behind that the queue overflowed, or whose client has stopped reading."""
        for stream in list(self.streams):
            stream.tick()
            is_behind = stream.is_live and stream.next_line < self._first
            if is_behind or stream.stalled_ticks > STALLED_TICKS:
                stream.end(self.too_slow(stream))

    def too_slow(self, stream: Stream) -> errors.ApiError:
        """Record that a client reads its watch too slowly, and return the slow_reader error to end its stream with."""
        self._limiter.hit("queued_bytes_per_connection", "an API client", "its stream is ended")
        return errors.slow_reader(stream.position, self._limit_bytes)

    def progress(self, revision: int) -> None:
        """Queue a progress line, which tells clients that they have all changes up to `revision`."""
        self.append(revision, line(self.form, "progress", {"revision": revision}))

    # ---- hooks for subclasses

    def queue(self, revision: EncodedRevision, changes: list[EncodedChange]) -> None:
        """Queue what this watch's clients should be sent for one revision's `changes`. Subclasses implement this."""
        raise NotImplementedError

    def changed(self, position: int) -> None:
        """Called once all changes up to the revision `position` were passed to `queue`. Does nothing by default."""

    def catch_up(self) -> None:
        """Called when changes could not be queued. The subclass must send its clients what they have missed."""
        raise NotImplementedError
