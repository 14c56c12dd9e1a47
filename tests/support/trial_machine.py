"""A shell on a machine with its own loopback, processes and /etc, for clusters of `znoded init` on their real ports."""

import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

SET_UP = """
ip link set lo up && mkdir etc && cp -L /etc/passwd /etc/group etc && mount --bind etc /etc || exit
for n in 1 2 3 4 9; do echo "127.0.0.$n zk$n.example"; done > etc/hosts
echo "hosts: files" > etc/nsswitch.conf
declare -A pids
start() { znoded ${2:-serve} --config $1/znoded.toml >> $1.log 2>&1 & pids[$1]=$!; }
stop() { for each; do kill ${pids[$each]}; wait ${pids[$each]} || true; done; }
soon() { local end=$((SECONDS + 120)); until "$@"; do ((SECONDS < end)) || return 1; sleep 0.5; done; }
sudo() { [ "$1" != -u ] || shift 2; env -u ZNODED_PROFILE "$@"; }
"""


class TrialMachine:
    def __init__(self, shell, home):
        self._shell, self.home = shell, home

    def run(self, script, status=0):
        """The output and the errors of a script, whose last command must end with `status`."""
        print(f"{{ {script}\n}} > output 2>&1 < /dev/null; echo $?", file=self._shell.stdin, flush=True)
        ended, output = self._shell.stdout.readline(), (self.home / "output").read_text()
        assert ended == f"{status}\n", f"{script}\n{output}"
        return output


@contextmanager
def trial_machine(home):
    user = "--map-root-user" if os.geteuid() else ""
    isolated = f"unshare {user} --net --mount --pid --mount-proc --fork --kill-child"
    environment = {"HOME": str(home), "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}:/sbin"}
    if subprocess.call(f"{isolated} ip link set lo up", shell=True, env=environment):
        pytest.skip("needs iproute2, and root or user namespaces")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([*isolated.split(), "bash"], cwd=home, env=environment, **pipes) as shell:
        try:
            (machine := TrialMachine(shell, home)).run(SET_UP)
            yield machine
        except BaseException:
            shell.kill()
            raise
