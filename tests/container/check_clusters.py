"""The commands of the compose file and of the chart form clusters, each process on a host of its own."""

from __future__ import annotations

import json
import os
import signal
import sys
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import yaml

from tests.container.chart import EVERYTHING, lay_out_pods, render
from tests.container.entry_point import ENTRY_POINT, Container
from tests.migrate.files import unpack
from tests.net.twistd import TIMEOUT_S, client, running
from tests.pki import Pki
from tests.server_process import ROOT
from tests.support.waiting import wait_until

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


def start_pod(stack, pod, host, suffix=""):
    """`suffix` is added to the name of its configuration file."""
    if (volume := pod.root / "var/lib/znoded").exists():
        os.chown(volume, 0, 10001)
        volume.chmod(0o2775)
    command = [*host.enter, *AS_PID_1, *as_user(10001), sys.executable, "-m", *pod.command]
    return enter(stack, running([*command[:-1], command[-1] + suffix], Path("/"), pod.root / "log"))


@pytest.mark.parametrize("values", [{"proxies": {"replicas": 1}}, EVERYTHING], ids=["plain", "tls"])
def test_the_charts_pods_serve_through_a_proxy_and_survive_a_stop(router, hosts_file, open_path, values):
    pods = lay_out_pods(render(values), open_path)
    name_hosts(hosts_file, router, [pod.host for pod in pods])
    pki = open_path / "pki"
    tls = {"use_ssl": True, "ca": f"{pki}/ca.crt", "certfile": f"{pki}/client.crt", "keyfile": f"{pki}/client.key"}
    port, options = (2281, tls) if "tls" in values else (2181, {})
    with ExitStack() as stack:
        processes = [start_pod(stack, pod, host) for pod, host in zip(pods, router.hosts, strict=True)]
        for pod in pods:
            get(f"http://{pod.host}:8080/readyz")
            assert b"znoded_" in get(f"http://{pod.host}:7000/metrics")
        with client(port, pods[0].host, **options) as zk:
            published = [line.partition(";")[2] for line in zk.get("/zookeeper/config")[0].decode().splitlines()[:3]]
            assert published == [f"{pod.host}:{port}" for pod in pods[:3]]
            zk.create("/kept", b"value")
        stop(processes[0])
        get(f"http://{pods[3].host}:8080/readyz")
        with client(port, pods[3].host, **options) as zk:
            assert zk.retry(zk.get, "/kept")[0] == b"value"
        stop(processes[3])


def test_the_chart_grows_in_the_order_of_a_rolling_update(router, hosts_file, open_path):
    """The new pod has to be ready before an old one is replaced."""
    before, after = (render({"tls": EVERYTHING["tls"], "members": {"replicas": count}}) for count in (3, 4))
    files_before, files = (each["Secret", "zk-znoded-config"]["stringData"] for each in (before, after))
    files.update({f"{name}.before": text for name, text in files_before.items()})
    pods = lay_out_pods(after, open_path)
    name_hosts(hosts_file, router, [pod.host for pod in pods])
    with ExitStack() as stack:
        old = [start_pod(stack, pods[ordinal], router.hosts[ordinal], ".before") for ordinal in range(3)]
        for pod in pods[:3]:
            get(f"http://{pod.host}:8080/readyz")
        for ordinal in (3, 2, 1, 0):
            if ordinal < 3:
                stop(old[ordinal])
            start_pod(stack, pods[ordinal], router.hosts[ordinal])
            get(f"http://{pods[ordinal].host}:8080/readyz")

        def phases():
            return [member["phase"] for member in json.loads(get(f"http://{pods[0].host}:8080/members"))["members"]]

        wait_until(lambda: phases() == ["voter"] * 4, phases, min_pause_s=0.3)
