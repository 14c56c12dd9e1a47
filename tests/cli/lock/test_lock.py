"""`znoded lock` when its processes or its servers fail. test_lock_like_flock.py has it in scripts."""

import os
import signal
import sys
from pathlib import Path

import pytest

from tests.cli.lock.lock_command import (
    STUBBORN,
    SUCCESSOR,
    LockCommand,
    LockFixtures,
    finish,
    parent_of,
    start_holder,
)
from tests.cli.running import Znoded
from tests.recipes.proxy import Proxy
from tests.support.server_process import ServerProcess
from tests.support.waiting import InThread, wait_until
from znoded.testing import Cluster

pytestmark = pytest.mark.tier("servers")


#: Runs the Python command line that follows, so that Kazoo tries the hosts in their order.
IN_ORDER = "import random, sys; random.shuffle = len; code = sys.argv[3]; del sys.argv[1:4]; exec(code)"


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("lock"), "[limits]\nconnections_per_address = 0\n") as server:
        yield server.address


@pytest.mark.tier("ci", only=["test_a_holder_whose_znode_is_deleted_is_gone_before_the_next_starts"])
@pytest.mark.tier("test", only=["test_the_command_gets_the_token_and_the_streams_and_its_status_is_passed_on"])
class TestLock(LockCommand):
    def test_a_paused_command_ends_without_running_again(self, start, hosts, client):
        script = "trap 'echo ran' TERM CONT; echo $$ $PPID; read line"
        endings = {
            "terminated": lambda holder, _watchdog: holder.terminate(),
            "killed": lambda holder, _watchdog: holder.kill(),
            "holder-killed": lambda _holder, watchdog: os.kill(parent_of(watchdog), signal.SIGKILL),
            "watchdog-killed": lambda _holder, watchdog: os.kill(watchdog, signal.SIGKILL),
        }

        def end(name):
            client.ensure_path(f"/{name}")
            with Proxy(int(hosts.rpartition(":")[2])) as proxy:
                holder, command, watchdog = start_holder(start, script, f"{proxy.address}/{name}", "--grace=10m")
                proxy.cut()
                wait_until(lambda: Path(f"/proc/{command}/stat").read_text().split()[2] == "T")
                endings[name](holder, watchdog)
                assert finish(holder)[:2] == (-signal.SIGKILL if name == "killed" else 76, ""), name

        for running in [InThread(lambda name=name: end(name)) for name in endings]:
            running.result()

    @pytest.mark.tier("test")
    def test_a_chroot_without_a_parent_is_named(self, start, hosts):
        status, output, errors = finish(start(["echo", "ran"], hosts=f"{hosts}/company/billing"))
        assert (status, output, "chroot /company/billing " in errors) == (1, "", True)

    def test_a_wait_for_a_chroot_times_out_and_names_it(self, start, hosts):
        status, _, errors = finish(start(["true"], "--wait=5", timeout_s=5, hosts=f"{hosts}/company/billing"))
        assert (status, "chroot /company/billing " in errors) == (75, True)

    def test_a_command_that_cannot_run_is_reported_as_by_a_shell(self, start, tmp_path):
        (tmp_path / "plain").write_text("exit 3\n")
        assert finish(start(["no-such-command"])) == (127, "", "no-such-command: command not found\n")
        assert finish(start(["./plain"])) == (126, "", "./plain: Permission denied\n")
        (tmp_path / "plain").chmod(0o700)
        assert finish(start(["./plain"]))[0] == 3

    @pytest.mark.tier("ci")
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
            assert finish(process)[:2] == (-signal.SIGTERM, "")
        assert not client.get_children(path)

    @pytest.mark.tier("test")
    def test_the_status_is_not_0_if_a_signal_has_ended_a_filter(self, start):
        """On a busy machine `znoded lock` may have exited before the signal, which then reaches nothing."""
        holder = start("exec 3<&0; (while kill -0 $$ 2>&-; do sleep 0.01; done; echo; cat <&3; echo whole) &")
        holder.stdout.readline()
        holder.terminate()
        holder.wait()
        assert finish(holder) in ((-signal.SIGTERM, "", ""), (0, "whole\n", ""))

    @pytest.mark.tier("test")
    def test_ctrl_c_during_the_imports_ends_the_calling_script(self, start, tmp_path):
        (tmp_path / "kazoo.py").write_text("import os, signal; os.kill(os.getpid(), signal.SIGINT)")
        assert finish(start("echo ran", prefix=["env", "--default-signal"])) == (-signal.SIGINT, "", "")

    @pytest.mark.tier("test")
    def test_a_waiter_that_is_killed_leaves_the_queue(self, start, client, path):
        with client.Lock(path):
            waiter = start("echo ran")
            wait_until(lambda: len(client.get_children(path)) == 4)
            os.killpg(waiter.pid, signal.SIGKILL)
            assert finish(waiter) == (-signal.SIGKILL, "", "")
            assert len(client.get_children(path)) == 1

    @pytest.mark.parametrize("fault", ["deleted", "cut"])
    def test_background_processes_end_with_the_lease(self, start, hosts, client, path, tmp_path, fault):
        script = STUBBORN.replace("wait", "exit 5")
        with Proxy(int(hosts.rpartition(":")[2])) as proxy, (tmp_path / "errors").open("w") as errors:

            def detached():
                holder = start(script, hosts=proxy.address, timeout_s=4 if fault == "cut" else 40, stderr=errors)
                return holder.wait() == 5

            wait_until(detached)
            if fault == "cut":
                proxy.cut()
            else:
                client.delete(f"{path}/{min(client.get_children(path))}")
            assert finish(start(SUCCESSOR))[0] == 0
            wait_until(lambda: "the command was stopped" in (tmp_path / "errors").read_text())

    @pytest.mark.tier("ci")
    @pytest.mark.parametrize("victims", [["holder"], ["holder", "watchdog"], ["caller", "holder", "watchdog"]], ids=str)
    def test_the_command_ends_when_its_supervisors_are_killed(self, start, victims):
        """When all are killed, only the kernel is left to kill the command's process group."""
        process = start("trap '' HUP; sleep 600 & echo $PPID; wait")
        watchdog = int(process.stdout.readline())
        pids = {"caller": process.pid, "holder": parent_of(watchdog), "watchdog": watchdog}
        for name in victims:
            os.kill(pids[name], signal.SIGSTOP)
        for name in reversed(victims):
            os.kill(pids[name], signal.SIGKILL)
        assert finish(process)[0] == (-signal.SIGKILL if "caller" in victims else 76)

    @pytest.mark.tier("ci")
    def test_a_short_wait_passes_over_a_frozen_server(self, start, hosts):
        with Proxy(int(hosts.rpartition(":")[2])) as frozen:
            frozen.stall()
            addresses = ",".join([frozen.address, hosts])
            in_order = [sys.executable, "-c", IN_ORDER]
            assert finish(start("echo ran", "--wait=0.01", hosts=addresses, prefix=in_order)) == (0, "ran\n", "")


@pytest.fixture(scope="module")
def shared_cluster():
    with Cluster() as cluster:
        yield cluster


class TestInACluster(LockFixtures):
    @pytest.fixture
    def znoded_cluster(self, shared_cluster):
        shared_cluster.heal()
        shared_cluster.start()
        return shared_cluster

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

    @pytest.mark.tier("ci")
    def test_a_command_outlives_a_failover_and_a_reconnect(self, znoded_cluster, start):
        holder = start("echo; cat; exit 3", timeout_s=120)
        holder.stdout.readline()
        znoded_cluster.kill_leader()
        znoded_cluster.disconnect_clients()
        assert finish(start("true", "--wait=1"))[0] == 75
        assert finish(holder) == (3, "", "")

    def test_a_command_outlives_a_frozen_follower_and_its_session_timeout(self, znoded_cluster, start):
        """On a busy machine so short a lease may lapse. Without a change of servers, every attempt fails."""

        def outlives():
            frozen, other = znoded_cluster.followers()
            with Proxy(other.port) as proxy:
                proxy.cut()  # so that the holder connects to the first
                holder = start("echo; read go; sleep 6; exit 3", hosts=f"{frozen.hosts},{proxy.address}", timeout_s=5)
                holder.stdout.readline()
                proxy.mend()
                frozen.pause()
                try:
                    return finish(holder) == (3, "", "")
                finally:
                    frozen.resume()

        wait_until(outlives)

    @pytest.mark.tier("ci")
    def test_a_command_is_killed_when_its_session_is_expired(self, znoded_cluster, start, client, path):
        holder = start(STUBBORN)
        holder.stdout.readline()
        znoded_cluster.expire_session(client.exists(f"{path}/{client.get_children(path)[0]}").ephemeralOwner)
        assert finish(holder)[0] == 76


@pytest.mark.tier("test")
@pytest.mark.parametrize("arguments", [["/a"], ["/", "--", "true"], ["/a", "--wait=-1", "--", "true"]])
def test_wrong_usage(hosts, arguments):
    assert Znoded(hosts)("lock", *arguments).status == 2
