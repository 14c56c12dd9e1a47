"""A Kazoo client that resumes a ZooKeeper session on a server with converted data."""

from contextlib import contextmanager

from kazoo.client import KazooClient


@contextmanager
def connected(address, session=None):
    client_id = session and (session["id"], bytes.fromhex(session["password"]))
    client = KazooClient(address, timeout=30, client_id=client_id)
    client.start(timeout=60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def assert_serves(address, truth):
    """An old session goes on with its ephemerals, and new zxids are above all that its client can have seen."""
    session = next(each for each in truth["sessions"] if each["ephemerals"])
    with connected(address, session) as client:
        assert client.client_id[0] == session["id"]
        for path in session["ephemerals"]:
            assert list(client.exists(path)) == truth["nodes"][path]["stat"]
        assert client.set("/", b"new").mzxid > truth["last_zxid_seen"]
