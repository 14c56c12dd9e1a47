"""The steps of docs/operate/cluster.md, with Kazoo, Curator and Prometheus. tests/systems/ansible runs its playbook."""

import json
import shlex
import socket
import ssl
import sys
from contextlib import suppress
from urllib.request import urlopen

import pytest

from tests.support.bundles import INSTALL_MEMBERS, RENEW, Operator
from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import VARIANTS, compile_java, curator_class_path

pytestmark = pytest.mark.tier("interop")


JAVA = """import java.nio.file.*; import org.apache.curator.framework.*; import org.apache.curator.retry.*;
class Page { public static void main(String[] arguments) throws Exception { %s client.close(); System.exit(0); } }"""


@pytest.fixture(scope="module")
def operator(tmp_path_factory):
    with Operator(tmp_path_factory.mktemp("operator")) as operator:
        (operator.home / "znoded").symlink_to(ROOT)
        assert "healthy" in operator.run(operator.block("init ~/prod") + INSTALL_MEMBERS)
        yield operator
    assert "Traceback" not in "".join(path.read_text() for path in operator.home.glob("machines/*/journal"))


def ask(operator, port, holder):
    """The server's certificate and its answer; None if the client is refused."""
    context = ssl.create_default_context(cafile=operator.home / "prod/ca.crt")
    if holder:
        context.load_cert_chain(operator.home / f"prod/{holder}.crt", operator.home / f"prod/{holder}.key")
    plain = socket.create_connection(("127.0.0.2", operator.ports[port]), timeout=60)
    with suppress(ssl.SSLError, ConnectionError), context.wrap_socket(plain, server_hostname="127.0.0.2") as link:
        certificate = link.getpeercert(binary_form=True)
        link.sendall(b"ruok" if port == 2281 else b"GET / HTTP/1.0\r\n\r\n")
        return (certificate, answer) if (answer := link.recv(4)) else None


def test_the_libraries(operator):
    assert int(operator.run(shlex.join([sys.executable, "-c", operator.block("FencedLock")]), "prod"))


def test_kazoo(operator):
    operator.run(shlex.join([sys.executable, "-c", operator.block("KazooClient")]), "prod")
    operator.run("znoded stat /from-kazoo --profile admin.toml", "prod")


@pytest.mark.parametrize("variant", VARIANTS)
def test_curator(operator, parts, variant, tmp_path):
    (tmp_path / "Page.java").write_text(JAVA % operator.block("CuratorFramework"))
    java = compile_java(parts, curator_class_path(parts, variant), tmp_path, tmp_path)
    operator.run(shlex.join([*java, "Page"]), "prod")
    operator.run("znoded rm /from-curator --profile admin.toml", "prod")


def test_every_port_needs_a_certificate_and_that_of_prometheus_opens_only_the_metrics(operator):
    operator.run("znoded certs . --clients billing --pkcs12", "prod")
    for holder, opened in ("", []), ("prometheus/prometheus", [7000]), ("billing", [2281, 2380, 7000, 8080]):
        assert [port for port in (2281, 2380, 7000, 8080) if ask(operator, port, holder)] == opened
    journal = operator.home / "machines/127.0.0.2/journal"
    wait_until(lambda: "peer did not return a certificate" in journal.read_text(), "the refusal is logged")


def test_prometheus_scrapes_every_member(operator, parts):
    parts.program("prometheus", "prometheus")
    operator.run(operator.block("--config.file").strip() + " --storage.tsdb.path=../samples &", "prod")

    def health():
        with suppress(OSError), urlopen(operator.local("http://127.0.0.1:9090/api/v1/targets")) as answer:
            return [target["health"] for target in json.load(answer)["data"]["activeTargets"]]

    wait_until(lambda: health() == ["up"] * 3, "all are scraped", timeout_s=180)


def test_the_leader_takes_a_backup(operator):
    wait_until(lambda: list(operator.home.glob("machines/*/var/backups/znoded/*.backup")), "there is a backup")


def test_a_renewal_keeps_an_edited_configuration(operator):
    installed = operator.home / "machines/127.0.0.2/etc/znoded/znoded.toml"
    installed.write_text(edited := installed.read_text() + "# edited\n")
    before = ask(operator, 2281, "app")
    assert "differs from the bundle's" in operator.run(RENEW + INSTALL_MEMBERS, "prod")
    wait_until(lambda: ask(operator, 2281, "app") not in (None, before), "the new certificate is shown")
    assert installed.read_text() == edited
    install = "tar -c member-{0} | ssh zk2.example 'tar -x && sudo sh member-{0}/install.sh {1}'"
    assert "another server" in operator.run("! " + install.format(1, ""), "prod")
    assert "systemctl restart" in operator.run(install.format(2, "--replace"), "prod")
    assert installed.read_text() != edited
