"""Three members on the settings that Bitnami's chart writes with authentication and TLS on, used by the Java client."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.pki import PASSWORD, Pki
from tests.support.server_process import ROOT, TWISTD, free_port
from tests.support.waiting import wait_for_text
from tests.systems.interop.conftest import Parts
from tests.systems.interop.java_programs import VARIANTS, compile_java, curator_class_path
from tests.systems.interop.programs import build, check_names, run_checks

pytestmark = pytest.mark.tier("interop")


SOURCES = Path(__file__).parent / "secured"
LOGIN = "org.apache.zookeeper.server.auth.DigestLoginModule required"
#: The chart's defaults, but for the addresses, tls.client.auth=need, and ssl.crl from ZOO_CFG_ssl_crl.
ZOO_CFG = """
tickTime=2000
initLimit=10
syncLimit=5
dataDir={home}/data
clientPort={plain}
clientPortAddress=127.0.0.1
maxClientCnxns=60
maxCnxns=0
reconfigEnabled=false
quorumListenOnAllIPs=false
4lw.commands.whitelist=srvr, mntr, ruok
admin.enableServer=false
{servers}
client.secure=true
ssl.clientAuth=need
secureClientPort={secure}
secureClientPortAddress=127.0.0.1
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.keyStore.password={password}
ssl.keyStore.location={stores}/keystore.jks
ssl.trustStore.password={password}
ssl.trustStore.location={stores}/truststore.jks
ssl.crl=true
sslQuorum=true
ssl.quorum.clientAuth=none
ssl.quorum.keyStore.location={stores}/keystore.jks
ssl.quorum.keyStore.password={password}
ssl.quorum.trustStore.location={stores}/truststore.jks
ssl.quorum.trustStore.password={password}
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
requireClientAuthScheme=sasl
quorum.auth.enableSasl=true
quorum.auth.learnerRequireSasl=true
quorum.auth.serverRequireSasl=true
quorum.auth.learner.saslLoginContext=QuorumLearner
quorum.auth.server.saslLoginContext=QuorumServer
"""
JAAS = f"""
Client {{ {LOGIN} username="app" password="app-secret"; }};
Other {{ {LOGIN} username="other" password="other-secret"; }};
Wrong {{ {LOGIN} username="app" password="guessed"; }};
Server {{ {LOGIN} user_app="app-secret" user_other="other-secret"; }};
QuorumLearner {{ {LOGIN} username="peer" password="LEARNER"; }};
QuorumServer {{ {LOGIN} user_peer="peer-secret"; }};
"""


def make_stores(folder: Path, keytool: str) -> None:
    """The key store is JKS. The trust store is what keytool makes of that file name by default: PKCS12."""
    pki = Pki(folder)
    revoked = pki.issue("revoked")
    pki.revoke(revoked)
    (folder / "namesake").mkdir()
    Pki(folder / "namesake").issue("foreign").pkcs12().rename(folder / "foreign.p12")
    for issued in pki.issue("member"), pki.issue("client"), pki.issue("expired", days=-1), revoked:
        issued.pkcs12()
    convert = f"-importkeystore -srckeystore member.p12 -srcstorepass {PASSWORD} -destkeystore keystore.jks"
    build([keytool, *convert.split(), "-deststoretype", "JKS", "-deststorepass", PASSWORD], folder)
    trust = f"-importcert -noprompt -file ca.crt -keystore truststore.jks -storepass {PASSWORD}"
    build([keytool, *trust.split()], folder)


@contextmanager
def running(home: Path, learner_password: str = "peer-secret") -> Iterator[None]:
    (home / "zoo_jaas.conf").write_text(JAAS.replace("LEARNER", learner_password))
    (home / "java.env").write_text(f'export JVMFLAGS=" -Djava.security.auth.login.config={home}/zoo_jaas.conf"\n')
    command = [sys.executable, "-c", TWISTD, "-n", "--pidfile=", "znoded", f"--zoo-cfg={home}/zoo.cfg"]
    with (home / "log").open("wb") as log:
        process = subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(ROOT)}, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def expect_in_log(home: Path, text: str) -> None:
    log = wait_for_text(home / "log", text)
    assert "Traceback" not in log, log


@pytest.mark.parametrize("variant", VARIANTS)
def test_the_java_client_uses_the_cluster_and_bad_credentials_are_refused(
    tmp_path: Path, parts: Parts, variant: str
) -> None:
    libraries = curator_class_path(parts, variant)
    make_stores(tmp_path, parts.program("keytool", "default-jre-headless"))
    homes = {number: tmp_path / f"member{number}" for number in (1, 2, 3)}
    plain, secure = ({number: free_port() for number in homes} for _ in range(2))
    servers = "\n".join(f"server.{number}=127.0.0.1:{free_port()}:3888;{plain[number]}" for number in homes)
    for number, home in homes.items():
        (home / "data").mkdir(parents=True)
        (home / "data/myid").write_text(f"{number}\n")
        ports = {"plain": plain[number], "secure": secure[number]}
        text = ZOO_CFG.format(home=home, servers=servers, stores=tmp_path, password=PASSWORD, **ports)
        (home / "zoo.cfg").write_text(text)
    with running(homes[1]), running(homes[2]):
        with running(homes[3]):
            java, *options = compile_java(parts, libraries, SOURCES, tmp_path)
            for home in homes.values():
                expect_in_log(home, " serves ")
            jaas = f"-Djava.security.auth.login.config={homes[1]}/zoo_jaas.conf"
            addresses = [f"127.0.0.1:{port}" for port in secure.values()]
            report = run_checks([java, jaas, *options, "Secured", str(tmp_path), *addresses], tmp_path)
        for check in check_names(SOURCES, "*.java", r'checks\.add\("(\w+)"'):
            report.expect_ok(check)
        expect_in_log(homes[1], "unknown user 'app' or wrong password")
        expect_in_log(homes[1], "'CN=foreign' is not signed by a trusted CA")
        expect_in_log(homes[2], "'CN=expired' has expired")
        expect_in_log(homes[3], "'CN=revoked' is revoked")
        with running(homes[3], learner_password="guessed"):
            expect_in_log(homes[3], "different secrets")
