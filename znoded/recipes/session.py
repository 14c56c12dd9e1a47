"""A Kazoo client's session: how long it lasts, and when a request has to be repeated."""

from __future__ import annotations

import threading
from typing import Any, Final

from kazoo.exceptions import (
    AuthFailedError,
    ConnectionClosedError,
    ConnectionLoss,
    OperationTimeoutError,
    SessionExpiredError,
    SessionMovedError,
)

from znoded.recipes.dispatcher import Dispatcher, Reply
from znoded.recipes.errors import SessionTimeoutUnknown
from znoded.recipes.granted_timeout import granted_timeout_ms
from znoded.recipes.per_client import per_client

#: Nobody knows whether the request was carried out; the session goes on.
UNANSWERED: Final = (ConnectionLoss, OperationTimeoutError, SessionMovedError)
#: The session is over, and its ephemeral znodes with it.
ENDED: Final = (SessionExpiredError, ConnectionClosedError, AuthFailedError)

#: A server that does not tell its limits is asked again so often, after pauses.
TRIES, PAUSE_S = 3, 0.5


class SessionTimeout:
    """Kazoo keeps the timeout that it asked for, not the one it was granted. So the server is asked, once for all."""

    def __init__(self, client: Any) -> None:
        self._client = client
        self._dispatcher = per_client(client, Dispatcher)
        self._guard = threading.Lock()
        self._latest = Reply()

    def ask(self) -> Reply:
        """The timeout of the present connection in seconds. Each connection has its own.

        The errors are SessionTimeoutUnknown, and ConnectionLoss if there is no connection or it has changed.
        """
        with self._guard:
            if self._latest.epoch == self._dispatcher.epoch and self._latest.error is None:
                return self._latest
            reply = self._latest = Reply()
            reply.epoch = self._dispatcher.epoch
        try:
            self._client.handler.spawn(self._learn, reply)
        except RuntimeError as error:
            reply.finish([], SessionTimeoutUnknown(f"cannot ask for the session timeout: {error}"))
        return reply

    def _learn(self, reply: Reply) -> None:
        """This may take as long as a session: the server is asked on a connection of its own."""

        def is_outdated() -> bool:
            if reply.epoch != self._dispatcher.epoch or not self._client.connected:
                reply.finish([], ConnectionLoss())
            return reply.is_done

        with self._dispatcher.after_each_loss(is_outdated):
            for _ in range(TRIES):
                timeout_ms = None if is_outdated() else granted_timeout_ms(self._client)
                if is_outdated():
                    return
                if timeout_ms:
                    reply.finish([timeout_ms / 1000])
                    return
                self._client.handler.sleep_func(PAUSE_S)
        reply.finish([], SessionTimeoutUnknown("the server does not tell which session timeout it grants"))
