"""Receives a snapshot from the leader. Chunks arrive on the reactor, and a thread writes them to disk."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, cast

import lmdb
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from znoded.jute.primitives import JuteError
from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.messages import InstallSnapshot
from znoded.zab_raft.peers.acceptor import Incoming
from znoded.zab_raft.peers.incoming_state import IncomingState
from znoded.zab_raft.peers.snapshot_wire import (
    CHUNK_BYTES_LIMIT,
    Part,
    decode_header,
    encode_part,
    encode_position,
    encode_stored,
    part_of,
)

SEND_QUEUE_BYTES = 1 << 20
#: The limit for unwritten chunks. It must hold the sender's `WINDOW_BYTES` plus one chunk of `CHUNK_BYTES_LIMIT`.
WAITING_BYTES_LIMIT = 64 << 20
#: The interval between progress reports to the sender, while there is progress. Far below the sender's `GIVE_UP_S`.
REPORT_S = 2.0

log = Logger()


class _Stopped(Exception):
    """Raised in the writer thread to abort work for a closed connection, which frees the thread for the next one."""


class SnapshotHandler(Protocol):
    """The callbacks of a `PeerHandler` for incoming snapshots."""

    def wants_snapshot(self, message: InstallSnapshot) -> bool:
        """Return whether to accept this snapshot from a leader. False while an earlier snapshot is being installed."""

    def snapshot_arrived(self, message: InstallSnapshot, path: str) -> None:
        """Called when a complete snapshot is durable in `path`, ready to install. Must pass `message` to Raft."""


class SnapshotReceiver:
    """Receives a snapshot over one connection, and stores it in the directory `path`.

    `raft_id` is this member's id. `pool` must have a single thread, so that successive receivers never overlap.
    """

    def __init__(
        self,
        reactor: Reactor,
        pool: ThreadPool,
        connection: Incoming,
        raft_id: int,
        path: str,
        handler: SnapshotHandler,
    ) -> None:
        self._reactor = reactor
        self._pool = pool
        self._connection = connection
        self._raft_id = raft_id
        self._path = path
        self._handler = handler
        self._message: InstallSnapshot | None = None
        self._state: IncomingState | None = None
        self._waiting: list[bytes] = []
        self._waiting_bytes = 0
        self._stored = self._durable = 0
        self._advanced = False
        self._working = False
        self._at_end = False
        self._stopped = False
        connection.open(SEND_QUEUE_BYTES, CHUNK_BYTES_LIMIT, self._received)
        connection.on_bytes = self._bytes_arrived
        self._timer = reactor.callLater(REPORT_S, self._report)

    def stop(self) -> None:
        """Abort the transfer and close the connection. Stored chunks are kept, so that the next attempt can resume."""
        if self._timer.active():
            self._timer.cancel()
        if not self._stopped:
            self._stopped = True
            self._waiting.clear()
            self._connection.close()
            self._pool.callInThread(self._close)

    def _bytes_arrived(self, _size_bytes: int) -> None:
        self._advanced = True

    def _stepped(self) -> None:
        """Note that storing the snapshot has advanced. Runs in the writer thread; raises `_Stopped` after an abort."""
        if self._stopped:
            raise _Stopped
        self._advanced = True

    def _report(self) -> None:
        if self._stopped:
            return
        self._timer = self._reactor.callLater(REPORT_S, self._report)
        if self._advanced and self._message is not None:
            self._advanced = False
            self._connection.send(encode_stored(self._durable))

    def _received(self, payload: bytes) -> None:
        part = part_of(payload)
        if self._message is None and part is Part.HEADER:
            self._begin(decode_header(payload))
        elif self._state is not None and not self._at_end and part is Part.CHUNK:
            self._waiting.append(payload)
            self._waiting_bytes += len(payload)
            if self._waiting_bytes > WAITING_BYTES_LIMIT:
                raise JuteError("more of a snapshot than was asked for")
            self._write()
        elif self._state is not None and not self._at_end and part is Part.END:
            self._at_end = True
            self._write()
        else:
            raise JuteError(f"{part.name} where it does not belong in a snapshot")

    def _begin(self, message: InstallSnapshot) -> None:
        sender = self._connection.hello.identity
        if (message.sender, message.to) != (sender.raft_id, self._raft_id):
            raise JuteError(f"a snapshot from {message.sender} for {message.to} came from {sender.raft_id}")
        self._message = message
        if not self._handler.wants_snapshot(message):
            self._connection.send(encode_part(Part.REFUSED, b"it is not wanted"))
            self._stopped = True
            self._connection.close_when_sent()
            return
        snapshot = message.snapshot
        log.info(
            "receiving the snapshot at index {index} from member {number}", number=sender.number, index=snapshot.index
        )
        self._work(lambda: self._open(snapshot.index, snapshot.term, sender.incarnation), self._opened)

    def _opened(self) -> None:
        assert self._state is not None
        self._connection.send(encode_position(self._state.table, self._state.key))

    def _write(self) -> None:
        """Write all queued chunks in one transaction, unless a write is running. At the end, finish the snapshot."""
        if self._working or self._stopped:
            return
        if self._waiting:
            payloads, self._waiting, self._waiting_bytes = self._waiting, [], 0
            self._stored += len(payloads)
            state = cast(IncomingState, self._state)
            self._work(lambda: state.write(payloads), self._written)
        elif self._at_end:
            self._work(cast(IncomingState, self._state).finish, self._finished)

    def _written(self) -> None:
        self._durable = self._stored
        self._connection.send(encode_stored(self._durable))
        self._write()

    def _finished(self) -> None:
        assert self._message is not None
        self._stopped = True
        self._connection.send(encode_part(Part.DONE))
        self._handler.snapshot_arrived(self._message, self._path)

    def _work(self, task: Callable[[], None], then: Callable[[], None]) -> None:
        self._working = True
        done = deferToThreadPool(self._reactor, self._pool, task)
        done.addCallbacks(lambda _: self._done(then), self._failed)

    def _done(self, then: Callable[[], None]) -> None:
        self._working = False
        if not self._stopped:
            then()

    def _failed(self, failure: Failure) -> None:
        self._working = False
        if self._stopped:
            return
        if failure.check(JuteError):
            self._connection.refuse(failure.getErrorMessage())
        elif failure.check(lmdb.Error, OSError):
            log.error("the snapshot cannot be stored in {path}: {error}", path=self._path, error=failure.value)
        else:
            log.failure("internal error while receiving a snapshot", failure)
        self.stop()

    def _open(self, index: int, term: int, incarnation: bytes) -> None:
        self._state = IncomingState(self._path, index, term, incarnation, on_step=self._stepped)

    def _close(self) -> None:
        if self._state is not None:
            self._state.close()
