"""The guards of the cutover beside a real ZooKeeper: whose sessions are where, and whose ports are open."""

from __future__ import annotations

import json
from contextlib import ExitStack, closing
from types import SimpleNamespace
from urllib.request import urlopen

import pytest

from tests.support.codec import EPHEMERAL
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess, free_port
from tests.support.socket_client import RawClient
from tests.support.waiting import wait_until
from tests.systems.interop.migration.ensemble import SETTINGS, Ensemble
from znoded.command import main
from znoded.testing.certificates import make_certificates

pytestmark = pytest.mark.tier("interop")


#: No client here sends pings.
LONG_MS = 3_000_000


def feed_at(port):
    return f'[proxy]\nlisten = "tcp:{port}:interface=127.0.0.1"\n'


@pytest.fixture(scope="module")
def setup(parts, tmp_path_factory):
    """Both sides have a port that wants a client certificate. The cluster's ports are listed as old addresses too."""
    directory = tmp_path_factory.mktemp("guards")
    made = make_certificates(directory)
    (directory / "key.pem").write_bytes(made.server_key.read_bytes() + made.server_certificate.read_bytes())
    old_secure, plain, secure, proxied, first_feed, second_feed = (free_port() for _ in range(6))
    with ExitStack() as stack:
        ensemble = stack.enter_context(Ensemble(parts, directory, size=1))
        if ensemble.is_3_4:
            pytest.skip("3.4 has no TLS and no ensemble of one")
        (old,) = ensemble.servers
        old.zoo_cfg.write_text(
            f"{SETTINGS}dataDir={old.data_dir}\nstandaloneEnabled=false\n{old.line}\nmaxSessionTimeout={LONG_MS}\n"
            f"clientPort={old.port}\nclientPortAddress=127.0.0.1\n"
            f"secureClientPort={old_secure}\nsecureClientPortAddress=127.0.0.1\nssl.clientAuth=need\n"
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n"
            f"ssl.keyStore.location={directory}/key.pem\nssl.trustStore.location={made.ca_certificate}\n"
            "ssl.trustStore.type=PEM\n"
        )
        old.launch(ensemble.command)
        ensemble.wait_until_all_serve()
        listed = json.dumps([f"localhost:{port}" for port in (plain, secure, proxied)])
        toml = (
            f"tick_ms = 2000\n{feed_at(first_feed)}[limits]\nsession_timeout_max_ms = {LONG_MS}\n"
            f'[client]\nworkers = 1\n[client.tls]\nlisten = ["tcp:{secure}:interface=127.0.0.1"]\n'
            f'certificate = "{made.server_certificate}"\nprivate_key = "{made.server_key}"\n'
            f'client_ca = "{made.ca_certificate}"\n'
            f'[migrate]\nzoo_cfg = "{old.zoo_cfg}"\nclient_addresses = {listed}\n'
        )
        member = stack.enter_context(ServerProcess(directory, toml, plain))
        stack.enter_context(ProxyProcess(directory / "first", [f"127.0.0.1:{first_feed}"], feed_at(second_feed)))
        stack.enter_context(ProxyProcess(directory / "second", [f"127.0.0.1:{second_feed}"], port=proxied))
        yield SimpleNamespace(member=member, old_port=old.port, old_secure=old_secure, proxied=proxied)


def status(setup):
    with urlopen(f"http://127.0.0.1:{setup.member.admin_port}/migration", timeout=60) as answer:
        return json.load(answer)


def stragglers(setup):
    return {int(each["session"], 16): each for each in status(setup)["stragglers"]}


def test_zookeepers_ports_are_open_and_those_of_the_cluster_are_not(setup):
    wanted = {f"127.0.0.1:{port}" for port in (setup.old_port, setup.old_secure)}

    def found():
        return {text.partition(" is open")[0] for text in status(setup)["failed_checks"]["ports-closed"]}

    wait_until(lambda: found() == wanted, found, min_pause_s=0.3)


def test_only_the_session_that_went_back_to_zookeeper_is_a_straggler(setup, capsys):
    with (
        closing(RawClient(setup.proxied, LONG_MS)) as at_a_proxy,
        closing(RawClient(setup.member.port, LONG_MS)) as abandoned,
        closing(RawClient(setup.member.port, LONG_MS)) as leaving,
    ):
        for name, client in {b"/proxied": at_a_proxy, b"/abandoned": abandoned, b"/lock": leaving}.items():
            client.create(name, EPHEMERAL)
        abandoned.close()
        leaving.close()
        wait_until(lambda: not stragglers(setup), min_pause_s=0.3)
        with closing(RawClient(setup.old_port, LONG_MS, leaving.session)):

            def is_named():
                named = {key: (each["connected_at"], each["ephemerals"]) for key, each in stragglers(setup).items()}
                return named == {leaving.id: (f"127.0.0.1:{setup.old_port}", ["/lock"])}

            wait_until(is_named, lambda: stragglers(setup), min_pause_s=0.3)
            main(["migrate", "status", "--admin", f"127.0.0.1:{setup.member.admin_port}"])
            assert f"straggler:          {leaving.id:#x} from 127.0.0.1:" in capsys.readouterr().out
        at_a_proxy.create(b"/still-served")


def test_asking_about_an_abandoned_session_does_not_keep_it_alive(setup):
    sessions = status(setup)["sessions"]
    RawClient(setup.member.port, 4_000).close()
    wait_until(lambda: status(setup)["sessions"] == sessions, min_pause_s=0.3)
