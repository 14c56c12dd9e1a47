"""Sends the requests of all locks on one Kazoo client, a few at a time and by priority.

Kazoo writes a byte to a wake-up socket for each request, and a few hundred unsent requests fill that socket. A thread
that sends another request then blocks, and under gevent a second blocked sender gets an error. Kazoo's queue is also
FIFO, so a backlog would delay the requests that renew leases.
"""

from __future__ import annotations

import heapq
import itertools
import logging
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from enum import Enum, auto
from typing import Any

from kazoo.exceptions import ConnectionLoss
from kazoo.protocol.states import KazooState, KeeperState

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.forks import Origin
from znoded.recipes.clock import Event

#: The maximum number of requests in flight. Lease confirmations may exceed it.
WINDOW = 48
#: How often the dispatcher checks for a closed client, since Kazoo calls no listener when a disconnected client is
#: closed. The dispatcher's thread also exits after being idle for this long.
POLL_S = 1.0

log = logging.getLogger("znoded.recipes")
#: A function that sends requests with Kazoo's `_async` methods, and returns their async results.
Send = Callable[[], list[Any]]


def session_id(client: KazooLike) -> int | None:
    """Return the client's session id, or None while it is not connected."""
    identity = client.client_id
    return identity[0] if identity else None


class Priority(Enum):
    """The priority of a request, highest first."""

    CONFIRMATION = auto()
    #: Watching the znodes of a lease, and deleting a contender.
    UPKEEP = auto()
    NORMAL = auto()


class Reply:
    """A future for a request's result. Unlike Kazoo's, it supports thousands of callbacks and runs each once."""

    def __init__(self) -> None:
        self.is_done = False
        self.values: list[Any] = []
        self.error: BaseException | None = None
        #: `Dispatcher.epoch` and the session when the request was sent.
        self.epoch = -1
        self.session: int | None = None
        self._callbacks: deque[Callable[[Reply], object]] = deque()

    def then(self, callback: Callable[[Reply], object]) -> None:
        """Call `callback` when the reply is complete, or now if it already is. The callback must not block."""
        self._callbacks.append(callback)
        if self.is_done:
            self._call_back()

    def finish(self, values: list[Any], error: BaseException | None = None) -> None:
        """Set the values or the error, and run the callbacks. Later calls are ignored."""
        if not self.is_done:
            self.values, self.error, self.is_done = values, error, True
            self._call_back()

    def result(self) -> Any:
        """Return the result of the last request in this batch, or raise the first error if any of them failed."""
        if self.error is not None:
            raise self.error
        return self.values[-1]

    def _call_back(self) -> None:
        while True:
            try:
                callback = self._callbacks.popleft()
            except IndexError:
                return
            try:
                callback(self)
            except Exception:
                log.exception("a reply could not be handled")


#: A coroutine that yields requests to send or replies to wait for, and is resumed with each completed reply.
Steps = Generator[Send | Reply, Reply, None]


class Dispatcher:
    """Sends queued requests by priority while the client is connected. Its thread runs only while there is work."""

    def __init__(self, client: KazooLike) -> None:
        #: Incremented whenever the connection or the session is lost, which also drops all watches.
        self.epoch = 0
        self._client = client
        self._origin = Origin()
        self._guard = threading.Lock()
        self._wake: Event = client.handler.event_object()
        self._queues: dict[Priority, OrderedDict[Reply, Send]] = {each: OrderedDict() for each in Priority}
        self._sent: dict[Reply, list[Any]] = {}
        self._after_loss: dict[Callable[[], object], None] = {}
        #: A heap of due times, each with a serial number and the reply to finish then.
        self._timers: list[tuple[float, int, Reply]] = []
        self._serials = itertools.count()
        self._handled_epoch = 0
        self._is_running = False
        client.add_listener(self._connection_changed)

    def submit(self, send: Send, priority: Priority = Priority.NORMAL) -> Reply:
        """Queue a request without blocking. `send` and the reply's callbacks run on the dispatcher's thread."""
        reply = Reply()
        with self._guard:
            self._queues[priority][reply] = send
        self._start()
        return reply

    def after(self, delay_s: float) -> Reply:
        """Return a reply that the dispatcher's thread finishes after `delay_s`."""
        reply = Reply()
        with self._guard:
            heapq.heappush(self._timers, (time.monotonic() + delay_s, next(self._serials), reply))
        self._start()
        return reply

    def withdraw(self, reply: Reply) -> bool:
        """Drop a request that has not been sent yet. Return whether it was dropped."""
        with self._guard:
            return any(queue.pop(reply, None) for queue in self._queues.values())

    def call(self, send: Send) -> Any:
        """Submit a request, and block until its result arrives."""
        is_done: Event = self._client.handler.event_object()
        reply = self.submit(send)
        try:
            reply.then(lambda _reply: is_done.set())
            is_done.wait()
        finally:
            self.withdraw(reply)
        return reply.result()

    @contextmanager
    def after_each_loss(self, callback: Callable[[], object]) -> Iterator[None]:
        """During the block, run `callback` on the dispatcher's thread after each loss of the connection or session."""
        with self._guard:
            self._after_loss[callback] = None
        try:
            self._start()
            yield
        finally:
            with self._guard:
                del self._after_loss[callback]

    def _connection_changed(self, state: Any) -> None:
        """Wake the sending thread, and increment `epoch` if the connection was lost. Runs on Kazoo's thread."""
        if state != KazooState.CONNECTED:
            self.epoch += 1
        self._wake.set()

    def _start(self) -> None:
        with self._guard:
            was_running, self._is_running = self._is_running, True
        if was_running:
            self._wake.set()
            return
        try:
            self._client.handler.spawn(self._run)
        except RuntimeError:  # cannot start a thread; the next request tries again
            self._is_running = False
            raise

    def _run(self) -> None:
        while True:
            self._wake.clear()
            self._handle_loss()
            self._collect()
            wait_s = self._finish_timers()
            self._send()
            if not self._wake.wait(wait_s):
                with self._guard:
                    if not (self._sent or self._timers or self._after_loss or any(self._queues.values())):
                        self._is_running = False
                        return

    def _finish_timers(self) -> float:
        """Finish the timers that are due. Return the time until the next one, or POLL_S if that is less."""
        while self._timers:
            with self._guard:
                if (left_s := self._timers[0][0] - time.monotonic()) > 0:
                    return min(left_s, POLL_S)
                reply = heapq.heappop(self._timers)[-1]
            reply.finish([None])
        return POLL_S

    def _handle_loss(self) -> None:
        if self._origin.is_inherited:  # greenlets survive a fork, which closes their client without any event
            self._origin = Origin()
            self.epoch += 1
        if self._handled_epoch == self.epoch:
            return
        self._handled_epoch = self.epoch
        with self._guard:
            callbacks = list(self._after_loss)
        for callback in callbacks:
            callback()

    def _collect(self) -> None:
        for reply, results in list(self._sent.items()):
            if all(each.ready() for each in results):
                error = next((each.exception for each in results if each.exception is not None), None)
            elif reply.epoch != self.epoch:  # Kazoo can forget a request that races with the end of a session
                error = ConnectionLoss()
            else:
                continue
            del self._sent[reply]
            reply.finish([each.value for each in results], error)

    def _send(self) -> None:
        free_slots = WINDOW - sum(map(len, self._sent.values()))
        while True:
            epoch, session = self.epoch, session_id(self._client)
            if session is None and self._client.client_state not in (KeeperState.CLOSED, KeeperState.AUTH_FAILED):
                return
            with self._guard:
                queue = next(filter(None, self._queues.values()), None)
                if queue is None or (free_slots <= 0 and queue is not self._queues[Priority.CONFIRMATION]):
                    return
                reply, send = queue.popitem(last=False)
            reply.epoch, reply.session = epoch, session
            try:
                results = self._sent[reply] = send()
            except Exception as error:
                reply.finish([], error)
                continue
            free_slots -= len(results)
            for each in results:
                each.rawlink(self._on_result)

    def _on_result(self, _result: Any) -> None:
        self._wake.set()
