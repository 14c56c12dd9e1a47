"""Types into a real shell that has the completion of `znoded`."""

import os
import pty
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from multiprocessing.connection import wait

from tests.cli.running import connected

#: Each has its own first character, and a value that tells whether it arrived as one argument.
NAMES = (
    "a$(touch RAN)`touch RAN`;touch RAN",
    "b c'd\"e\\f*!g",
    "c:1,é=[x]{y,z}#~>RAN",
    "d\u00a0\u5728\u3000\u0645\u200c\u062e\u0915\u094d\u200d\u00ad\u2003",
)
_START = {
    "bash": (["--norc", "--noprofile", "-i"], 'eval "$(_ZNODED_COMPLETE=bash_source znoded)"'),
    "zsh": (["-f", "-i"], 'autoload compinit; compinit -u; eval "$(_ZNODED_COMPLETE=zsh_source znoded)"'),
    "fish": (["--no-config", "-i"], "_ZNODED_COMPLETE=fish_source znoded | source"),
}


@contextmanager
def _shell(name, home):
    terminal, own = pty.openpty()
    path = f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
    environment = {"PATH": path, "HOME": str(home), "TERM": "xterm", "LANG": "C.UTF-8"}
    command = ["setsid", "--ctty", name, *_START[name][0]]
    with subprocess.Popen(command, stdin=own, stdout=own, stderr=own, cwd=home, env=environment) as process:
        try:
            yield terminal
        finally:
            process.send_signal(signal.SIGKILL)
            os.close(terminal)
            os.close(own)


def _type(terminal, keys, until):
    os.write(terminal, keys.encode())
    seen, deadline_s = b"", time.monotonic() + 90
    while until.encode() not in seen:
        assert time.monotonic() < deadline_s, seen
        if wait([terminal], 0.1):
            seen += os.read(terminal, 4096)


def check_completion(shell, address, home):
    """After Tab and Enter, each name is one argument, and nothing in it has run."""
    with connected(address) as client:
        for number, name in enumerate(NAMES):
            client.create(f"/q/{name}", f"value-{number}".encode(), makepath=True)
    with _shell(shell, home) as terminal:
        _type(terminal, f"{_START[shell][1]}; printf 'is%s' ready\n", "isready")
        for number, name in enumerate(NAMES):
            _type(terminal, f"znoded get --hosts {address} /q/{name[0]}\t\n", f"value-{number}")
        if shell == "bash":
            for quote in "\"'":
                _type(terminal, f"znoded get --hosts {address} {quote}/q/a\t{quote}\n", "no such znode")
    assert not (home / "RAN").exists()
