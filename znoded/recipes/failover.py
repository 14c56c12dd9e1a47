"""Moves a Kazoo client away from a silent server while its leases last.

Kazoo notices silence only when the session is nearly over, and then may spend a whole timeout on the same server.
"""

from __future__ import annotations

import logging
import math
import socket
from collections import Counter
from contextlib import closing, suppress
from functools import partial
from typing import Any

from znoded.common.dialer import Dialer
from znoded.common.kazoo_types import KazooLike
from znoded.recipes.connection import per_client
from znoded.recipes.session import connect

#: The share of the session timeout without any reply after which a server is left. It is twice that if the client
#: has only one host, which may be a load balancer, and half of that for a server that is being connected to.
PATIENCE = 1 / 6
PATIENCE_MIN_S = 0.5
#: Silence is counted in looks at the connection, so that a pause of this process counts as one.
LOOKS = 8

log = logging.getLogger("znoded.recipes")
Address = tuple[str, int]


class FailoverHandler:
    """Takes the place of the handler in the client's connection, to bound the time that one server can cost."""

    def __init__(self, client: KazooLike) -> None:
        self.dialer = Dialer()
        self._client = client
        self._handler = client.handler
        #: The address of the last attempt, if that timed out. Kazoo shuffles each round, so it may come again at once.
        self._timed_out: Address | None = None
        self._skips: Counter[Address] = Counter()
        client._connection.handler = self

    def __getattr__(self, name: str) -> Any:
        return getattr(self._handler, name)

    def skip(self, address: Address, times: int) -> None:
        """Fail the next connections to this address at once."""
        self._skips = Counter({address: times})

    def forget(self) -> None:
        """Treat all addresses alike again."""
        self.dialer.timeouts, self._skips = Counter(), Counter()

    def create_connection(self, address: Address, timeout: float, **options: Any) -> Any:
        """On Kazoo's connection thread."""
        timed_out, self._timed_out = self._timed_out, None
        if self._skips[address] > 0 or (address == timed_out and len(self._client.hosts) > 1):
            self._skips[address] -= 1
            raise ConnectionAbortedError(0, "skipping a server that was silent")
        create = partial(self._handler.create_connection, address=address, **options)
        try:
            return self.dialer.dial(address, timeout, lambda timeout_s: create(timeout=timeout_s))
        except TimeoutError:
            self._timed_out = address
            raise


class Failover:
    """Drops a connection on which no reply at all arrives, provided that another server answers promptly.

    So a connection that is only busy stays, and so does one in a network that is slow everywhere. Each drop doubles
    the patience until a confirmation is answered, and it is at least twice the silence before the last one.
    """

    def __init__(self, client: KazooLike) -> None:
        self._client = client
        self._handler = per_client(client, FailoverHandler)
        self._dialer = self._handler.dialer
        #: By whether the client was connected.
        self._drops: Counter[bool] = Counter()
        self._usual_silence_s = self._longest_silence_s = 0.0
        self._position: object = None
        self._looks = 0
        self._look_s = -math.inf
        self._alternatives: list[Address] = []

    def answered(self) -> None:
        """A confirmation was answered."""
        self._usual_silence_s, self._longest_silence_s = self._longest_silence_s, 0.0
        self._drops.clear()
        self._handler.forget()

    def rest(self) -> None:
        """There are no more leases."""
        self._dialer.first_timeout_s, self._position = math.inf, None
        self._drops.clear()
        self._handler.forget()

    def check(self, now_s: float, timeout_s: float, is_waiting: bool) -> float:
        """`is_waiting`: for a reply or a connection. Returns when to check again."""
        client = self._client
        is_connected, stream = client.connected, client._connection._socket
        usual_s = timeout_s * PATIENCE * (1 if len(client.hosts) > 1 else 2)
        self._dialer.first_timeout_s = connect_s = max(PATIENCE_MIN_S, usual_s / 2)
        # After an outage, the session has one timeout to get past the hosts that are still dead.
        self._dialer.max_timeout_s = max(2 * PATIENCE_MIN_S, timeout_s / 2 / len(client.hosts))
        if not is_waiting:
            self._position, self._look_s = None, -math.inf
            return math.inf
        if now_s < self._look_s:
            return self._look_s
        patience_s = max(PATIENCE_MIN_S, usual_s, 2 * self._usual_silence_s) if is_connected else connect_s
        patience_s *= 2 ** self._drops[is_connected]
        self._look_s = now_s + patience_s / LOOKS
        position = stream, is_connected, self._oldest_request()
        if stream is None or position != self._position:
            self._position, self._looks, self._alternatives = position, 0, []
            return self._look_s
        self._looks += 1
        if is_connected:
            self._longest_silence_s = max(self._longest_silence_s, patience_s * self._looks / LOOKS)
        with suppress(OSError, RuntimeError):  # it has been closed meanwhile; there are no more threads
            address = stream.getpeername()[:2]
            if self._looks >= LOOKS and self._alternatives:
                self._drop(stream, address, is_connected)
            elif self._looks % (LOOKS // 2) == 0:
                client.handler.spawn(self._probe_others, address, patience_s / 2, self._alternatives)
        return self._look_s

    def _oldest_request(self) -> int | None:
        """The xid of the next reply."""
        try:
            return int(self._client._pending[0][2])
        except IndexError:
            return None

    def _drop(self, stream: Any, address: Address, is_connected: bool) -> None:
        log.info("%s:%d does not answer; changing to another server", *address)
        self._drops[is_connected] += 1
        self._position, self._longest_silence_s = None, 0.0
        self._handler.skip(address, len(self._client.hosts))
        if isinstance(stream, socket.SocketType):  # a TLS socket's own method would drop its state under Kazoo's thread
            socket.SocketType.shutdown(stream, socket.SHUT_RDWR)
        else:
            stream.shutdown(socket.SHUT_RDWR)

    def _probe_others(self, silent: Address, timeout_s: float, answering: list[Address]) -> None:
        def probe(host: str, address: Address) -> None:
            with suppress(Exception), closing(connect(self._client, host, address, timeout_s)) as stream:
                stream.sendall(b"ruok")
                if stream.recv(1024):  # a refusal of the word is an answer too
                    answering.append(address)

        for host, ip, port in self._client._connection._expand_client_hosts():
            if (ip, port) != silent or len(self._client.hosts) == 1:
                self._client.handler.spawn(probe, host, (ip, port))
