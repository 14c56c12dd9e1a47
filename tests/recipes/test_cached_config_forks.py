"""A CachedConfig that was started before a fork follows its subtree in the child, and the parent is not disturbed."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys
hosts, path, case = sys.argv[1:]
if "gevent-early" in case:
    from gevent import monkey; monkey.patch_all()
if "gevent-late" in case:
    from gevent import monkey
import ctypes, os, signal, time
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from znoded.recipes import CachedConfig

def wait_until(condition):
    while not condition():
        time.sleep(0.01)

def started(hosts):
    client = KazooClient(hosts, auth_data=[("digest", "app:secret")])
    client.start(60)
    return client

seen = []
is_given = "given" in case
writer = started(hosts)
acl = [make_digest_acl("app", "secret", all=True)] if is_given else None
writer.create(path + "/app", b"1", acl=acl, makepath=True)
writer.stop()
given = started(hosts + path) if is_given else None
config = CachedConfig(given or hosts + path, "/app", on_change=seen.append, jitter_s=0, timeout_s=60).start()
closed = CachedConfig(given or hosts + path, "/app", timeout_s=60).start()
closed.close()
session = given and given.client_id

child = ctypes.PyDLL(None).fork() if "no-hooks" in case else os.fork()
if not child:
    signal.alarm(100)
    if "gevent-late" in case:
        monkey.patch_all()
    if "start" in case:
        assert config.start().value == {"": b"1"}
    if "unasked" not in case:
        assert config.value == {"": b"1"}
    started(hosts).set(path + "/app", b"2")
    wait_until(lambda: len(seen) == 2)
    wait_until(lambda: config.is_current)
    assert seen == [{"": b"1"}, config.value] and config.value == {"": b"2"} and config.error is None
    assert closed.value == {"": b"1"} and not closed.is_current
    config.close()
    assert not config.is_current
    if given and "no-hooks" not in case:
        given.stop()
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
started(hosts).set(path + "/app", b"3")
wait_until(lambda: config.value == {"": b"3"})
assert session == (given and given.client_id)
os._exit(0)
"""
CASES = [
    "unasked",
    "given",
    "start",
    "given,no-hooks",
    "gevent-early,unasked",
    "given,gevent-early",
    "gevent-late",
    "gevent-late,unasked",
]


@pytest.mark.parametrize("case", CASES)
def test_a_child_follows_the_subtree(server, path, case):
    command = [sys.executable, "-c", PROGRAM, server.address, path, case]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr, done.stderr
