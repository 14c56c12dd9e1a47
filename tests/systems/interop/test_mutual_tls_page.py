"""The rounds of docs/operate/mutual-tls.md, on members with a migration's files, under Kazoo and Curator."""

import json
import re
import socket
import ssl
import subprocess
import sys
import threading
import tomllib
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.contract.docs.shell_blocks import ShellBlocks
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import InThread, wait_until
from tests.systems.interop.java_programs import compile_java, curator_class_path
from znoded.command import main
from znoded.config import parse
from znoded.config.toml_writing import to_toml

pytestmark = pytest.mark.tier("interop")


PAGE = (ROOT / "docs/operate/mutual-tls.md").read_text()
HOSTS = {1: "127.0.0.2", 2: "127.0.0.3", 3: "127.0.0.4"}
#: For each line of its input it writes, and prints its session and how many servers it has found.
JAVA = """import org.apache.curator.framework.*; import org.apache.curator.retry.*;
class Page { public static void main(String[] hosts) throws Exception {
    CuratorFramework client = CuratorFrameworkFactory.newClient(hosts[0], new RetryNTimes(600, 100));
    client.start();
    while (System.in.read() > 0) {
        client.setData().forPath("/held");
        int servers = client.getZookeeperClient().getCurrentConnectionString().split(",").length;
        System.out.println(client.getZookeeperClient().getZooKeeper().getSessionId() + " " + servers);
    }
    System.exit(0);
} }"""


class Member(ServerProcess):
    """All its listeners are in `table`."""

    def __init__(self, directory, number, ports):
        directory.mkdir()
        super().__init__(directory)
        self.host = HOSTS[number]
        self.table = {name: {"listen": f"{self.host}:{port}"} for name, port in ports.items()}
        self.table |= {"member": 100 + number, "data_dir": str(self.data_dir)}
        self.table["admin"] = {"listen": f"127.0.0.1:{self.admin_port}"}
        self.table["client"]["listen"] = [self.table["client"]["listen"]]
        self.table["cluster"]["members"] = {
            str(100 + each): {"peer": f"{host}:{ports['cluster']}", "client": f"{host}:{ports['client']}"}
            for each, host in HOSTS.items()
        }

    def _command(self):
        self._config_path.write_text(to_toml(parse(self.table)))
        return [str(Path(sys.executable).with_name("znoded")), "serve", self._config_option()]

    def accept_tls(self):
        own = Path(f"pki/member-{self.table['member'] - 100}")
        (self.directory / "member.pem").write_text(
            "".join(own.with_suffix(end).read_text() for end in (".crt", ".key"))
        )
        (self.directory / "ca.crt").write_text(Path("pki/ca.crt").read_text())
        added = tomllib.loads(re.search(r"```toml(.*?)```", PAGE, re.S)[1].replace("/etc/znoded", str(self.directory)))
        for name, keys in (added | {"api": added["admin"], "metrics": added["admin"]}).items():
            self.table.setdefault(name, {}).update(keys)

    def use_tls(self):
        del self.table["cluster"]["tls"]["dial_plain"]

    def require_tls(self):
        for name in "cluster", "client", "admin", "api", "metrics":
            self.table[name]["tls"].pop("port_unification", None)
        client = self.table["client"]
        client["tls"]["listen"], client["listen"] = client["listen"], []
        self.table["admin"]["listen"] = f"{self.host}:{self.admin_port}"  # all three share this machine

    def plain_clients(self):
        command = re.search(r"`(curl .*?)`", PAGE)[1].replace("8080", str(self.admin_port))
        rows = json.loads(subprocess.check_output([*command.split(), "--noproxy", "*"]))["connections"]
        return [row for row in rows if not row["remote_socket_address"].endswith(":0")]


def answers(address, request, context):
    with (
        suppress(ssl.SSLError, ConnectionError),
        socket.create_connection(address, 60) as plain,
        context.wrap_socket(plain, server_hostname=address[0]) if context else plain as link,
    ):
        link.sendall(request)
        return link.recv(4) in (b"HTTP", b"Zook")
    return False


def test_an_open_cluster_gets_mutual_tls_and_clients_keep_their_sessions(tmp_path, parts, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ports = {name: free_port() for name in ("client", "cluster", "api", "metrics")}
    hosts = ",".join(f"{host}:{ports['client']}" for host in HOSTS.values())
    members = [Member(tmp_path / str(number), number, ports) for number in HOSTS]
    plain_status, tls_status = (re.sub(r"zk1\S+", hosts, each).split() for each in re.findall(r"`znoded (.*?)`", PAGE))
    Path("Page.java").write_text(JAVA)
    java = compile_java(parts, curator_class_path(parts), tmp_path, tmp_path)
    names = {name: host for number, host in HOSTS.items() for name in (f"zk{number}.example", f"10.0.0.{number}")}
    ShellBlocks("operate/mutual-tls.md").run("znoded certs", names | {"2181": ports["client"]})
    retry = {"max_tries": -1, "max_delay": 0.2}
    kazoo = KazooClient(hosts, 30, connection_retry=retry, command_retry=retry)
    kazoo.ca, kazoo.certfile, kazoo.keyfile = "pki/ca.crt", "pki/app.crt", "pki/app.key"
    written, done = [], threading.Event()

    def write():
        while not done.wait(0.02):
            written.append(kazoo.retry(kazoo.create, "/write-", sequence=True)[1:])

    def roll(edit, status):
        for member in members:
            edit(member)
            member.stop()
            count = len(written)
            wait_until(lambda count=count: len(written) > count + 1, "the other two take writes")
            member.launch()
            wait_until(lambda member=member: member.check_alive() or not main(status), member.log, min_pause_s=0.3)

    def curator_writes():
        print(file=curator.stdin, flush=True)
        return curator.stdout.readline().split()

    with ExitStack() as stack:
        for member in members:
            stack.callback(member.kill)
            member.launch()
        wait_until(lambda: not main(plain_status), members[0].log, min_pause_s=0.3)
        kazoo.start(60)
        for end in kazoo.close, kazoo.stop, done.set:
            stack.callback(end)
        kazoo.create("/held", ephemeral=True)
        writer = InThread(write)

        roll(Member.accept_tls, plain_status)
        wait_until(lambda: any(map(Member.plain_clients, members)), "Kazoo is listed")
        kazoo.use_ssl = True  # from its next connection on
        properties = {
            "client.secure": "true",
            "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
            "ssl.keyStore.location": "pki/app.p12",
            "ssl.keyStore.password": Path("pki/app.password").read_text(),
            "ssl.trustStore.location": "pki/ca.p12",
            "ssl.trustStore.password": "changeit",
        }
        java += [*(f"-Dzookeeper.{key}={value}" for key, value in properties.items()), "Page", hosts.split(",")[0]]
        curator = stack.enter_context(subprocess.Popen(java, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        wait_until(lambda: curator_writes()[1] == "3", "Curator follows the published addresses")
        before = curator_writes()
        roll(Member.use_tls, tls_status)
        wait_until(lambda: not any(map(Member.plain_clients, members)), "all clients use TLS")
        roll(Member.require_tls, tls_status)

        done.set()
        writer.result()
        assert curator_writes() == before
        assert {"held", *written} <= set(kazoo.retry(kazoo.get_children, "/"))
        assert not main(["backup", "--profile=pki/admin.toml", "last.backup"])
        anonymous, app = (ssl.create_default_context(cafile=kazoo.ca) for _ in range(2))
        app.load_cert_chain(kazoo.certfile, kazoo.keyfile)
        for member in members:
            for port in ports["client"], ports["api"], ports["metrics"], member.admin_port:
                request = b"srvr" if port == ports["client"] else b"GET / HTTP/1.0\r\n\r\n"
                assert [answers((member.host, port), request, each) for each in (None, anonymous, app)] == [0, 0, 1]
            assert "Traceback" not in member.log()
