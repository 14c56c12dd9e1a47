"""`znoded migrate run` with other ensembles and with failures. Too slow for CI: `make migration` runs these."""

from __future__ import annotations

import os
import re
import signal
import ssl

import pytest

from tests.support.waiting import wait_until
from tests.systems.interop.migration.ensemble import SETTINGS
from tests.systems.interop.migration.machines import RUN_TIMEOUT_S, Setup, running_site, there_and_back
from znoded.migrate.in_place.old_process import find_jvm
from znoded.migrate.in_place.processes import arguments_of, member_pid
from znoded.testing.certificates import make_certificates

pytestmark = pytest.mark.tier("migration")


LOGIN = "org.apache.zookeeper.server.auth.DigestLoginModule required"
JAAS = f"""
Server {{ {LOGIN} user_app="secret"; }};
Client {{ {LOGIN} username="app" password="secret"; }};
QuorumServer {{ {LOGIN} user_learner="other"; }};
QuorumLearner {{ {LOGIN} username="learner" password="other"; }};
"""
PROTECTIONS = """\
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
sessionRequireClientSASLAuth=true
fips-mode=false
ssl.enabledProtocols=TLSv1.2,TLSv1.3
sslQuorum=true
quorum.auth.enableSasl=true
quorum.auth.learnerRequireSasl=true
quorum.auth.serverRequireSasl=true
"""


class Secured(Setup):
    """No plain port. Clients and servers need a certificate and a SASL login."""

    def __init__(self, directory):
        made, self._key = make_certificates(directory), directory / "key.pem"
        self._key.write_bytes(made.server_key.read_bytes() + made.server_certificate.read_bytes())
        (directory / "trust.pem").write_bytes(made.ca_certificate.read_bytes())
        (directory / "jaas.conf").write_text(JAAS)
        self._stores = [f"keyStore.location={self._key}", f"trustStore.location={directory}/trust.pem"]
        self._context = ssl.create_default_context(cafile=made.ca_certificate)
        self._context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._context.load_cert_chain(self._key)
        jaas = f"-Djava.security.auth.login.config={directory}/jaas.conf"
        curator = ["client.secure=true", "ssl.enabledProtocols=TLSv1.2,TLSv1.3", "fips-mode=false"]
        curator += ["clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty"]
        curator += [f"ssl.{store}" for store in self._stores]
        kazoo = {"use_ssl": True, "ca": str(made.ca_certificate), "certfile": str(self._key), "keyfile": str(self._key)}
        kazoo["sasl_options"] = {"mechanism": "DIGEST-MD5", "username": "app", "password": "secret"}
        curator_flags = [jaas, *(f"-Dzookeeper.{flag}" for flag in curator)]
        super().__init__(server_flags=[jaas], curator_flags=curator_flags, kazoo_options=kazoo)

    def settings(self, server, servers):
        (server.directory / "java.env").write_text(f'SERVER_JVMFLAGS="{self.server_flags[0]}"\n')
        lines = [f"secureClientPort={server.port}", "secureClientPortAddress=127.0.0.1"]
        lines += [f"{prefix}.{store}" for prefix in ("ssl", "ssl.quorum") for store in self._stores]
        return PROTECTIONS + "\n".join([*lines, *(each.line for each in servers)])

    def wrap(self, connection):
        return self._context.wrap_socket(connection, server_hostname="localhost")


class Dynamic(Setup):
    """Client ports in a dynamic file, an observer, a dataLogDir, CRLF, and a zoo.cfg that is a link."""

    def write_files(self, server, servers):
        roles = [*["participant"] * (len(servers) - 1), "observer"]
        lines = [f"{each.line}:{role};{each.address}\n" for each, role in zip(servers, roles, strict=True)]
        dynamic, real = server.directory / "zoo.cfg.dynamic.100000000", server.directory / "zoo.cfg.real"
        dynamic.write_text("".join(lines))
        text = f"{SETTINGS}dataDir={server.data_dir}\ndataLogDir={server.directory}/log\nreconfigEnabled=true\n"
        real.write_text(f"{text}dynamicConfigFile={dynamic}", newline="\r\n")
        server.zoo_cfg.symlink_to(real)


def test_tls_and_sasl(parts, tmp_path):
    with running_site(parts, tmp_path, Secured(tmp_path)) as site:
        there_and_back(site)


def test_a_dynamic_file_and_an_observer(parts, tmp_path):
    with running_site(parts, tmp_path, Dynamic(size=4)) as site:
        there_and_back(site)


def test_the_command_is_killed_at_every_step(parts, tmp_path):
    with running_site(parts, tmp_path, Setup()) as site:
        there_and_back(site, kills=True)


def test_an_undo_after_a_restart_command_that_hangs_and_then_a_new_migration(parts, tmp_path):
    """The leader's turn is the last, so the other two have moved when its command stops it and never starts it."""
    with running_site(parts, tmp_path, Setup()) as site:
        leader = next(each for each in site.machines if "Mode: leader" in site.srvr(each))
        for machine in site.machines:
            hanging = ["--restart-command", f"{machine.command('stop')}; sleep 600", "--command-timeout", "20"]
            machine.run(*hanging if machine is leader else ())
        status = wait_until(leader.runs[-1].process.poll, site.outputs, timeout_s=RUN_TIMEOUT_S)
        assert (status, "--restart-command was killed" in leader.runs[-1].output) == (1, True), site.outputs()
        site.all_go_on("the restart has failed")
        site.run_everywhere("--undo")
        site.check_zookeeper_is_back()
        site.run_everywhere()
        site.check_clients()


def test_commands_that_do_not_work_show_before_the_cutover_and_can_be_corrected(parts, tmp_path):
    with running_site(parts, tmp_path, Setup()) as site:
        *others, machine = site.machines
        assert find_jvm(str(machine.server.zoo_cfg)).name.endswith(f" {machine.server.process.pid}")
        for other in others:
            other.run()
        for option, command in (
            ("--stop-command", "true"),
            ("--stop-command", f"{machine.command('stop')}; (sleep 1; {machine.command('restart')}) &"),
            ("--restart-command", "false"),
        ):
            run = machine.run(option, command, "--command-timeout", "20")
            status = wait_until(run.process.poll, site.outputs, timeout_s=RUN_TIMEOUT_S)
            assert (status, option in run.output.partition("trying the commands")[2]) == (1, True), site.outputs()
            assert "cutting over" not in site.outputs()
            site.all_go_on("a command has failed")
        machine.run()
        for each in site.machines:
            wait_until(each.runs[-1].has_succeeded, site.outputs, timeout_s=RUN_TIMEOUT_S)
        site.check_zookeeper_is_fenced()
        site.check_clients()


def reboot_with_the_original_files(site, machines):
    """ZooKeeper is the first to start, and nothing starts the members."""
    for machine in machines:
        for run in machine.runs:
            run.process.kill()
        if pid := member_pid(str(machine.work_dir / "data"), "znoded.toml"):
            os.kill(pid, signal.SIGKILL)
            wait_until(lambda pid=pid: not arguments_of(pid), "the member to end")
        machine.server.kill()
        for path, (content, *_) in site.original_files.items():
            if path.is_relative_to(machine.server.directory):
                path.write_bytes(content)
        machine.start_zookeeper()


def test_reboots_with_the_original_files_before_and_after_the_cutover(parts, tmp_path):
    with running_site(parts, tmp_path, Setup()) as site:
        for machine in site.machines:
            machine.run()
        moved = re.compile(r"has rejoined its ensemble\n.* waiting for server")
        first = wait_until(
            lambda: next((each for each in site.machines if moved.search(each.runs[-1].output)), None),
            site.outputs,
            timeout_s=RUN_TIMEOUT_S,
        )
        reboot_with_the_original_files(site, [first])
        wait_until(lambda: "Mode: " in site.srvr(first), "ZooKeeper to serve")
        first.run()
        wait_until(
            lambda: all(each.runs[-1].has_succeeded() for each in site.machines), site.outputs, timeout_s=RUN_TIMEOUT_S
        )
        assert "needs another turn" in first.runs[-1].output
        for machine in site.machines:  # one at a time, so that the sessions live
            reboot_with_the_original_files(site, [machine])
            assert wait_until(machine.server.process.poll, "ZooKeeper to fail") == 1
            wait_until(machine.run().has_succeeded, site.outputs, timeout_s=RUN_TIMEOUT_S)
        site.all_go_on("the machines have rebooted")
        site.check_clients()


def test_an_undo_that_cannot_start_zookeeper_thaws_the_cluster_and_can_be_repeated(parts, tmp_path):
    """One server starts from its export, and is fenced again."""
    with running_site(parts, tmp_path, Setup()) as site:
        site.run_everywhere()
        healthy, *masked = site.machines
        healthy.run("--undo")
        started = f"until [ -e {healthy.server.data_dir}/version-2/currentEpoch ]; do sleep 0.1; done"
        for machine in masked:
            machine.run("--undo", "--restart-command", f"{started}; echo masked; exit 1")
        for run in (machine.runs[-1] for machine in site.machines):
            status = wait_until(run.process.poll, site.outputs, timeout_s=RUN_TIMEOUT_S)
            assert (status, "the cluster takes writes" in run.output) == (1, True), site.outputs()
        site.all_go_on("the undo has failed")
        site.check_zookeeper_is_fenced()
        site.run_everywhere("--undo")
        site.check_zookeeper_is_back()
        site.check_clients()


def test_zookeeper_is_not_touched_after_a_no_or_a_failed_check_that_is_not_waived(parts, tmp_path):
    def expect_failure(text):
        for machine in site.machines:
            run = machine.runs[-1]
            assert (wait_until(run.process.poll, site.outputs), text in run.output) == (1, True), site.outputs()
            assert machine.files().items() <= site.original_files.items()

    with running_site(parts, tmp_path, Setup()) as site:
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, b"n\n" * len(site.machines))
            for machine in site.machines:
                machine.run(terminal=terminal)
            expect_failure("ZooKeeper was not changed")
        finally:
            os.close(keyboard)
            os.close(terminal)
        config = site.machines[0].work_dir / "znoded.toml"
        config.write_text(config.read_text().replace("connections_per_address = 0", "connections_per_address = 50"))
        for machine in site.machines:
            machine.run()
        expect_failure("[connections]")
        site.run_everywhere("--waive", "connections")
        site.check_clients()


def test_an_ensemble_of_one(parts, tmp_path):
    class Alone(Setup):
        def settings(self, server, servers):
            return f"standaloneEnabled=false\n{super().settings(server, servers)}"

    with running_site(parts, tmp_path, Alone(size=1)) as site:
        there_and_back(site)
