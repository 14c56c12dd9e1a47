"""Finds out why a cluster refuses a Kazoo client. Kazoo only logs that, and reports it like an outage."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from itertools import count
from typing import Any

from kazoo.exceptions import AuthFailedError, ConnectionDropped, SASLException, SessionClosedRequireSaslError
from kazoo.protocol.serialization import SASL

from znoded.common.kazoo_types import KazooLike
from znoded.common.tls_causes import NEEDS_TLS, PROBE_TIMEOUT_S, TLS_RECORDS, Handshakes, client_hello, lasting_cause
from znoded.recipes.clients import OtherCluster

#: More steps than any SASL mechanism takes.
MAX_SASL_STEPS = 16

_NO_LOGIN = SessionClosedRequireSaslError, "the server requires a login; pass a profile with auth, or a client with one"
_WRONG_LOGIN = "the server refuses the login; check its user and its password or ticket"


class Refusals:
    """Observes the logins and TLS handshakes of one client, by wrapping methods of its connection."""

    def __init__(self, client: KazooLike) -> None:
        #: Whether the client connects again after a refused login. Kazoo alone would stop for good.
        self.keeps_trying = False
        #: Why the latest attempt to connect failed.
        self._last_failure = ""
        self._client = client
        self._handshakes = Handshakes()
        if client.connected:
            self._handshakes.succeeded()
        self._login: tuple[type[Exception], str] | None = None
        #: Whether each plain address that was probed has answered in TLS.
        self._uses_tls: dict[tuple[str, int], bool] = {}
        connection = client._connection
        self._kazoo_connect, connection._connect = connection._connect, self._on_connect
        self._kazoo_read, connection._read_response = connection._read_response, self._on_response

    def error(self, hosts: str) -> Exception | None:
        """Return the refusal as a new exception that names `hosts`; None if there is none."""
        if login := self._login or self._earlier_login():
            return login[0](f"{hosts}: {login[1]}")
        if self._handshakes.are_refused(self._client.hosts):
            return ConnectionError(f"cannot connect to {hosts}: {self._handshakes.cause}")
        return None

    def timeout_text(self, hosts: str, timeout_s: float | None) -> str:
        """Return the message for a client that has not connected in time."""
        return ": ".join(filter(None, (f"cannot connect to {hosts} within {timeout_s:g} s", self._last_failure)))

    def _earlier_login(self) -> tuple[type[Exception], str] | None:
        """Return the refusal of a client that stopped in its SASL login before a recipe observed it."""
        client = self._client
        has_given_up = client._connection.connection_stopped.is_set() and not client._stopped.is_set()
        is_refused = has_given_up and (sasl := getattr(client, "sasl_cli", None)) and not sasl.complete
        return (AuthFailedError, _WRONG_LOGIN) if is_refused else None

    def _on_response(self, header: Any, *arguments: Any) -> Any:
        self._login = _NO_LOGIN if header.err == SessionClosedRequireSaslError.code else None
        return self._kazoo_read(header, *arguments)

    def _on_connect(self, host: str, ip: str, port: int) -> Any:
        connection = self._client._connection
        try:
            with _bounded_login(connection) if connection.sasl_options else nullcontext():
                timeouts = self._kazoo_connect(host, ip, port)
        except (AuthFailedError, SASLException, SessionClosedRequireSaslError) as error:
            self._handshakes.succeeded()
            # A server answers a wrong login. If it only goes away meanwhile, a client that tries again is not refused.
            if not (self.keeps_trying and isinstance(error.__cause__, ConnectionDropped)):
                details = [str(each) for each in (error, error.__cause__) if each and str(each)]
                self._login = AuthFailedError, ": ".join([_WRONG_LOGIN, *details])
            if self.keeps_trying:
                raise ConnectionDropped("the login failed") from error
            raise
        except Exception as error:
            failure = error.__context__ or error
            cause = str(failure) if isinstance(failure, OtherCluster) else lasting_cause(failure)
            cause = cause or NEEDS_TLS * self._needs_tls((ip, port))
            self._handshakes.failed((host, port), cause)
            self._last_failure = self._handshakes.cause or str(failure)
            raise
        self._handshakes.succeeded()
        if self._login is not _NO_LOGIN:  # only a request shows that
            self._login = None
        return timeouts

    def _needs_tls(self, address: tuple[str, int]) -> bool:
        """Return whether a port that has dropped a plain connection uses TLS. Asks only at a client's start."""
        client = self._client
        if client.use_ssl or self._handshakes.has_connected or client._connection._socket is None:
            return False
        if address not in self._uses_tls:
            self._uses_tls[address] = False
            with (
                suppress(OSError),
                closing(client.handler.create_connection(address, timeout=PROBE_TIMEOUT_S)) as probe,
            ):
                probe.sendall(client_hello())
                self._uses_tls[address] = probe.recv(1) in TLS_RECORDS
        return self._uses_tls[address]


@contextmanager
def _bounded_login(connection: Any) -> Iterator[None]:
    """End a SASL login in the block that makes no progress. A server without SASL answers each step with no token."""
    submit, steps = connection._submit, count(1)

    def counted(request: Any, *arguments: Any) -> None:
        if request.type == SASL.type and next(steps) > MAX_SASL_STEPS:
            raise SASLException("the server has no SASL users and no Kerberos")
        submit(request, *arguments)

    connection._submit = counted
    try:
        yield
    finally:
        connection._submit = submit
