"""A Kazoo client whose session outlasts any delay of a busy machine."""

from contextlib import contextmanager

from kazoo.client import KazooClient

RETRY = {"max_tries": -1, "max_delay": 0.2}


@contextmanager
def connected(hosts):
    client = KazooClient(hosts, timeout=300, connection_retry=RETRY, command_retry=RETRY)
    client.start(120)
    try:
        yield client
    finally:
        client.stop()
        client.close()
