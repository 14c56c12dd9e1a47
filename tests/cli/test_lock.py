"""`znoded lock` as a process among others: signals, terminals, and what a command leaves behind."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.cli.lock_command import (
    STUBBORN,
    SUCCESSOR,
    ZNODED,
    LockCommand,
    LockFixtures,
    environment,
    finish,
    start_holder,
)
from tests.cli.running import Znoded
from tests.server_process import ServerProcess
from tests.support.waiting import wait_for_text, wait_until


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("lock"), "[limits]\nconnections_per_address = 0\n") as server:
        yield server.address


class TestLock(LockCommand):
    def test_a_command_that_cannot_run_is_reported_as_by_a_shell(self, start, tmp_path):
        (tmp_path / "plain").write_text("exit 3\n")
        assert finish(start(["no-such-command"])) == (127, "", "no-such-command: command not found\n")
        assert finish(start(["./plain"])) == (126, "", "./plain: Permission denied\n")
        (tmp_path / "plain").chmod(0o700)
        assert finish(start(["./plain"]))[0] == 3

    def test_signals_are_passed_on(self, start, client, path):
        holder = start("trap 'echo usr1' USR1; trap 'echo int' INT; echo; while :; do sleep 0.02; done")
        holder.stdout.readline()
        for number, line in ((signal.SIGUSR1, "usr1\n"), (signal.SIGINT, "int\n")):
            holder.send_signal(number)
            assert holder.stdout.readline() == line
        waiter = start("echo ran")
        wait_until(lambda: len(client.get_children(path)) == 6)
        for process in (waiter, holder):
            process.terminate()
            assert finish(process)[:2] == (128 + signal.SIGTERM, "")
        assert not client.get_children(path)

    def test_the_command_inherits_what_it_would_from_the_caller(self, start, tmp_path):
        caller = ["sh", "-c", 'trap "" HUP; unset LANG LC_ALL LC_CTYPE; exec 5<&0; exec "$@"', "-"]
        show = ["sh", "-c", "grep -E 'Sig(Ign|Blk)' /proc/self/status; ls /proc/self/fd; echo $LC_CTYPE"]
        direct = subprocess.run([*caller, *show], input="", capture_output=True, text=True, check=True)
        assert finish(start(show, prefix=caller)) == (0, direct.stdout, "")

    @pytest.mark.slow
    def test_what_a_command_leaves_behind_is_gone_before_the_release(self, start):
        holder = start(STUBBORN.replace("wait", "exit 5"))
        holder.stdout.readline()
        assert finish(start(SUCCESSOR))[0] == 0
        assert finish(holder)[0] == 5

    def test_the_kernel_kills_the_process_group_when_both_processes_are_killed(self, start):
        holder = start("trap '' TERM HUP; sleep 600 & echo $PPID; wait")
        watchdog = int(holder.stdout.readline())
        holder.send_signal(signal.SIGSTOP)
        os.kill(watchdog, signal.SIGKILL)
        holder.kill()
        assert finish(holder)[0] == -signal.SIGKILL

    def test_a_terminal_and_job_control_keep_working(self, hosts, path, tmp_path):
        (tmp_path / "job").write_text(
            "trap 'echo int >>log' INT; echo $$ >pid; echo ready >>log\n"
            'until read line </dev/tty; do :; done; echo "$line" >>log; exit 9\n'
        )
        log = tmp_path / "log"
        log.touch()
        script = '"$@"; echo stopped >>log; fg; echo "status $?" >>log'
        shell = [
            "setsid",
            "--ctty",
            "bash",
            "-mc",
            script,
            "-",
            *ZNODED,
            "lock",
            path,
            "--timeout=40",
            "--",
            "sh",
            "job",
        ]
        keyboard, terminal = os.openpty()
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
        with subprocess.Popen(shell, cwd=tmp_path, env=environment(hosts), **streams) as process:
            try:
                wait_for_text(log, "ready")
                stat = Path(f"/proc/{(tmp_path / 'pid').read_text().strip()}/stat")
                for keys, line in ((b"\x03", "int"), (b"\x1a", "stopped"), (b"typed\n", "status")):
                    wait_until(lambda: stat.read_text().split()[2] == "S")
                    os.write(keyboard, keys)
                    wait_for_text(log, line)
            finally:
                os.close(keyboard)
                os.close(terminal)
                process.kill()
        assert log.read_text() == "ready\nint\nstopped\ntyped\nstatus 9\n"


@pytest.mark.slow
class TestInACluster(LockFixtures):
    @pytest.fixture
    def hosts(self, znoded_cluster):
        return znoded_cluster.hosts

    @pytest.mark.parametrize("role", ["leader", "follower"])
    def test_two_commands_never_overlap_when_the_holders_member_is_partitioned(self, znoded_cluster, start, role):
        member = znoded_cluster.leader() if role == "leader" else znoded_cluster.followers()[0]
        holder, token, _ = start_holder(start, STUBBORN, member.hosts)
        others = ",".join(each.hosts for each in znoded_cluster.members if each is not member)
        successor = start(SUCCESSOR, hosts=others)
        znoded_cluster.partition(member)
        status, out, err = finish(successor)
        assert status == 0, err
        assert int(out) > token
        assert finish(holder)[0] == 76

    def test_a_command_outlives_a_failover_and_a_reconnect(self, znoded_cluster, start):
        holder = start("echo; cat; exit 3", timeout_s=120)
        holder.stdout.readline()
        znoded_cluster.kill_leader()
        znoded_cluster.disconnect_clients()
        assert finish(start("true", "--wait=1"))[0] == 75
        assert finish(holder) == (3, "", "")

    def test_a_command_runs_for_longer_than_its_session_timeout(self, start):
        wait_until(lambda: finish(start("sleep 5", timeout_s=4))[0] == 0)

    def test_a_command_is_killed_when_its_session_is_expired(self, znoded_cluster, start, client, path):
        holder = start(STUBBORN)
        holder.stdout.readline()
        znoded_cluster.expire_session(client.exists(f"{path}/{client.get_children(path)[0]}").ephemeralOwner)
        assert finish(holder)[0] == 76


@pytest.mark.parametrize("arguments", [["/a"], ["/", "--", "true"], ["/a", "--wait=-1", "--", "true"]])
def test_wrong_usage(hosts, arguments):
    assert Znoded(hosts)("lock", *arguments).status == 2
