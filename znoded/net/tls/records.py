"""Encrypts and decrypts the records of one TLS connection, in memory.

pyOpenSSL's methods allocate a buffer for each call, and raise an exception to say that nothing is left, which takes
longer than the cipher. So this module calls OpenSSL through pyOpenSSL's own binding.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from OpenSSL import SSL
from OpenSSL._util import ffi, lib

from znoded.net.tls.trust import TlsConnection

LENGTH_BYTES = 4
#: The most plaintext that a record holds.
RECORD_BYTES = 16 * 1024
BUFFER_BYTES = 64 * 1024

# All connections share one buffer, so they must be used from the reactor's thread only. A slice of the view is a copy.
_BUFFER = ffi.new("char[]", BUFFER_BYTES)
_VIEW = ffi.buffer(_BUFFER)
_NULL = ffi.NULL
_ssl_read, _ssl_write = lib.SSL_read, lib.SSL_write
_bio_read, _bio_write, _bio_size = lib.BIO_read, lib.BIO_write, lib.BIO_get_mem_data


class UnwantedRequestError(Exception):
    """The peer requested renegotiation or too many key updates, which could fill memory with replies it never reads."""


class Records:
    """The record layer of one TLS connection. It calls `stopped` with a fatal error, or ZeroReturnError on close."""

    __slots__ = ("_connection", "_frame_left_bytes", "_incoming", "_outgoing", "_handle", "_stopped", "held", "is_open")

    def __init__(self, connection: TlsConnection, stopped: Callable[[Exception], None], *, framed: bool) -> None:
        """Wrap `connection`. If `framed`, the output is length-prefixed frames, and each frame starts a new TLS record.

        The Kazoo client needs that: it reads one frame and then waits on the socket, so it would miss a second frame in
        the same record. The response to a four-letter word, which has no length, is treated as one very long frame.
        """
        self._connection = connection
        self._handle: Any = connection._ssl
        self._incoming: Any = connection._into_ssl
        self._outgoing: Any = connection._from_ssl
        self._stopped = stopped
        self._frame_left_bytes = 0 if framed else sys.maxsize
        #: True from the end of the handshake until nothing more may be sent.
        self.is_open = False
        #: Plaintext buffered until the handshake ends; None afterwards.
        self.held: list[bytes] | None = []

    def open(self) -> bytes:
        """Call this when the handshake is done. Return its last bytes to send, then the data written meanwhile."""
        held, self.held, self.is_open = self.held, None, True
        return self.encrypt(b"".join(held or ()))

    def close(self) -> bytes:
        """Stop encrypting. Return the last bytes to send: a close_notify, or the alert for a failure."""
        was_open, self.held, self.is_open = self.is_open, None, False
        if was_open:
            lib.SSL_shutdown(self._handle)
            lib.ERR_clear_error()  # SSL_shutdown fails after a fatal alert
        return self.take_output()

    def release(self) -> None:
        """Stop encrypting, and drop the callback to the transport, to break the reference cycle between the two."""
        self.held, self.is_open = None, False
        self._stopped = lambda _error: None

    def decrypt(self, data: bytes) -> bytes:
        """Return the plaintext of all records that `data` completes. At most a partial record stays in OpenSSL."""
        ssl, incoming = self._handle, self._incoming
        _bio_write(incoming, data, len(data))
        size_bytes = _ssl_read(ssl, _BUFFER, RECORD_BYTES)
        # OpenSSL reads one record at a time from `incoming`. Pending output means that it replied to a TLS request.
        if size_bytes > 0 and not _bio_size(incoming, _NULL) and not _bio_size(self._outgoing, _NULL):
            plaintext: bytes = _VIEW[:size_bytes]
            return plaintext
        pieces = []
        while size_bytes > 0:
            pieces.append(_VIEW[:size_bytes])
            size_bytes = _ssl_read(ssl, _BUFFER, RECORD_BYTES)
        if self._connection.tried_renegotiation:
            lib.ERR_clear_error()
            self._stopped(UnwantedRequestError("it asked to renegotiate TLS"))
        elif not lib.SSL_want_read(ssl):  # SSL_get_error would also see the errors that other code left in the queue
            self._report(size_bytes)
        elif _bio_size(self._outgoing, _NULL) > RECORD_BYTES:  # these replies are sent only with the next write
            self._stopped(UnwantedRequestError("it asked for too many TLS key updates"))
        return b"".join(pieces)

    def encrypt(self, data: bytes) -> bytes:
        """Encrypt `data` into records, to be sent in order. Before `open` it is buffered; after `close`, dropped."""
        if not self.is_open:
            if self.held is not None:
                self.held.append(data)
            return b""
        ssl, size_bytes, frame_end = self._handle, len(data), self._frame_left_bytes
        start = taken = 0
        pieces = []
        while start < size_bytes:
            if start - taken >= RECORD_BYTES:  # OpenSSL's buffer never shrinks, so it must not grow
                pieces.append(self.take_output())
                taken = start
            if start == frame_end:
                frame_end += LENGTH_BYTES + int.from_bytes(data[start : start + LENGTH_BYTES])
            record = data[start : frame_end if frame_end - start < RECORD_BYTES else start + RECORD_BYTES]
            written_bytes = _ssl_write(ssl, record, len(record))
            if written_bytes <= 0:
                self.is_open = False  # the peer could not decrypt a close_notify after the records dropped here
                self._report(written_bytes)
                return b""
            start += written_bytes
        self._frame_left_bytes = frame_end - size_bytes
        return b"".join([*pieces, self.take_output()]) if pieces else self.take_output()

    def take_output(self) -> bytes:
        """Remove and return all the bytes that OpenSSL has queued for the peer."""
        size_bytes = _bio_read(self._outgoing, _BUFFER, BUFFER_BYTES)
        output: bytes = _VIEW[:size_bytes] if size_bytes > 0 else b""
        return output if size_bytes < BUFFER_BYTES else output + self.take_output()

    def _report(self, result: int) -> None:
        try:
            self._connection._raise_ssl_error(self._handle, result)
        except SSL.Error as error:
            self._stopped(error.with_traceback(None))
