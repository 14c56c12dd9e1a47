"""A CachedConfig that was started before a fork follows its subtree in the child, and the parent is not disturbed."""

import copy
import pickle
import subprocess
import sys

import pytest

from znoded.recipes import CachedConfig

PROGRAM = """
import sys
hosts, path, case = sys.argv[1:]
if "gevent-early" in case:
    from gevent import monkey; monkey.patch_all()
if "gevent-late" in case:
    from gevent import monkey
if "no-hooks" in case:
    sys.setswitchinterval(1000)  # a thread gives up the GIL only when it blocks, which `is_parked` relies on
import atexit, ctypes, os, signal, subprocess, threading, time, types
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from znoded.recipes import CachedConfig, cached_config

def wait_until(condition):
    while not condition():
        (handler.sleep_func if handler else time.sleep)(0.01)

def started(hosts, handler=None):
    client = KazooClient(hosts, handler=handler, auth_data=[("digest", "app:secret")])
    client.start(60)
    return client

seen = []
is_given = "given" in case
writer = started(hosts)
acl = [make_digest_acl("app", "secret", all=True)] if is_given else None
writer.create(path + "/app", b"1", acl=acl, makepath=True)
writer.stop()
handler = None
if "gevent-handler" in case:
    from kazoo.handlers.gevent import SequentialGeventHandler
    handler = SequentialGeventHandler()
given = started(hosts + path, handler) if is_given else None
config = CachedConfig(given or hosts + path, "/app", on_change=seen.append, jitter_s=0, timeout_s=60).start()
closed = CachedConfig(given or hosts + path, "/app", timeout_s=60).start()
closed.close()
session = given and given.client_id

if "preexec" in case and sys.platform == "linux":
    count_threads = lambda: os.write(1, b"%d" % len(os.listdir("/proc/self/task")))
    assert subprocess.run(["true"], preexec_fn=count_threads, stdout=subprocess.PIPE).stdout == b"1"

is_patched = False
def sleep_until_patched(time_s, sleep=time.sleep):  # on a busy machine, patching outlasts the pause after a fork
    assert time_s >= 1
    while not is_patched:
        sleep(0.01)
    sleep(time_s)
if "gevent-late" in case:
    cached_config.time = types.SimpleNamespace(sleep=sleep_until_patched)

def is_parked(frame):
    "Whether its thread waits for a notification that has not come, and will not time out during the fork."
    if frame.f_code is not threading.Condition.wait.__code__:
        return False
    names = frame.f_locals
    return (names["timeout"] is None or names["timeout"] > 20) and names["waiter"] in names["self"]._waiters

def fork_without_hooks():
    "Fork while no thread can be waiting for the GIL: the child's copy of the GIL would wait for that thread forever."
    fork, main = ctypes.PyDLL(None).fork, threading.get_ident()
    forked, select = threading.Event(), given.handler.select
    given.handler.select = lambda *arguments: forked.wait() and select(*arguments)  # or it would wake up to ping
    given.exists_async("/")  # ends the select that has begun
    wait_until(lambda: all(is_parked(frame) for thread, frame in sys._current_frames().items() if thread != main))
    if child := fork():
        forked.set()
    return child

first_pid = os.getpid()
child = fork_without_hooks() if "no-hooks" in case else os.fork()
if not child:
    signal.alarm(100)
    if "pid-reused" in case:
        wait_until(lambda: config.is_current)
        if os.fork():
            config.close()
            os._exit(os.wait()[1] != 0)
        os.getpid = lambda: first_pid
        signal.alarm(100)
    if "gevent-late" in case:
        monkey.patch_all()
        is_patched = True
    if "start" in case:
        assert config.start().value == {"": b"1"}
    if "unasked" not in case:
        assert config.value == {"": b"1"}
    started(hosts).set(path + "/app", b"2")
    wait_until(lambda: len(seen) == 2)
    wait_until(lambda: config.is_current)
    assert seen == [{"": b"1"}, config.value] and config.value == {"": b"2"} and config.error is None
    assert closed.value == {"": b"1"} and not closed.is_current
    if handler:
        atexit._run_exitfuncs()
    config.close()
    assert not config.is_current
    if given and "no-hooks" not in case:
        given.stop()
    os._exit(0)
if handler:  # its greenlets must run to keep the session
    wait_until(lambda: os.waitid(os.P_PID, child, os.WEXITED | os.WNOHANG | os.WNOWAIT))
assert os.waitpid(child, 0)[1] == 0
started(hosts).set(path + "/app", b"3")
wait_until(lambda: config.value == {"": b"3"})
assert session == (given and given.client_id)
os._exit(0)
"""
CASES = [
    "unasked",
    "given,preexec",
    "given,gevent-handler",
    "pid-reused",
    "start",
    "given,no-hooks",
    "gevent-early,unasked",
    "given,gevent-early",
    "gevent-late",
    "gevent-late,unasked",
]


@pytest.mark.tier("servers")
@pytest.mark.parametrize("case", CASES)
def test_a_child_follows_the_subtree(server, path, case):
    command = [sys.executable, "-c", PROGRAM, server.address, path, case]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr, done.stderr


@pytest.mark.parametrize("duplicate", [copy.deepcopy, lambda config: pickle.loads(pickle.dumps(config))])
def test_one_that_is_not_started_can_be_sent_to_a_spawned_process(server, client, path, duplicate):
    client.create(f"{path}/app", b"1", makepath=True)
    config = CachedConfig(server.address, f"{path}/app", timeout_s=60)
    assert not config.is_current
    with duplicate(config) as started:
        assert started.value == {"": b"1"}
