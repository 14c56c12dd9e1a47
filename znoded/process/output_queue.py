"""Writes to something outside the process from a thread, so that a stalled reader or a hung mount freezes nothing.

Each destination has a bounded queue. What does not fit is dropped and counted, and a notice later marks the gap.
Only a caller whose lines must not be lost, which is the audit log, waits for room instead.
"""

from __future__ import annotations

import atexit
import io
import math
import os
import select
import stat
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TextIO

from twisted.logger import Logger

from znoded.common.metrics.metric import SUM, Metric, counter, gauge
from znoded.net.blocking import has_stop_signal

#: A queue takes entries until it holds this much. Each counts as its text and `ENTRY_BYTES`.
MAX_QUEUED_BYTES = 16 << 20
ENTRY_BYTES = 128
#: Consecutive texts are joined into one write, up to this size.
BATCH_BYTES = 64 << 10
#: The limits of `hand_over`: its longest wait, and the share of all time that it may spend waiting.
MAX_HAND_OVER_S = 0.1
HAND_OVER_SHARE = 0.25
#: At an exit, a destination is given up after `STALLED_S` without progress, and a slow one after `MAX_FINISH_S`.
STALLED_S = 3.0
MAX_FINISH_S = 20.0
#: An idle thread ends after this time. That of the server's log stays: a fatal error may leave no room for a new one.
IDLE_S = 1.0
#: The interval at which a wait without a limit looks for room in the queue, and for a stop signal.
CHECK_S = 0.02
#: The names of the queues that have metrics.
SERVER_LOG, AUDIT_LOG = "log", "audit"

#: Lines of text for the queue's `write`, or a call to make in the queue's thread.
Work = str | Callable[[], object]
#: Writes text, and calls its second argument whenever a part was accepted. Raises an exception if the text is lost.
Write = Callable[[str, Callable[[], None]], None]

log = Logger()
_queues: list[OutputQueue] = []


@dataclass(slots=True)
class _Entry:
    #: None stands for `lines` dropped lines.
    work: Work | None
    lines: int
    size_bytes: int


class OutputQueue:
    """A bounded queue, and the thread that works it off in order. Any thread or signal handler may add to it."""

    def __init__(self, name: str, write: Write | None = None, notice: Callable[[int], Work] | None = None) -> None:
        """`write` is needed if texts are queued. `notice(count)` makes the line that stands for dropped lines."""
        self.name = name
        self.dropped_lines = 0
        #: The lines that are queued or being written.
        self.waiting_lines = 0
        self._write = write
        self._notice = notice
        self._changed = threading.Condition()  # its lock is reentrant: Twisted logs in signal handlers
        self._entries: deque[_Entry] = deque()
        self._queued_bytes = 0
        #: The dropped lines at the thread's place in the queue, and those that a notice has reported.
        self._gap_lines = self._reported_lines = 0
        self._is_idle = True
        self._is_behind = False
        self._progress_s = self._credited_s = time.monotonic()
        self._credit_s = MAX_HAND_OVER_S
        self._finish_by_s = math.inf
        self._is_started = False
        self._thread: threading.Thread | None = None
        _queues.append(self)

    def start(self) -> None:
        """Begin to write. Until then entries only collect, since no thread survives a fork."""
        with self._changed:
            self._is_started = True
            self._wake_thread()

    def _wake_thread(self) -> None:
        if self._thread:
            self._changed.notify_all()
        elif self._is_started and self._entries:
            self._note_progress()
            self._thread = threading.Thread(target=self._run, name=f"{self.name} output", daemon=True)
            try:
                self._thread.start()
            except RuntimeError:  # there are no more threads; the next entry tries again
                self._thread = None

    def put(self, work: Work, size_bytes: int = 0, *, waits: bool = False) -> None:
        """Queue `work`. If the queue is full, drop it, or wait for room if `waits`.

        A call counts as one line, and keeps `size_bytes` alive.
        """
        if sys.is_finalizing():  # the thread is frozen, perhaps with the lock
            return
        lines, size_bytes = (work.count("\n"), len(work)) if isinstance(work, str) else (1, size_bytes)
        with self._changed:
            if waits:
                self._wait_until(lambda: self._queued_bytes < MAX_QUEUED_BYTES)
            if self._is_idle:
                self._is_idle = False
                self._note_progress()
            if self._queued_bytes < MAX_QUEUED_BYTES:
                self._queued_bytes += size_bytes + ENTRY_BYTES
                self.waiting_lines += lines
                self._entries.append(_Entry(work, lines, size_bytes + ENTRY_BYTES))
            else:
                self.dropped_lines += lines
                if self._entries[-1].work is not None:
                    self._entries.append(_Entry(None, 0, 0))
                self._entries[-1].lines += lines
            self._wake_thread()

    def hand_over(self, *, waits: bool = False) -> None:
        """Give the thread a moment to write what is queued, so that a crash or SIGKILL right afterwards loses nothing.

        A destination that misses the moment is not waited for again until it has caught up, unless `waits` lifts the
        limit. After `finish`, this waits as `finish` does, because twistd logs a last line and then kills its process.
        """
        if not self._can_wait():
            return
        if self._finish_by_s < math.inf:
            self._wait_while_it_advances()
            return
        with self._changed:
            if waits:
                self._wait_until(lambda: self._is_idle)
            elif not self._is_behind:
                now_s = time.monotonic()
                credit_s = min(self._credit_s + (now_s - self._credited_s) * HAND_OVER_SHARE, MAX_HAND_OVER_S)
                self._is_behind = not self._changed.wait_for(lambda: self._is_idle, credit_s)
                self._credit_s, self._credited_s = credit_s - (time.monotonic() - now_s), now_s

    def finish(self, by_s: float) -> None:
        """Before an exit, wait until all is written, the destination stalls, or the monotonic clock reaches `by_s`."""
        is_first = self._finish_by_s == math.inf
        self._finish_by_s = min(self._finish_by_s, by_s)
        self.start()
        if self._can_wait():
            self._wait_while_it_advances()
        if is_first:
            self._log_loss(self.waiting_lines + self.dropped_lines - self._reported_lines)

    def _log_loss(self, count: int) -> None:
        if count and self.name == AUDIT_LOG:
            text = "dropped {count} lines of the audit log: its file was too slow, or could not be written"
            log.error(text, event="audit_lines_dropped", count=count)

    def _can_wait(self) -> bool:
        return not sys.is_finalizing() and self._thread not in (None, threading.current_thread())

    def _wait_until(self, is_ready: Callable[[], bool]) -> None:
        """Wait without a limit, holding `_changed`. After a stop signal, a stalled destination is given up."""
        while not is_ready() and self._can_wait():
            if has_stop_signal() and time.monotonic() - self._progress_s > STALLED_S:
                return
            self._changed.wait(CHECK_S)

    def _wait_while_it_advances(self) -> None:
        with self._changed:
            while not self._is_idle:
                left_s = min(self._progress_s + STALLED_S, self._finish_by_s) - time.monotonic()
                if left_s <= 0:
                    return
                self._changed.wait(left_s)

    def _note_progress(self) -> None:
        self._progress_s = time.monotonic()

    # ---- in the thread

    def _run(self) -> None:
        while taken := self._take():
            work, lines = taken
            if work is None:
                self._gap_lines += lines
                self._report_gap()
                continue
            self._report_gap()
            is_done = self._do(work)
            with self._changed:
                self.waiting_lines -= lines
                if not is_done:
                    self.dropped_lines += lines
                    self._gap_lines += lines

    def _take(self) -> tuple[Work | None, int] | None:
        """Wait for the next entry, and return its work and number of lines, or None to end. Texts are joined."""
        entries = self._entries
        with self._changed:
            if not entries:
                self._is_idle, self._is_behind = True, False
                self._changed.notify_all()
                if not self._changed.wait_for(lambda: entries, None if self.name == SERVER_LOG else IDLE_S):
                    self._thread = None
                    return None
            first = entries.popleft()
            work, lines, size_bytes = first.work, first.lines, first.size_bytes
            if isinstance(work, str):
                texts = [work]
                while entries and size_bytes < BATCH_BYTES and isinstance(text := entries[0].work, str):
                    entry = entries.popleft()
                    texts.append(text)
                    lines += entry.lines
                    size_bytes += entry.size_bytes
                work = "".join(texts)
            self._queued_bytes -= size_bytes
            return work, lines

    def _report_gap(self) -> None:
        if (count := self._gap_lines) and self._notice and self._do(self._notice(count)):
            self._gap_lines = 0
            self._reported_lines += count
            self._log_loss(count)

    def _do(self, work: Work) -> bool:
        """Write the text or make the call, and return whether that succeeded."""
        try:
            if isinstance(work, str):
                assert self._write is not None
                self._write(work, self._note_progress)
            else:
                work()
        except MemoryError:
            raise
        except Exception:  # such as a closed pipe or a full disk; there may be no log left to say so
            return False
        finally:
            self._note_progress()
        return True


def write_lines(descriptor: int, data: bytes, on_progress: Callable[[], None]) -> None:
    """Write all of `data`, for as long as that takes. Raises OSError.

    A file gets one write. Anything else gets whole lines in pieces of PIPE_BUF, which other writers cannot split, and
    which show that a slow reader still reads.
    """
    piece_bytes = len(data) if stat.S_ISREG(os.fstat(descriptor).st_mode) else select.PIPE_BUF
    start = 0
    while start < len(data):
        end = data.rfind(b"\n", start, start + piece_bytes) + 1 or start + piece_bytes
        try:
            start += os.write(descriptor, data[start:end])
        except BlockingIOError:  # a process that shares the descriptor has made it non-blocking
            poll = select.poll()
            poll.register(descriptor, select.POLLOUT)
            poll.poll()
        else:
            on_progress()


def write_to_stream(stream: TextIO, text: str, on_progress: Callable[[], None]) -> None:
    """Write to a stream's descriptor. Its buffer is bypassed, because Python would wait for that at the exit."""
    try:
        descriptor = stream.fileno()
    except io.UnsupportedOperation:  # a program that calls `main` has redirected the stream to memory
        stream.write(text)
    else:
        write_lines(descriptor, text.encode(stream.encoding, "backslashreplace"), on_progress)


@atexit.register
def finish_output(limit_s: float = MAX_FINISH_S) -> None:
    """Before an exit, write what all queues hold, within `limit_s`. The server's log is last, to report the audit's."""
    by_s = time.monotonic() + limit_s
    for queue in sorted(_queues, key=lambda each: each.name == SERVER_LOG):
        queue.finish(by_s)


def output_metrics() -> Iterator[Metric]:
    """Yield how many lines of the server's log and of the audit file wait, and how many were dropped."""
    for name in (SERVER_LOG, AUDIT_LOG):
        dropped = sum(each.dropped_lines for each in _queues if each.name == name)
        waiting = sum(each.waiting_lines for each in _queues if each.name == name)
        yield counter("log_lines_dropped", dropped, "lines", "Log lines that were lost", SUM, output=name)
        yield gauge("log_lines_waiting", waiting, "lines", "Log lines that are not written yet", SUM, output=name)
