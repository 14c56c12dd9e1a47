"""Where clients connect if `client.listen` is not set."""

import subprocess
import sys
import tomllib

import pytest

from tests.cli.running import Znoded
from znoded import proxy_service, service
from znoded.config import load_zoo_cfg, parse
from znoded.config.checks import listeners
from znoded.config.default_listener import how_to_open
from znoded.config.reach import Reach, reach_of
from znoded.config.toml_writing import to_toml

LOOPBACK, EVERYWHERE = ("tcp:2181:interface=localhost",), ("tcp:2181",)
MEMBER = {"cluster": {"members": {"1": {"peer": "zk1.example:2888"}}}}
ADVICE = 'give --client :2181 or set client.listen = [":2181"]'


@pytest.mark.parametrize("table", [{}, {"member": 2}, {"client": {"workers": 2}}], ids=str)
def test_every_listener_of_a_standalone_server_is_on_loopback(table):
    config = parse(table)
    assert [reach_of(endpoint) for _, endpoint in listeners(config)] == [Reach.LOOPBACK, Reach.LOOPBACK]
    assert ADVICE in how_to_open(config)[0]


@pytest.mark.parametrize(
    ("table", "overrides", "listen"),
    [
        (MEMBER, {}, EVERYWHERE),
        ({"proxy": {"upstream": ["zk1.example:2888"]}}, {}, EVERYWHERE),
        ({"client": {"listen": [":2181"]}}, {}, EVERYWHERE),
        ({}, {"client.listen": [":2181"]}, EVERYWHERE),
        ({"client": {"listen": list(LOOPBACK)}}, {}, LOOPBACK),
    ],
)
def test_members_proxies_and_given_addresses_get_neither_the_default_nor_the_advice(table, overrides, listen):
    config = parse(table, overrides)
    assert (config.client.listen, how_to_open(config)) == (listen, [])


def test_the_twistd_plugins_follow_the_rule():
    server, proxy = service.Options(), proxy_service.Options()
    server.parseOptions([])
    proxy.parseOptions(["--upstream=zk1.example:2888"])
    assert (server.config.client.listen, proxy.config.client.listen) == (LOOPBACK, EVERYWHERE)


def test_a_tls_port_keeps_its_address_and_opens_no_plain_port_to_the_network(tmp_path):
    Znoded().ok("certs", str(tmp_path), "--hosts", "127.0.0.1")
    files = {"certificate": f"{tmp_path}/member-1.crt", "private_key": f"{tmp_path}/member-1.key"}
    client = parse({"client": {"tls": {"listen": [":2281"], **files}}}).client
    assert (client.listen, client.tls_listen) == (LOOPBACK, ("tcp:2281",))


def test_a_standalone_zoo_cfg_keeps_every_interface_also_as_toml(tmp_path):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nclientPort=2181\n")
    config, _ = load_zoo_cfg(str(tmp_path / "zoo.cfg"))
    assert config.client.listen == parse(tomllib.loads(to_toml(config))).client.listen == EVERYWHERE


def test_check_config_shows_the_address_and_how_to_open_it(tmp_path):
    (tmp_path / "own.toml").write_text("member = 1")
    shown = Znoded().ok("check-config", "--file-only", str(tmp_path / "own.toml"))
    assert "localhost:2181" in shown
    assert ADVICE in shown


#: Runs in a network namespace, where the default ports are free. 127.0.0.2 stands for any other interface.
IN_NAMESPACE = """
import fcntl, socket, struct, subprocess, sys
with socket.socket() as handle:
    fcntl.ioctl(handle, 0x8914, struct.pack("16sH14x", b"lo", 1))  # SIOCSIFFLAGS, IFF_UP
server = subprocess.Popen([sys.executable, *sys.argv[1:]], stdout=subprocess.PIPE, text=True)
print(next(line for line in server.stdout if "client.listen" in line))
for host in "127.0.0.1", "127.0.0.2":
    with socket.socket() as handle:
        print(host, "refuses" if handle.connect_ex((host, 2181)) else "accepts")
"""


@pytest.mark.parametrize(
    "command",
    [
        ["-c", "from twisted.scripts.twistd import run; run()", "--nodaemon", "znoded"],
        ["-m", "znoded", "serve", "--config=own.toml"],
    ],
    ids=["twistd", "serve with workers"],
)
def test_a_real_server_accepts_only_on_loopback_and_says_how_to_open_it(tmp_path, command):
    unshare = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"]
    if subprocess.call(f"{' '.join(unshare)} true", shell=True, stderr=subprocess.DEVNULL):
        pytest.skip("needs unshare and user namespaces")
    (tmp_path / "own.toml").write_text("client.workers = 1")
    output = subprocess.check_output([*unshare, sys.executable, "-c", IN_NAMESPACE, *command], cwd=tmp_path, text=True)
    assert ADVICE in output
    assert output.endswith("127.0.0.1 accepts\n127.0.0.2 refuses\n")
