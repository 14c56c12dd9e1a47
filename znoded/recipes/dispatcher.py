"""Sends the requests of all locks on one Kazoo client, a few at a time and by priority.

Kazoo writes a byte to a wake-up socket for each request, and a few hundred fill it. Then a thread that sends blocks,
and a second greenlet fails. Its queue is also strictly in order, so a confirmation would wait behind all others.
"""

from __future__ import annotations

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

from znoded.common.forks import Origin
from znoded.common.kazoo_types import KazooLike
from znoded.recipes.clock import Event

#: How many requests Kazoo has at a time, besides a confirmation.
WINDOW = 48
#: Kazoo tells no listener when a client is closed that was not connected. An idle thread ends after this time, too.
POLL_S = 1.0

log = logging.getLogger("znoded.recipes")
#: Calls Kazoo's `_async` methods, and returns their results.
Send = Callable[[], list[Any]]


def session_id(client: KazooLike) -> int | None:
    """The id of the session that the client has; None while it is not connected."""
    identity = client.client_id
    return identity[0] if identity else None


class Priority(Enum):
    """In the order in which requests are sent."""

    CONFIRMATION = auto()
    #: Watching the znodes of a lease, and deleting a contender.
    UPKEEP = auto()
    NORMAL = auto()


class Reply:
    """A result to come. Unlike Kazoo's, it may have thousands of callbacks, and calls each once."""

    def __init__(self) -> None:
        self.is_done = False
        self.values: list[Any] = []
        self.error: BaseException | None = None
        #: `Dispatcher.epoch` and the session when the request was sent.
        self.epoch = -1
        self.session: int | None = None
        self._callbacks: deque[Callable[[Reply], object]] = deque()

    def then(self, callback: Callable[[Reply], object]) -> None:
        """Call back when it is done, or now if it is. The callback must not block."""
        self._callbacks.append(callback)
        if self.is_done:
            self._call_back()

    def finish(self, values: list[Any], error: BaseException | None = None) -> None:
        """Only the first call counts."""
        if not self.is_done:
            self.values, self.error, self.is_done = values, error, True
            self._call_back()

    def result(self) -> Any:
        """The last value. Raises the first error."""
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


#: Yields requests to send or replies to wait for, and gets the replies.
Steps = Generator[Send | Reply, Reply, None]


class Dispatcher:
    """Its thread runs while there is work. Requests wait here while the client is not connected."""

    def __init__(self, client: KazooLike) -> None:
        #: Grows whenever a connection or a session is lost, and with it all watches.
        self.epoch = 0
        self._client = client
        self._origin = Origin()
        self._guard = threading.Lock()
        self._wake: Event = client.handler.event_object()
        self._queues: dict[Priority, OrderedDict[Reply, Send]] = {each: OrderedDict() for each in Priority}
        self._sent: dict[Reply, list[Any]] = {}
        self._after_loss: dict[Callable[[], object], None] = {}
        self._retries: deque[tuple[float, Callable[[], object]]] = deque()
        self._handled_epoch = 0
        self._is_running = False
        client.add_listener(self._connection_changed)

    def submit(self, send: Send, priority: Priority = Priority.NORMAL) -> Reply:
        """Never blocks. `send` and the reply's callbacks run on the dispatcher's thread."""
        reply = Reply()
        with self._guard:
            self._queues[priority][reply] = send
        self._start()
        return reply

    def retry_later(self, callback: Callable[[], object]) -> None:
        """Call back on the dispatcher's thread, after about POLL_S."""
        self._retries.append((time.monotonic() + POLL_S, callback))
        self._start()

    def withdraw(self, reply: Reply) -> bool:
        """Drop a request unless it has been sent; whether it was dropped."""
        with self._guard:
            return any(queue.pop(reply, None) for queue in self._queues.values())

    def call(self, send: Send) -> Any:
        """Submit, and wait for the result."""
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
        """During the block, call back on the dispatcher's thread when the epoch has changed."""
        with self._guard:
            self._after_loss[callback] = None
        try:
            self._start()
            yield
        finally:
            with self._guard:
                del self._after_loss[callback]

    def _connection_changed(self, state: Any) -> None:
        """On Kazoo's connection thread."""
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
        except RuntimeError:  # no more threads: the next request tries again
            self._is_running = False
            raise

    def _run(self) -> None:
        while True:
            self._wake.clear()
            self._handle_loss()
            self._collect()
            while self._retries and self._retries[0][0] <= time.monotonic():
                self._retries.popleft()[1]()
            self._send()
            if not self._wake.wait(POLL_S):
                with self._guard:
                    if not (self._sent or self._retries or self._after_loss or any(self._queues.values())):
                        self._is_running = False
                        return

    def _handle_loss(self) -> None:
        if self._origin.is_inherited:  # greenlets survive a fork, and their client is closed without a word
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
        room = WINDOW - sum(map(len, self._sent.values()))
        while True:
            epoch, session = self.epoch, session_id(self._client)
            if session is None and self._client.client_state not in (KeeperState.CLOSED, KeeperState.AUTH_FAILED):
                return
            with self._guard:
                queue = next(filter(None, self._queues.values()), None)
                if queue is None or (room <= 0 and queue is not self._queues[Priority.CONFIRMATION]):
                    return
                reply, send = queue.popitem(last=False)
            reply.epoch, reply.session = epoch, session
            try:
                results = self._sent[reply] = send()
            except Exception as error:
                reply.finish([], error)
                continue
            room -= len(results)
            for each in results:
                each.rawlink(self._answered)

    def _answered(self, _result: Any) -> None:
        self._wake.set()
