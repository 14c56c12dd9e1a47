"""A relay that records what clients send to a server."""

import socket
import threading
from contextlib import suppress
from multiprocessing.connection import wait


class Tap:
    """`target` is the server's port, and may be changed. `drop_after` cuts a connection that has sent these bytes."""

    def __init__(self, target):
        self.target, self.sent, self.drop_after = target, bytearray(), None
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"

    def __enter__(self):
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with suppress(OSError):
            while True:
                threading.Thread(target=self._relay, args=(self._listener.accept()[0],), daemon=True).start()

    def _relay(self, near):
        with suppress(OSError), near, socket.create_connection(("127.0.0.1", self.target)) as far:
            while data := (source := wait([near, far])[0]).recv(65536):
                if source is near:
                    self.sent += data
                    if self.drop_after and self.drop_after in data:
                        return
                (far if source is near else near).sendall(data)
