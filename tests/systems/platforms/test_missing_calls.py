"""A system is judged by what it has, also if `sys.platform` says Linux."""

import subprocess
import sys

import pytest

from tests.support.server_process import ROOT
from znoded.testing.ports import free_port

LOCK = ["lock", "/job", "--hosts=127.0.0.1:{port}", "--", "true"]
NEEDS_LINUX = "znoded lock needs Linux, with /proc mounted\n"
NO_PROC = "os.path.isdir = lambda path, real=os.path.isdir: real(path) and not str(path).startswith('/proc')"


@pytest.mark.tier("servers")
@pytest.mark.parametrize(
    ("removal", "arguments", "message"),
    [
        ("vars(os).pop('pipe2', None)", LOCK, NEEDS_LINUX),
        ("vars(signal).pop('sigwaitinfo', None)", LOCK, NEEDS_LINUX),
        (NO_PROC, LOCK, NEEDS_LINUX),
        ("del os.geteuid, signal.SIGBUS", ["export"], "znoded export needs Linux or macOS; on Windows, use WSL\n"),
    ],
    ids=["pipe2", "sigwaitinfo", "proc", "posix"],
)
def test_a_command_says_in_one_line_what_it_needs(removal, arguments, message):
    program = f"import os, signal, sys; {removal}; from znoded.command import main; sys.exit(main(sys.argv[1:]))"
    arguments = [each.format(port=free_port()) for each in arguments]
    done = subprocess.run([sys.executable, "-c", program, *arguments], cwd=ROOT, capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (1, "", message)


def test_twistd_says_in_one_line_what_the_plugin_needs():
    program = "from twisted.scripts.twistd import run; import os, signal; del os.geteuid, signal.SIGBUS; run()"
    done = subprocess.run([sys.executable, "-c", program, "znoded"], cwd=ROOT, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (1, "twistd znoded needs Linux or macOS; on Windows, use WSL\n")
