"""A proxy between a client and its server, which cuts, stalls, and loses answers on demand."""

from __future__ import annotations

import contextlib
import socket
import struct
import threading
import time
from collections.abc import Iterator
from typing import Self

from tests.support.server_process import free_port

_HEADER = struct.Struct(">iii")  # the length of the frame, the xid, the op


def _ops(data: bytes) -> Iterator[int]:
    at = 0
    while at + _HEADER.size <= len(data):
        length, _, op = _HEADER.unpack_from(data, at)
        yield op
        at += 4 + max(length, 0)


def _close(each: socket.socket) -> None:
    with contextlib.suppress(OSError):
        each.shutdown(socket.SHUT_RDWR)
    each.close()


class Proxy:
    """Clients connect to `address`. As a context manager it ends with the block."""

    def __init__(self, server_port: int) -> None:
        self._server_port = server_port
        self._listener = socket.create_server(("127.0.0.1", free_port()))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._sockets: list[socket.socket] = []
        self._goes = threading.Event()
        self._goes.set()
        self._is_cut = False
        self._losing = threading.Lock()
        #: If set, answers trickle: a hundred bytes at a time, after this pause.
        self.pause_s = 0.0
        self._op_to_lose: int | None = None
        self._marker: bytes | None = None
        #: The clients' sockets that get no more answers.
        self._deaf: set[socket.socket] = set()
        self.lost_answer = threading.Event()
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self) -> None:
        """End all connections, and those that are made until `mend`."""
        self._is_cut = True
        self._close_all()

    def stall(self) -> None:
        """Let nothing through until `mend`, and tell nobody."""
        self._goes.clear()

    def mend(self) -> None:
        self._is_cut, self._marker = False, None
        self._goes.set()

    def drop_answers(self, marker: bytes) -> None:
        """Drop all answers on a connection from the request with these bytes on; if there are none, at once."""
        self._marker = marker
        if not marker:
            self._deaf.update(self._sockets)

    def lose_answer_to(self, op: int) -> None:
        """Pass the next request of this kind on, and end its connection before the answer."""
        self._op_to_lose = op
        self.lost_answer.clear()

    @staticmethod
    def filter_answers(data: bytes) -> bytes:
        """Return the start of `data` that the client gets. If a replacement returns less, the connection ends."""
        return data

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._is_cut = True
        self._goes.set()
        self._sockets.append(self._listener)  # only a shutdown wakes the thread that accepts
        self._close_all()

    def _close_all(self) -> None:
        while self._sockets:
            _close(self._sockets.pop())

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                if self._is_cut:
                    near.close()
                    continue
                try:
                    far = socket.create_connection(("127.0.0.1", self._server_port))
                except ConnectionError:
                    near.close()
                    continue
                self._sockets += [near, far]
                for source, target, is_request in ((near, far, True), (far, near, False)):
                    threading.Thread(target=self._pass, args=(source, target, is_request), daemon=True).start()

    def _pass(self, source: socket.socket, target: socket.socket, is_request: bool) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(100 if self.pause_s and not is_request else 65536):
                if self.pause_s and not is_request:
                    time.sleep(self.pause_s)
                self._goes.wait()
                if is_request and (marker := self._marker) is not None and marker in data:
                    self._deaf.add(source)
                elif not is_request and target in self._deaf:
                    self.lost_answer.set()
                    continue
                with self._losing:  # the answer waits here, and then finds the connection closed
                    if is_request and self._op_to_lose in _ops(data):
                        self._op_to_lose = None
                        target.sendall(data)
                        self.lost_answer.set()
                        source.shutdown(socket.SHUT_RDWR)
                        return
                passed = data if is_request else self.filter_answers(data)
                target.sendall(passed)
                if len(passed) < len(data):
                    break
        self._goes.wait()
        for each in (source, target):
            _close(each)
