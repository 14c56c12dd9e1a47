"""`znoded serve` and `znoded proxy`, and what can be tried on the server that they start."""

import json
import os
import re
import signal
import subprocess
import sys
import urllib.request

import click
import pytest

from tests.cli.running import Znoded, line_with
from tests.support.server_process import ROOT, free_port
from znoded import proxy_service, service
from znoded.cli.server import serve
from znoded.daemon import foreground


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Its client address, the URL of its page, the address for proxies, and its data directory."""
    directory, feed = tmp_path_factory.mktemp("serve"), f"127.0.0.1:{free_port()}"
    (directory / "c.toml").write_text(f'tick_ms = "3s"\n[proxy]\nlisten = "{feed}"\n')
    options = ("-c", directory / "c.toml", "-d", directory / "data", "--client=127.0.0.1:0", "--admin=127.0.0.1:0")
    with Znoded().process("serve", *options) as process:
        hosts = line_with(process, r"Clients connect to (\S+)")[1]
        yield hosts, line_with(process, r"The web page is at (\S+)")[1], feed, directory / "data"
        process.send_signal(signal.SIGINT)
        assert (process.communicate()[1], process.returncode) == ("", 0)


@pytest.mark.tier("servers")
def test_it_serves_where_it_says(server):
    hosts, page, *_ = server
    assert "zookeeper" in Znoded(hosts).json("ls", "--timeout=1m")
    with urllib.request.urlopen(page, timeout=60) as response:
        assert response.headers.get_content_type() == "text/html"


@pytest.mark.tier("servers")
def test_a_proxy_with_a_json_log(server):
    hosts, _, feed, _ = server
    options = ("--upstream", feed, "--client=127.0.0.1:0", "--admin=", "--log-format=json")
    with Znoded().process("proxy", *options) as process:
        own = json.loads(line_with(process, ".*Clients connect to.*")[0])["message"].split()[-1]
        Znoded(own).ok("create", "/by-proxy", "x", "--timeout=1m")
        assert Znoded(hosts).ok("get", "/by-proxy", "--timeout=1m") == "x"


@pytest.mark.tier("servers")
def test_a_busy_port_names_the_option_that_chooses_another(server, tmp_path):
    with Znoded().process("serve", "-d", tmp_path, "--client", server[0], "--admin=") as process:
        output = "".join(process.communicate())
    assert process.returncode == 1
    assert f"uses port {server[0].partition(':')[2]}, or choose another with --client HOST:PORT" in output
    assert "Traceback" not in output


@pytest.mark.tier("ci")
def test_get_loads_no_library_but_kazoo_and_click_and_none_of_the_server(server):
    """Imports are nearly all of its CPU time."""
    command = [sys.executable, "-X", "importtime", "-m", "znoded", "get", "/", "--hosts", server[0], "--timeout=1m"]
    done = subprocess.run(command, env={**os.environ, "PYTHONPATH": str(ROOT)}, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    modules = set(re.findall(r"\| +([\w.]+)$", done.stderr, re.MULTILINE))
    assert {"kazoo.client", "click"} <= modules
    heavy = "twisted|zope.interface|cryptography|OpenSSL|rich|lmdb|prometheus_client|asyncio"
    ours = r"znoded\.(config|net|access|daemon|server|zab_raft|testing|tree\.tree)"
    assert not [name for name in modules if re.match(rf"({heavy}|{ours})\b", name)]


def test_a_tenant_takes_sizes_with_units_and_stores_numbers(server):
    znoded, operator = Znoded(server[0]), ("--data-dir", server[3], "--timeout=1m")
    given = b'{"max_value_bytes": "1KiB"}'
    policy = znoded.json("tenant", "set", "a", "--file=-", "--max-bytes=2GiB", *operator, stdin=given)
    assert policy == {"max_bytes": 2**31, "max_value_bytes": 1024}
    assert "such as 2GiB" in znoded("tenant", "set", "a", "--max-bytes=2G", *operator).err


@pytest.mark.parametrize(("command", "plugin"), [(serve.serve, service), (serve.proxy, proxy_service)])
def test_the_options_are_those_of_the_plugin(command, plugin):
    own = {name for option in command.params for name in option.opts} - {"--members", "--test-control"}
    assert own == {f"-{name}" if len(name) == 1 else f"--{name}" for name in plugin.Options().synonyms} - {
        "--help",
        "--version",
    }


@pytest.mark.parametrize(
    ("arguments", "listen"),
    [
        (["serve"], ("tcp:2181:interface=localhost",)),
        (["proxy", "--upstream=a:1", "--upstream=b:1"], ("tcp:2181:interface=127.0.0.1",)),
        (["serve", "--client=tcp:1", "--client=:2"], ("tcp:1", "tcp:2")),
        (["serve", "--config=own.toml"], ("tcp:2181:interface=localhost",)),
        (["proxy", "--upstream=a:1", "--config=own.toml"], ("tcp:2181",)),
    ],
)
def test_without_an_address_a_server_and_a_proxy_without_a_file_listen_on_loopback(
    arguments, listen, monkeypatch, tmp_path
):
    def parse_only(options, arguments, _make_service):
        options.parseOptions(arguments)
        click.echo(options.config.client.listen)

    monkeypatch.chdir(tmp_path)
    (tmp_path / "own.toml").write_text("member = 1")
    monkeypatch.setattr(foreground, "run", parse_only)
    assert Znoded().ok(*arguments) == f"{listen}\n"
