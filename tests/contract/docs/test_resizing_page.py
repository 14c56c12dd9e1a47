"""The server lines and commands of docs/operate/resizing.md and docs/reference/without-init.md, on real processes."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import urllib.request
from collections import defaultdict
from contextlib import closing

import pytest
from kazoo.client import KazooClient

from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.command import main

pytestmark = pytest.mark.tier("servers")


PAGE = "".join((ROOT / "docs" / each).read_text() for each in ("operate/resizing.md", "reference/without-init.md"))
THREE, FIVE, REPLACED, MOVED = re.findall(r"```properties\n(.*?)```", PAGE, re.DOTALL)
ADD, REMOVE, REPLACE = re.findall(r"^znoded members \w.*", PAGE, re.MULTILINE)
DEADLINE_S = 60


class Server(ServerProcess):
    """A member that is started from a zoo.cfg."""

    def __init__(self, directory, number, port):
        directory.mkdir()
        super().__init__(directory, port=port)
        self.zoo_cfg = directory / "zoo.cfg"
        self.number = number
        self.wipe()

    def wipe(self):
        shutil.rmtree(self.data_dir, ignore_errors=True)
        self.data_dir.mkdir()
        (self.data_dir / "myid").write_text(str(self.number))

    def _plugin(self):
        return ["znoded"]

    def _config_option(self):
        return f"--zoo-cfg={self.zoo_cfg}"

    def members(self):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.admin_port}/members", timeout=5) as answer:
            return json.load(answer)["members"]

    def logs(self, text):
        wait_until(lambda: text in self.log_path.read_text(), ignoring=OSError)

    def has(self, path):
        wait_until(self.serves, ignoring=OSError)
        with closing(KazooClient(self.address)) as client:
            client.start(DEADLINE_S)
            try:
                return client.exists(path) is not None
            finally:
                client.stop()

    def create(self, path):
        wait_until(self.serves, ignoring=OSError)
        with closing(KazooClient(self.address)) as client:
            client.start(DEADLINE_S)
            client.create(path)
            client.stop()


class Cluster:
    """Each host name of the page stands for a port of the loopback interface."""

    def __init__(self, directory):
        self.servers = {}
        self.settings = ""
        self._directory = directory
        self._peer_ports = defaultdict(free_port)
        self._client_ports = defaultdict(free_port)

    def __getitem__(self, number):
        if number not in self.servers:
            self.servers[number] = Server(self._directory / str(number), number, self._client_ports[number])
        return self.servers[number]

    def local(self, text):
        def line(match):
            peer, client = self._peer_ports[match[2]], self._client_ports[int(match[1])]
            return f"server.{match[1]}=127.0.0.1:{peer}{match[3]};127.0.0.1:{client}"

        return re.sub(r"server\.(\d+)=(\w+)\.example:2888((?::3888)?(?::observer)?);2181", line, text)

    def launch(self, numbers, lines):
        """Stop these members, then start them all with the lines."""
        for number in numbers:
            if self[number].runs:
                self[number].stop()
        for number in numbers:
            self[number].zoo_cfg.write_text(f"dataDir={self[number].data_dir}\n{self.settings}{self.local(lines)}")
            self[number].launch()

    def roll(self, numbers, lines):
        for number in numbers:
            self.launch([number], lines)
            wait_until(self[number].serves, ignoring=OSError)

    def becomes(self, lines, at=1):
        wanted = [
            (int(number), peer, "learner" if observer else "voter")
            for number, peer, observer in re.findall(r"server\.(\d+)=(.*?):3888(:observer)?", self.local(lines))
        ]
        wait_until(
            lambda: [(each["number"], each["peer"], each["phase"]) for each in self[at].members()] == wanted,
            ignoring=OSError,
        )

    def run(self, command, at, is_operator=True):
        words = shlex.split(self.local(command.replace(":2888", ":2888;2181")))[1:]
        token = [f"--data-dir={self[at].data_dir}"] if is_operator else []
        return main([*words, f"--admin=127.0.0.1:{self[at].admin_port}", *token])


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path)
    yield cluster
    for server in cluster.servers.values():
        if server.runs:
            server.kill()
    for server in cluster.servers.values():
        assert "Traceback" not in server.log_path.read_text()


def first(count):
    return "".join(FIVE.splitlines(keepends=True)[:count])


def test_one_grows_to_three_and_five_and_shrinks_to_one(cluster):
    cluster.launch([1], "")
    cluster[1].create("/kept")
    cluster.launch([1, 2, 3], THREE)
    assert all(cluster[number].has("/kept") for number in (1, 2, 3))
    cluster.launch([4, 5], FIVE)
    cluster.roll([1, 2], FIVE)
    cluster.becomes(FIVE)
    assert cluster[5].has("/kept")
    cluster[3].logs("so it is ignored")
    cluster.roll([1, 2], THREE)
    cluster.becomes(THREE)
    cluster[4].kill()
    cluster[5].kill()
    for count in (2, 1):
        cluster.roll(range(1, count + 1), first(count))
        cluster.becomes(first(count))
        cluster[count + 1].kill()
    cluster[1].create("/alone")
    assert cluster[1].has("/kept")


def test_removed_members_rejoin_with_their_old_directories(cluster):
    cluster.launch([1, 2, 3, 4, 5], FIVE)
    cluster[5].create("/before")
    assert cluster[4].has("/before")
    cluster[5].kill()  # it never learns of its removal; member 4 runs throughout
    cluster.launch([1, 2, 3], THREE)
    cluster.becomes(THREE)
    cluster[1].create("/between")
    cluster.launch([5], FIVE)
    cluster.launch([1, 2, 3], FIVE)
    cluster.becomes(FIVE)
    for number in (4, 5):
        assert cluster[number].has("/between")
        assert (cluster[number].data_dir / "replaced" / "first" / "meta").exists()
    cluster[4].stop()
    cluster[4].start()
    assert cluster[4].has("/before")


def test_a_dead_member_is_replaced_and_all_move(cluster):
    cluster.launch([1, 2, 3], THREE)
    cluster[1].create("/kept")
    cluster[3].kill()
    cluster.launch([1, 2, 6], REPLACED)
    cluster.becomes(REPLACED, at=6)
    cluster.launch([1, 2, 6], MOVED)
    cluster.becomes(MOVED)
    assert cluster[6].has("/kept")


def test_the_operator_token_replaces_adds_and_removes(cluster, capsys):
    cluster.launch([1, 2, 3], THREE)
    cluster[1].create("/kept")
    assert cluster[3].has("/kept")
    at = next(number for number in (1, 2) if cluster[number].mode() == "follower")
    assert cluster.run(REPLACE, at, is_operator=False) == 1
    assert "401" in capsys.readouterr().err
    assert cluster.run(REPLACE, at) == 1
    assert "is running" in capsys.readouterr().err
    cluster[3].kill()
    cluster[3].wipe()
    cluster[3].launch()
    cluster[3].logs("znoded members replace 3")
    wait_until(lambda: cluster.run(REPLACE, at) == 0, ignoring=OSError)
    assert cluster[3].has("/kept")
    cluster.becomes(THREE)
    assert cluster.run(ADD, at) == 0
    cluster.launch([4], first(4))
    cluster.becomes(first(4))
    cluster.roll([1], THREE)
    cluster[1].logs("only the cluster has server.4")
    cluster.becomes(first(4))
    assert cluster.run(REMOVE, 2) == 0
    cluster.becomes(THREE)


def test_reconfig_rewrites_the_dynamic_file_at_each_member_that_can(cluster):
    (echo,) = re.findall(r"^echo .*", PAGE, re.MULTILINE)
    digest = subprocess.run(echo, shell=True, check=True, capture_output=True, text=True).stdout
    cluster.settings = f"reconfigEnabled=true\nDigestAuthenticationProvider.superDigest={digest}"
    from_zero = THREE.replace("server.3=zk3", "server.0=zk0")
    cluster.launch([0, 1, 2], from_zero)
    cluster[2].zoo_cfg.chmod(0o400)
    wait_until(cluster[1].serves, ignoring=OSError)
    (code,) = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
    names = {"KazooClient": KazooClient}
    exec(cluster.local(code).replace("zk1.example:2181", cluster[1].address), names)
    text, _ = names["client"].get("/zookeeper/config")
    names["client"].stop()
    names["client"].close()
    dynamic = f"{cluster[0].zoo_cfg}.dynamic.{text.decode().rpartition('version=')[2]}"
    wait_until(lambda: f"dynamicConfigFile={dynamic}\n" in cluster[0].zoo_cfg.read_text(), ignoring=OSError)
    with open(dynamic) as file:
        assert re.findall(r"server\.(\d)=.*:participant;", file.read()) == ["0", "1", "2", "4"]
    cluster[2].logs("cannot rewrite the dynamic configuration")
    cluster[0].stop()
    cluster[0].start()
    cluster[0].create("/by-zero")
    assert [each["number"] for each in cluster[0].members()] == [0, 1, 2, 4]
    assert "differs" not in cluster[0].log_path.read_text()
