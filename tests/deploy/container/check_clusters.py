"""The commands of the compose file form clusters, each process on a host of its own."""

from __future__ import annotations

import os
import signal
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import yaml

from tests.deploy.container.entry_point import ENTRY_POINT, Container
from tests.migrate.zookeeper_files import unpack
from tests.process.twistd import TIMEOUT_S, client
from tests.support.pki import Pki
from tests.support.server_process import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("containers")


#: PID 1 of a namespace of its own, as in a container.
AS_PID_1 = ("unshare", "--pid", "--mount-proc", "--fork")


def as_user(uid):
    return ("setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups", "--no-new-privs")


def pid_in(process):
    return int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())


def stop(process):
    os.kill(pid_in(process), signal.SIGTERM)
    assert process.wait(TIMEOUT_S) == 0


def enter(stack, started):
    """A change of user would cancel unshare's --kill-child."""

    def kill():
        with suppress(OSError, ValueError):
            if process.poll() is None:
                os.kill(pid_in(process), signal.SIGKILL)
                process.wait()

    process = stack.enter_context(started)
    stack.callback(kill)
    return process


def get(url):
    return wait_until(
        lambda: urllib.request.urlopen(url, timeout=5).read(), url, timeout_s=60, ignoring=OSError, min_pause_s=0.3
    )


def name_hosts(hosts_file, router, names):
    lines = [f"{host.ip} {name}\n" for host, name in zip(router.hosts, names, strict=False)]
    hosts_file.write_text("".join(["127.0.0.1 localhost\n", *lines]))


def compose_file():
    return [
        each["environment"] for each in yaml.safe_load((ROOT / "conf/compose.yaml").read_text())["services"].values()
    ]


def with_wildcards():
    servers = " ".join(f"server.{number}=zoo{number}:2888:3888;2181" for number in (1, 2, 3))
    return [{"ZOO_MY_ID": str(own), "ZOO_SERVERS": servers.replace(f"zoo{own}", "0.0.0.0")} for own in (1, 2, 3)]


@pytest.mark.parametrize(("environments", "has_data"), [(compose_file, False), (with_wildcards, True)])
def test_three_entry_points_keep_a_write_when_they_are_made_anew(router, hosts_file, open_path, environments, has_data):
    name_hosts(hosts_file, router, ["zoo1", "zoo2", "zoo3"])
    containers = [
        Container(open_path / f"zoo{number}", variables, host.enter)
        for number, (variables, host) in enumerate(zip(environments(), router.hosts, strict=False), 1)
    ]
    for container in containers if has_data else ():
        truth = unpack("3.9.5-plain", container.root)[2]
    for is_first in (True, False):
        with ExitStack() as stack:
            servers = [enter(stack, each.started([*AS_PID_1, *ENTRY_POINT])) for each in containers]
            for number in (1, 2, 3):
                get(f"http://zoo{number}:8080/readyz")
            with client(2181, "zoo1" if is_first else "zoo3") as zk:
                if is_first:
                    zk.create("/kept", b"value")
                assert zk.get("/kept")[0] == b"value"
                assert b"0.0.0.0" not in zk.get("/zookeeper/config")[0]
                if has_data:
                    assert {path.split("/")[1] for path in truth["nodes"]} - {""} <= set(zk.get_children("/"))
            for container, server in zip(containers, servers, strict=True):
                assert "Uid:\t1000\t1000\t1000" in Path(f"/proc/{pid_in(server)}/status").read_text()
                assert container.run("healthcheck").returncode == 0
                assert container.run("zkServer.sh", "status").stdout in ("Mode: leader\n", "Mode: follower\n")
            for container, server in zip(containers, servers, strict=True):
                stop(server)
                (container.root / "conf/zoo.cfg").unlink()


def test_the_entry_point_runs_as_any_user_with_a_read_only_conf(router, open_path):
    host = router.hosts[0]
    container = Container(open_path, {"ZOO_TICK_TIME": "500"}, (*host.enter, *as_user(54321)))
    (open_path / "conf").chmod(0o755)
    refused = container.run()
    assert refused.returncode == 1
    assert "user 54321 cannot write to" in refused.stderr
    for name in ("data", "datalog"):
        (open_path / name).mkdir()
        (open_path / name).chmod(0o777)
    with container.started() as server:
        get(f"http://{host.ip}:8080/readyz")
        assert container.run("healthcheck").returncode == 0
        server.terminate()
        assert server.wait(TIMEOUT_S) == 0


def test_the_health_checks_pass_where_clients_need_tls(router, open_path):
    pki = Pki(open_path)
    stores = f"ssl.keyStore.location={pki.issue('zoo').pem} ssl.trustStore.location={pki.ca}"
    for path in open_path.iterdir():
        path.chmod(0o644)
    variables = {"ZOO_CFG_EXTRA": f"clientPort=0 secureClientPort=2281 {stores}"}
    container = Container(open_path, variables, router.hosts[0].enter)
    with container.started():
        get(f"http://{router.hosts[0].ip}:8080/readyz")
        assert container.run("healthcheck").returncode == 0
        assert container.run("zkServer.sh", "status").stdout == "Mode: standalone\n"
