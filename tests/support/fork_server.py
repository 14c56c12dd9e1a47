"""Starts servers by forking a process that has imported znoded. The imports are nine tenths of a start by exec.

The fork server forks twice, and the test process adopts the orphan. So a server is its child, as after an exec:
signals, exit statuses and CPU time work as usual. Only Linux can adopt a process.
"""

from __future__ import annotations

import ctypes
import gc
import json
import os
import socket
import subprocess
import sys
import threading
from contextlib import contextmanager
from importlib import import_module

from tests.support.server_process import ROOT, TWISTD
from znoded.library_core.forks import Origin
from znoded.testing import reaper
from znoded.testing.control import module_command

#: None of these installs a reactor or starts a thread.
PRELOADED = (
    "twisted.scripts.twistd",
    "znoded.cli.server.serve",
    "znoded.command",
    "znoded.command_dispatch",
    "znoded.daemon.foreground",
    "znoded.net.reactor.lean",
    "znoded.proxy_service",
    "znoded.service",
    "znoded.testing.disconnects",
)
#: How the commands of `znoded.testing` and of `ServerProcess` begin.
PROGRAMS = (module_command("znoded.command"), [sys.executable, "-c", TWISTD])
MAX_REQUEST_BYTES = 1 << 20
PR_SET_CHILD_SUBREAPER = 36


class ForkServer:
    """The test process's end. The fork server starts when it is first needed."""

    def __init__(self):
        self.process = None
        self._environment = dict(os.environ)
        self._origin = Origin()
        self._lock = threading.Lock()

    def spawn(self, command, *, cwd, env, stdin, stdout, stderr):
        """Start a server as `reaper.spawn` does, by a fork unless the command or the environment is unusual."""
        program = next((each for each in PROGRAMS if command[: len(each)] == each), None)
        if not program or not self._can_fork(env):
            return reaper.spawn(command, cwd=cwd, env=env, stdin=stdin, stdout=stdout, stderr=stderr)
        request = json.dumps([program[-1], command[len(program) :], cwd, env], default=str).encode()
        with self._lock, _adopting_orphans():
            if self.process is None:
                self._start()
            try:
                socket.send_fds(self._socket, [request], [each.fileno() for each in (stdin, stdout, stderr)])
                if not (pid := self._socket.recv(32)):
                    raise RuntimeError("the fork server has exited; see the standard error output")
            except BaseException:
                self.close()  # a late response must not answer the next request
                raise
        return _Adopted(command, int(pid))

    def _can_fork(self, environment):
        """Whether a fork would act like an exec. Variables such as LD_PRELOAD are only read at an exec."""
        changed = {name for name, _ in environment.items() ^ self._environment.items()} - {"PYTEST_CURRENT_TEST"}
        if environment.get("PYTHONPATH") == str(ROOT):
            changed.discard("PYTHONPATH")
        return sys.platform == "linux" and not self._origin.is_inherited and not changed

    def _start(self):
        self._socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            command = [sys.executable, "-m", __name__]
            self.process = reaper.spawn(command, cwd=ROOT, env=self._environment, stdin=theirs)

    def close(self):
        if self.process:
            self._socket.close()
            self.process.kill()
            self.process.wait()
            self.process = None


class _Adopted(subprocess.Popen):
    """A child process that runs already."""

    def __init__(self, command, pid):
        super().__init__(command)
        self.pid = pid

    def _execute_child(self, *_):
        """Start nothing."""


@contextmanager
def _adopting_orphans():
    """Be the parent of descendants that lose theirs. Only briefly, since nobody here would wait for other orphans."""
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise OSError(ctypes.get_errno(), "prctl(PR_SET_CHILD_SUBREAPER) failed")
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


def _fork_orphan():
    """Fork a process whose parent has exited. Returns its id, and 0 in that process."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        if parent := os.fork():
            theirs.close()
            os.waitpid(parent, 0)
            return int(ours.recv(32))
        if orphan := os.fork():
            theirs.sendall(b"%d" % orphan)
            os._exit(0)
    return 0


def _serve():
    """Fork for each request. Only a new process returns, with its request and its three standard streams."""
    with socket.socket(fileno=os.dup(0)) as requests:
        while True:
            request, streams, _, _ = socket.recv_fds(requests, MAX_REQUEST_BYTES, 3)
            if not request:
                sys.exit()
            if not (pid := _fork_orphan()):
                return json.loads(request), streams
            for stream in streams:
                os.close(stream)
            requests.send(b"%d" % pid)


def main():
    gc.disable()
    for module in PRELOADED:
        import_module(module)
    gc.freeze()  # a collection in a server would copy every page
    (program, arguments, cwd, environment), streams = _serve()
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    os.chdir(cwd)
    os.environ.update(environment)
    sys.argv = ["-c", *arguments]
    exec(program, {"__name__": "__main__"})


if __name__ == "__main__":
    main()
