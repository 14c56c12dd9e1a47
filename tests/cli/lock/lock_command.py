"""What `znoded lock` does on any server. The tests run against znoded, and in tests/systems/interop against ZooKeeper.

A holder's processes all keep an flock on one file, which the kernel drops when the last of them is gone. The next
holder's first act is to try that flock. So an overlap is seen without comparing times.
"""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.cli.running import MAIN, connected
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN
from tests.recipes.proxy import Proxy
from tests.support.server_process import ROOT
from tests.support.waiting import WAIT_TIMEOUT_S, InThread, wait_until

ZNODED = [sys.executable, "-c", MAIN]
#: Ignores SIGTERM, and has children in its process group, in another group, and in another session with no parent.
STUBBORN = """trap '' TERM HUP; exec 9>>alive; flock 9
sleep 600 & timeout 600 sleep 600 & (setsid sleep 600 &)
echo $ZNODED_TOKEN $PPID; wait"""
SUCCESSOR = "flock -n alive echo $ZNODED_TOKEN"


def environment(hosts):
    return {**os.environ, "PYTHONPATH": str(ROOT), "ZNODED_HOSTS": hosts, "ZNODED_AUTH": ""}


def finish(process):
    """The exit status, the rest of the output, and the errors. The pipes close only when every process is gone."""
    out, err = process.communicate(timeout=WAIT_TIMEOUT_S)
    return process.returncode, out, err


def parent_of(pid):
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def end_session(process):
    """Kill a process that leads a session, and terminate the rest, such as a holder that waits to release its lock."""
    process.kill()
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        with suppress(ProcessLookupError):
            if os.getsid(pid) == process.pid:
                os.kill(pid, signal.SIGTERM)


class LockFixtures:
    """Needs the fixture `hosts`, of a server that grants session timeouts from 4 s to 40 s."""

    @pytest.fixture
    def path(self, tmp_path):
        return f"/locks/{tmp_path.name}"

    @pytest.fixture
    def client(self, hosts):
        with connected(hosts) as client:
            yield client

    @pytest.fixture
    def start(self, hosts, path, tmp_path):
        """Starts `znoded lock` without a terminal, for a shell script or a list of arguments."""
        with ExitStack() as stack:

            def start(command, *options, hosts=hosts, timeout_s=40, prefix=(), **popen):
                arguments = ["sh", "-c", command] if isinstance(command, str) else command
                process = subprocess.Popen(
                    [*prefix, *ZNODED, "lock", path, f"--timeout={timeout_s}", *options, "--", *arguments],
                    env=environment(hosts),
                    cwd=tmp_path,
                    text=True,
                    start_new_session=True,
                    **dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE) | popen,
                )
                stack.enter_context(process)
                stack.callback(end_session, process)
                return process

            yield start


class LockCommand(LockFixtures):
    def test_the_command_gets_the_token_and_the_streams_and_its_status_is_passed_on(self, start, client, path):
        holder = start("echo $ZNODED_TOKEN; read line; echo $line; echo oops >&2; exit 7", "--owner=me")
        token = int(holder.stdout.readline())
        assert {client.exists(f"{path}/{name}").czxid for name in client.get_children(path)} == {token}
        assert client.Lock(path).contenders() == ["me"]
        holder.stdin.write("typed\n")
        assert finish(holder) == (7, "typed\n", "oops\n")
        assert not client.get_children(path)

    def test_a_new_lock_is_protected_as_the_znode_above(self, start, hosts, client, tmp_path, path):
        client.add_auth("digest", "ann:pw")
        top = client.create(f"/closed-{tmp_path.name}", acl=ONLY_ANN)
        holder = start("echo held; read line", *ANN, hosts=hosts + top)
        assert holder.stdout.readline() == "held\n"
        contenders = [f"{path}/{name}" for name in client.get_children(top + path)]
        assert all(client.get_acls(top + each)[0] == ONLY_ANN for each in ("/locks", path, *contenders))
        holder.stdin.write("done\n")
        assert (finish(holder), client.get_children(top + path)) == ((0, "", ""), [])

    def test_two_commands_never_overlap_after_a_fault(self, start, hosts, client, path):
        """The faults run side by side, each on a lock of its own, since each takes a session timeout."""

        def fault(name):
            with Proxy(int(hosts.rpartition(":")[2])) as proxy:
                here = f"mkdir -p {name}; cd {name}; "
                holder, token, watchdog = start_holder(start, here + STUBBORN, f"{proxy.address}/{name}")
                successor = start(here + SUCCESSOR, hosts=f"{hosts}/{name}")
                wait_until(lambda: len(client.get_children(f"/{name}{path}")) == 6 or successor.poll() is not None)
                with suppress(ProcessLookupError, FileNotFoundError):  # on a slow machine, the lease has lapsed already
                    FAULTS[name](proxy, holder.pid, watchdog)
                status, out, _ = finish(successor)
                assert status == 0, f"{name}: the commands overlapped"
                assert int(out) > token
                holder.send_signal(signal.SIGCONT)
                proxy.cut()
                assert finish(holder)[0] in ((76, -signal.SIGKILL) if name == "killed" else (76,))

        for name in FAULTS:
            client.ensure_path(f"/{name}")
        for running in [InThread(lambda name=name: fault(name)) for name in FAULTS]:
            running.result()

    def test_a_holder_whose_znode_is_deleted_is_gone_before_the_next_starts(self, start, client, path):
        holder = start(STUBBORN)
        holder.stdout.readline()
        first = min(client.get_children(path))
        successor = start(SUCCESSOR)
        wait_until(lambda: len(client.get_children(path)) == 6)
        client.delete(f"{path}/{first}")
        assert finish(successor)[0] == 0
        status, _, err = finish(holder)
        assert (status, "znode was deleted" in err) == (76, True)

    def test_kazoos_locks_and_shared_holders(self, start, client, path):
        def is_free(lock):
            return lock.acquire(blocking=False) and lock.release()

        reader = start("echo; cat", "--shared")
        reader.stdout.readline()
        assert is_free(client.ReadLock(path))
        assert not is_free(client.WriteLock(path))
        assert not is_free(client.Lock(path, extra_lock_patterns=["__rlock__"]))
        with client.ReadLock(path, "reader"):
            assert finish(start("true", "--shared", "--wait=0"))[0] == 0
            assert finish(reader)[0] == 0
            status, out, err = finish(start("echo ran", "--wait=0"))
            assert (status, out, err.partition(" (")[0]) == (75, "", f"{path}: the lock is taken; it is held by reader")
        with client.Lock(path, "writer"):
            status, out, err = finish(start("echo ran", "--shared", "--wait=0.2"))
            assert (status, out, "waiting for the lock; it is held by writer (session 0x" in err) == (75, "", True)
            writer = start("echo; cat")
            wait_until(lambda: any("__WRIT__" in name for name in client.get_children(path)))
        writer.stdout.readline()
        assert not any(is_free(kind(path)) for kind in (client.Lock, client.ReadLock, client.WriteLock))


def start_holder(start, script, hosts, *options):
    """With a short session. On a busy machine it may time out before the command has started, and is started again."""

    def started():
        holder = start(script, *options, hosts=hosts, timeout_s=4)
        line = holder.stdout.readline()
        return line and (holder, *map(int, line.split()))

    return wait_until(started)


FAULTS = {
    "cut": lambda proxy, _holder, _watchdog: proxy.cut(),
    "silent": lambda proxy, _holder, _watchdog: proxy.stall(),
    "killed": lambda _proxy, holder, _watchdog: os.killpg(holder, signal.SIGKILL),
    "stopped": lambda _proxy, _holder, watchdog: os.kill(parent_of(watchdog), signal.SIGSTOP),
    "watchdog-killed": lambda _proxy, _holder, watchdog: os.kill(watchdog, signal.SIGKILL),
    "watchdog-stopped": lambda proxy, _holder, watchdog: (proxy.cut(), os.kill(watchdog, signal.SIGSTOP)),
}
