"""A sans-I/O HTTP/1.1 client: encodes requests and parses responses."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from typing import Any

import h11

MAX_HEADER_BYTES = 64 * 1024


class ProtocolError(Exception):
    """A response is malformed, truncated or not from the API."""


class Exchange:
    """The HTTP state of one connection, which handles one request and response at a time."""

    def __init__(self, host: str, authorization: str | None) -> None:
        self._host = host
        self._authorization = authorization
        self._connection = h11.Connection(h11.CLIENT, max_incomplete_event_size=MAX_HEADER_BYTES)
        self.status = 0
        self.is_done = False

    def request(self, method: str, target: str, body: bytes, upgrade: str = "") -> bytes:
        """Encode a request. `body` is JSON or empty."""
        headers = [("Host", self._host)]
        if self._authorization is not None:
            headers.append(("Authorization", self._authorization))
        if body:
            headers += [("Content-Type", "application/json"), ("Content-Length", str(len(body)))]
        if upgrade:
            headers += [("Connection", "Upgrade"), ("Upgrade", upgrade)]
        send = self._connection.send
        request = h11.Request(method=method, target=target, headers=headers)
        parts = (send(request), send(h11.Data(data=body)) if body else b"", send(h11.EndOfMessage()))
        return b"".join(part or b"" for part in parts)

    def receive(self, data: bytes) -> Iterator[bytes]:
        """Parse received bytes, and yield chunks of the response body. Empty `data` is EOF. Raises ProtocolError."""
        try:
            self._connection.receive_data(data)
            while True:
                event = self._connection.next_event()
                if event is h11.NEED_DATA or event is h11.PAUSED:
                    return
                if isinstance(event, h11.Response):
                    self.status = event.status_code
                elif isinstance(event, h11.InformationalResponse) and event.status_code == 101:
                    self.status, self.is_done = event.status_code, True
                    return
                elif isinstance(event, h11.Data):
                    yield bytes(event.data)
                elif isinstance(event, h11.EndOfMessage):
                    self.is_done = True
                    return
                elif isinstance(event, h11.ConnectionClosed):
                    raise ProtocolError("the connection closed before the response arrived")
        except h11.RemoteProtocolError as error:
            raise ProtocolError(str(error)) from error

    def next(self) -> bool:
        """Reset for the next request. Returns False if the connection cannot be reused."""
        if self._connection.our_state is not h11.DONE or self._connection.their_state is not h11.DONE:
            return False
        self._connection.start_next_cycle()
        self.status = 0
        self.is_done = False
        return True


class Lines:
    """An incremental parser for newline-delimited JSON."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> list[dict[str, Any]]:
        """Add received bytes, and return the parsed complete lines. Raises ProtocolError."""
        *whole, self._rest = (self._rest + data).split(b"\n")
        try:
            return [json.loads(line) for line in whole if line]
        except ValueError as error:
            raise ProtocolError("a line of the stream is not JSON") from error


def basic(user: str, password: str) -> str:
    """Return the HTTP Basic `Authorization` value, which the server treats as a digest login."""
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
