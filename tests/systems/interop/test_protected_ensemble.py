"""A cell follows a real ZooKeeper whose quorum port wants TLS and SASL, with each kind of store that Java has."""

from __future__ import annotations

import json
import subprocess
import time
from contextlib import closing
from urllib.request import urlopen

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, load_pem_private_key, pkcs12
from cryptography.x509 import load_pem_x509_certificates
from kazoo.client import KazooClient

from tests.support.server_process import ServerProcess, free_port
from tests.systems.interop.java_programs import zookeeper_class_path
from znoded.common.key_stores import load_keys, load_trusted
from znoded.net.tls.contexts import TlsFilesError
from znoded.testing.certificates import make_certificates

pytestmark = pytest.mark.tier("interop")


PASSWORD = "store-secret"
JAAS = """
QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_learner="right"; };
QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required username="learner" password="%s"; };
"""
SETTINGS = """
tickTime=2000
initLimit=10
syncLimit=5
standaloneEnabled=false
admin.enableServer=false
quorum.auth.enableSasl=true
quorum.auth.learnerRequireSasl=true
quorum.auth.serverRequireSasl=true
sslQuorum=true
"""


def configure(directory, stores, port, kind, host="127.0.0.1", password="right"):
    (directory / "jaas.conf").write_text(JAAS % password)
    (directory / "java.env").write_text(f'SERVER_JVMFLAGS="-Djava.security.auth.login.config={directory}/jaas.conf"\n')
    lines = [f"dataDir={directory}", f"server.11={host}:{port}:{free_port()}"]
    for key, name in (("keyStore", "key"), ("trustStore", "trust")):
        lines += [f"ssl.quorum.{key}.location={stores}/{name}.{kind}", f"ssl.quorum.{key}.password={PASSWORD}"]
    (directory / "zoo.cfg").write_text(SETTINGS + "\n".join(lines))
    return directory / "zoo.cfg"


@pytest.fixture(scope="module")
def stores(parts, tmp_path_factory):
    directory = tmp_path_factory.mktemp("stores")
    made = make_certificates(directory)
    (directory / "key.pem").write_bytes(made.server_key.read_bytes() + made.server_certificate.read_bytes())
    (directory / "trust.pem").write_bytes(made.ca_certificate.read_bytes())
    key = load_pem_private_key(made.server_key.read_bytes(), None)
    chain = load_pem_x509_certificates(made.server_certificate.read_bytes())
    encryption = BestAvailableEncryption(PASSWORD.encode())
    (directory / "key.p12").write_bytes(pkcs12.serialize_key_and_certificates(b"own", key, chain[0], [], encryption))
    trust = f"-importcert -file trust.pem -storepass {PASSWORD}"
    convert = f"-importkeystore -srckeystore key.p12 -srcstorepass {PASSWORD}"
    for arguments in (
        f"{convert} -destkeystore key.jks -deststoretype JKS -deststorepass {PASSWORD}",
        f"{trust} -keystore trust.jks -storetype JKS",
        f"{trust} -keystore trust.p12 -storetype PKCS12",
    ):
        command = [parts.program("keytool", "default-jdk-headless"), "-noprompt", *arguments.split()]
        subprocess.run(command, cwd=directory, check=True, capture_output=True, timeout=120)
    return directory


@pytest.fixture(scope="module")
def quorum_port(parts, stores, tmp_path_factory):
    directory, port = tmp_path_factory.mktemp("zookeeper"), free_port()
    (directory / "myid").write_text("11")
    command = [
        parts.program("java", "default-jdk-headless"),
        *("-Xmx128m", "-XX:TieredStopAtLevel=1", f"-Djava.security.auth.login.config={directory}/jaas.conf"),
        *("-cp", zookeeper_class_path(parts), "org.apache.zookeeper.server.quorum.QuorumPeerMain"),
        configure(directory, stores, port, "jks"),
    ]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL) as process:
        yield port
        process.kill()


def member(directory, zoo_cfg):
    return ServerProcess(directory, f'[migrate]\nzoo_cfg = "{zoo_cfg}"\n')


@pytest.mark.parametrize("kind", ["jks", "p12", "pem"])
def test_a_write_goes_through_zookeeper(tmp_path, stores, quorum_port, kind):
    with member(tmp_path, configure(tmp_path, stores, quorum_port, kind)) as server:
        with closing(KazooClient(server.address)) as client:
            client.start()
            _, stat = client.create(f"/{kind}", include_data=True)
            client.stop()
        assert stat.czxid >> 32 == 1


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"kind": "jks", "password": "wrong"}, "ZooKeeper refuses the user or the password"),
        ({"kind": "pem", "host": "127.1"}, "its certificate is not for 127.1"),
        ({"kind": "missing"}, "key.missing cannot be read"),
    ],
)
def test_the_status_says_why_there_is_no_link(tmp_path, stores, quorum_port, settings, problem):
    server, blockers = member(tmp_path, configure(tmp_path, stores, quorum_port, **settings)), []
    server.launch()
    try:
        deadline_s = time.monotonic() + 60
        while not any(problem in line for line in blockers):
            assert time.monotonic() < deadline_s, (blockers, server.log_path.read_text())
            time.sleep(0.2)
            if "serves" in server.log_path.read_text():
                with urlopen(f"http://127.0.0.1:{server.admin_port}/migration") as answer:
                    blockers = json.load(answer)["blockers"]
        assert not server.serves()
    finally:
        server.kill()
    assert "Traceback" not in server.log_path.read_text()


def test_a_damaged_jks_store_or_a_wrong_password_is_named(tmp_path, stores):
    with pytest.raises(TlsFilesError, match="the password is wrong"):
        load_keys(str(stores / "key.jks"), "other")
    whole = (stores / "trust.jks").read_bytes()
    assert len(load_trusted(str(stores / "trust.jks"))) == 1
    for size_bytes in range(0, len(whole), 7):
        (tmp_path / "cut").write_bytes(whole[:size_bytes])
        with pytest.raises(TlsFilesError, match="cannot be used for TLS"):
            load_trusted(str(tmp_path / "cut"))
