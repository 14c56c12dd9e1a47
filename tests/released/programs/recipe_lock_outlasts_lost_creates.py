# Release: 0.8.0
# Needs: server
"""A lock with a long identifier is acquired, although a relay drops the connection at its first twelve creates."""

import os
import socket
import threading
from contextlib import suppress

from znoded.recipes import FencedLock

IDENTIFIER = "worker " * 50
host, _, port = os.environ["ZNODED_HOSTS"].rpartition(":")
listener, drops = socket.create_server(("127.0.0.1", 0)), []


def copy(source, target, may_drop):
    with suppress(OSError):
        while data := source.recv(65536):
            if may_drop and IDENTIFIER.encode() in data and len(drops) < 12:
                drops.append(data)
                break
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def relay():
    while True:
        client, server = listener.accept()[0], socket.create_connection((host, int(port)))
        for arguments in (client, server, True), (server, client, False):
            threading.Thread(target=copy, args=arguments, daemon=True).start()


threading.Thread(target=relay, daemon=True).start()
with FencedLock(f"127.0.0.1:{listener.getsockname()[1]}", "/lost-creates", IDENTIFIER) as lease:
    assert lease.token > 0
assert len(drops) == 12
