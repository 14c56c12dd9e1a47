"""Streams a checkpoint to a lagging member, with flow control. A thread reads the checkpoint in small slices."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from znoded.common.backoff import Backoff
from znoded.jute.primitives import JuteError
from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.messages import InstallSnapshot
from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.peers.dialler import Dialled
from znoded.zab_raft.peers.link import FIRST_PAUSE_S, LONGEST_PAUSE_S
from znoded.zab_raft.peers.snapshot_wire import (
    Part,
    decode_position,
    decode_stored,
    encode_chunk,
    encode_header,
    encode_part,
    part_of,
)
from znoded.zab_raft.storage.increment import yield_gil

#: The approximate size of a chunk.
CHUNK_BYTES = 256 << 10
#: The maximum number of chunks in flight: sent, but not yet stored by the receiver.
WINDOW_CHUNKS = 16
#: Sending pauses at this many bytes in flight. This plus the largest chunk must fit into the queues of both ends.
WINDOW_BYTES = 16 << 20
SLICE_ITEMS = 128
RESPONSE_BYTES_LIMIT = 4096
QUEUE_BYTES_LIMIT = 64 << 20
#: A transfer is aborted after this long without progress.
GIVE_UP_S = 20.0
#: After this many consecutive connections that stored nothing, only a stored chunk counts as progress.
FRUITLESS_CONNECTIONS = 5

log = Logger()


class SnapshotSource(Protocol):
    """A read transaction on a checkpoint. Only one thread may use it at a time, and its last user must close it."""

    index: int
    term: int

    def tables(self) -> list[bytes]:
        """Return the names of the checkpoint's key-value tables."""

    def items(self, table: bytes, after: bytes, count: int, max_bytes: int) -> list[tuple[bytes, bytes]]:
        """Return up to `count` (key, value) pairs of a table in key order, starting after the key `after`.

        Stops early once the pairs total `max_bytes`.
        """

    def close(self) -> None:
        """Stop reading the checkpoint, and release the database's read transaction."""


class StreamEvents(Protocol):
    """Callbacks for the progress of an outgoing snapshot transfer."""

    def snapshot_progressed(self, raft_id: int) -> None:
        """Called when the snapshot transfer to a member has made progress."""

    def snapshot_finished(self, raft_id: int, delivered: bool) -> None:
        """Called when the snapshot transfer to a member has succeeded or failed. The stream closes its source."""


class ChunkReader:
    """Reads a checkpoint as a sequence of encoded chunks, table by table. Blocks, so it runs in a thread."""

    def __init__(self, source: SnapshotSource) -> None:
        self._source = source
        self._tables = sorted(source.tables())
        self.seek(b"", b"")

    def seek(self, table: bytes, key: bytes) -> None:
        """Continue reading after `key` in `table`. An empty table and key mean the beginning."""
        self._left = [each for each in self._tables if each >= table]
        self._key = key

    @property
    def position(self) -> tuple[bytes, bytes]:
        """The table and the last key of the most recently read chunk."""
        return self._left[0], self._key

    def next(self) -> bytes | None:
        """Return the next chunk as an encoded frame, or None at the end."""
        while self._left:
            items = self._items()
            if items:
                self._key = items[-1][0]
                return encode_chunk(self._left[0], items)
            self._left.pop(0)
            self._key = b""
        return None

    def _items(self) -> list[tuple[bytes, bytes]]:
        """Read about `CHUNK_BYTES` of items from the current table. A large last item may far exceed that size."""
        items: list[tuple[bytes, bytes]] = []
        size_bytes, key = 0, self._key
        while size_bytes < CHUNK_BYTES:
            slice_ = self._source.items(self._left[0], key, SLICE_ITEMS, CHUNK_BYTES - size_bytes)
            if not slice_:
                break
            items += slice_
            size_bytes += sum([len(key) + len(value) for key, value in slice_])
            key = slice_[-1][0]
            yield_gil()
        return items


class SnapshotStream:
    """Sends one checkpoint to one member. If the connection is lost, it reconnects and resumes.

    `dial` opens a connection. The stream closes `source` when it ends. A `bytes_per_second` of 0 means no rate limit.
    """

    def __init__(
        self,
        reactor: Reactor,
        pool: ThreadPool,
        dial: Callable[[], Deferred[Dialled]],
        *,
        message: InstallSnapshot,
        source: SnapshotSource,
        bytes_per_second: int,
        events: StreamEvents,
        random: Callable[[], float],
    ) -> None:
        self._reactor = reactor
        self._pool = pool
        self._dial = dial
        self._message = message
        self._source = source
        self._bytes_per_second = bytes_per_second
        self._events = events
        self._backoff = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S, random)
        self._reader: ChunkReader | None = None
        self._connection: Dialled | None = None
        self._dialling: Deferred[Any] | None = None
        self._pause: IDelayedCall | None = None
        self._position = (b"", b"")  # the resume position that the receiver reported last
        self._seek: tuple[bytes, bytes] | None = None
        self._reading = False
        self._read_all = False
        self._sent_chunks = 0
        self._unstored_sizes_bytes: deque[int] = deque()  # of the chunks sent and not stored yet, oldest first
        self._next_send_s = 0.0
        self._stopped = False
        self._stored_bytes = 0
        self._fruitless_connections = 0
        self._progressed_s = reactor.seconds()
        self._deadline = reactor.callLater(GIVE_UP_S, self._check_progress)

    def start(self) -> None:
        """Connect to the member, and start or resume the transfer."""
        self._pause = None
        self._dialling = self._dial()
        self._dialling.addCallbacks(self._opened, self._try_again)

    def stop(self) -> None:
        """Abort the transfer without calling `snapshot_finished`."""
        if self._stopped:
            return
        self._stopped = True
        for call in (self._pause, self._deadline):
            if call is not None and call.active():
                call.cancel()
        if self._dialling is not None:
            self._dialling.cancel()
        if self._connection is not None:
            self._connection.close()
        if not self._reading:
            self._source.close()

    def _opened(self, connection: Dialled) -> None:
        self._dialling = None
        self._connection = connection
        self._seek, self._read_all = None, True  # read nothing until the receiver reports its position
        connection.open(QUEUE_BYTES_LIMIT, RESPONSE_BYTES_LIMIT, self._response_received)
        connection.on_ended = lambda by_other: self._lost()
        connection.send(encode_header(self._message))

    def _response_received(self, payload: bytes) -> None:
        part = part_of(payload)
        if part is Part.POSITION and self._stored_bytes and decode_position(payload) == (b"", b""):
            self._finish(False)  # the receiver discarded everything, perhaps as corrupt: retry with a newer checkpoint
        elif part is Part.POSITION:
            self._seek, self._read_all = decode_position(payload), False
            self._sent_chunks = 0
            self._unstored_sizes_bytes.clear()
            if self._seek != self._position:  # a receiver that cannot store anything keeps reporting the same position
                self._position = self._seek
                self._progressed()
            else:
                self._events.snapshot_progressed(self._message.to)
                self._pump()
        elif part is Part.STORED:
            unstored_chunks = max(0, self._sent_chunks - decode_stored(payload))
            if len(self._unstored_sizes_bytes) > unstored_chunks:
                while len(self._unstored_sizes_bytes) > unstored_chunks:
                    self._stored_bytes += self._unstored_sizes_bytes.popleft()
                self._progressed()
            elif self._fruitless_connections < FRUITLESS_CONNECTIONS:  # still receiving a chunk, or verifying
                self._progressed_s = self._reactor.seconds()
                self._events.snapshot_progressed(self._message.to)
        elif part is Part.DONE:
            self._finish(True)
        elif part is Part.REFUSED:
            log.info("raft id {raft_id} declined the snapshot: {why}", raft_id=self._message.to, why=payload[1:])
            self._finish(False)
        else:
            raise JuteError(f"{part.name} where it does not belong in a snapshot")

    def _progressed(self) -> None:
        self._backoff.reset()
        self._progressed_s, self._fruitless_connections = self._reactor.seconds(), 0
        self._events.snapshot_progressed(self._message.to)
        self._pump()

    def _pump(self) -> None:
        """Start reading the next chunk to send, if the flow control window and the rate limit allow it."""
        if self._connection is None or self._stopped or self._reading or self._read_all:
            return
        if len(self._unstored_sizes_bytes) >= WINDOW_CHUNKS or sum(self._unstored_sizes_bytes) >= WINDOW_BYTES:
            return
        if self._pause is not None and self._pause.active():
            return
        wait_s = self._next_send_s - self._reactor.seconds()
        if wait_s > 0:
            self._pause = self._reactor.callLater(wait_s, self._pump)
            return
        self._reading = True
        seek, self._seek = self._seek, None
        reading = deferToThreadPool(self._reactor, self._pool, self._read, seek)
        reading.addCallbacks(self._send_chunk, self._read_failed)

    def _read(self, seek: tuple[bytes, bytes] | None) -> bytes | None:
        if self._reader is None:
            self._reader = ChunkReader(self._source)
        if seek is not None:
            self._reader.seek(*seek)
        return self._reader.next()

    def _send_chunk(self, chunk: bytes | None) -> None:
        self._reading = False
        if self._stopped:
            self._source.close()
            return
        if self._connection is None or self._read_all or self._seek is not None:
            self._pump()  # discard the chunk: it was read for a connection that is now lost
        elif chunk is None:
            self._read_all = True
            self._connection.send(encode_part(Part.END))
        else:
            self._sent_chunks += 1
            self._unstored_sizes_bytes.append(len(chunk))
            self._connection.send(chunk)
            if self._bytes_per_second:
                now_s = self._reactor.seconds()
                self._next_send_s = max(now_s, self._next_send_s) + len(chunk) / self._bytes_per_second
            self._pump()

    def _read_failed(self, failure: Failure) -> None:
        self._reading = False
        if self._stopped:
            self._source.close()
            return
        text = "cannot read the checkpoint for the snapshot to raft id {raft_id}: {error}"
        if failure.check(CheckpointFailed):
            log.error(text, raft_id=self._message.to, error=failure.value)
        else:
            log.failure(text, failure, raft_id=self._message.to, error=failure.value)
        self._finish(False)

    def _lost(self) -> None:
        self._connection = None
        self._fruitless_connections += 1
        if not self._stopped:
            self._try_again()

    def _try_again(self, failure: Failure | None = None) -> None:
        self._dialling = None
        if self._stopped:
            return
        if self._pause is not None and self._pause.active():
            self._pause.cancel()
        self._pause = self._reactor.callLater(self._backoff.next(), self.start)

    def _check_progress(self) -> None:
        left_s = self._silent_until_s() + GIVE_UP_S - self._reactor.seconds()
        if left_s > 0:
            self._deadline = self._reactor.callLater(min(left_s, GIVE_UP_S), self._check_progress)
        else:
            self._give_up()

    def _silent_until_s(self) -> float:
        """Return the time from which the transfer's no-progress timeout counts.

        That is the time of the last progress. It is moved later while the rate limit delays sending.
        """
        if self._fruitless_connections >= FRUITLESS_CONNECTIONS:
            return self._progressed_s
        return max(self._progressed_s, self._next_send_s)

    def _give_up(self) -> None:
        log.warn("the snapshot transfer to raft id {raft_id} timed out; aborting it", raft_id=self._message.to)
        self._finish(False)

    def _finish(self, delivered: bool) -> None:
        self.stop()
        self._events.snapshot_finished(self._message.to, delivered)
