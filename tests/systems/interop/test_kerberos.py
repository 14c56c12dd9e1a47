"""A cluster of three from the files of a Kerberos deployment, with MIT's KDC, the Java client and Kazoo."""

import base64
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, closing

import pytest

from tests.support.server_process import ROOT, TWISTD, free_port
from tests.support.waiting import wait_until
from tests.systems.interop.java_programs import zookeeper_class_path

pytestmark = pytest.mark.tier("interop")


REALM = "EXAMPLE.TEST"
DEADLINE_S = 90
KERBEROS, SPNEGO = "1.2.840.113554.1.2.2", "1.3.6.1.5.5.2"
KRB5_CONF = """
[libdefaults]
default_realm = EXAMPLE.TEST
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
qualify_shortname = ""
rdns = false
udp_preference_limit = 1
clockskew = {skew}
[realms]
EXAMPLE.TEST = {{
  kdc = 127.0.0.1:{port}
  kdc_listen = 127.0.0.1:{port}
  kdc_tcp_listen = 127.0.0.1:{port}
  database_name = {home}/principals
  key_stash_file = {home}/stash
}}
[domain_realm]
localhost = EXAMPLE.TEST
[logging]
kdc = FILE:{home}/kdc.log
"""
JAAS = """{section} {{
  com.sun.security.auth.module.Krb5LoginModule required
  useKeyTab=true keyTab="{keytab}" storeKey=true useTicketCache=false principal="{principal}@EXAMPLE.TEST";
}};"""
ZOO_CFG = """
dataDir={home}/data
clientPort={port}
clientPortAddress=127.0.0.1
admin.enableServer=false
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
jaasLoginRenew=3600000
kerberos.removeHostFromPrincipal=true
kerberos.removeRealmFromPrincipal=true
sessionRequireClientSASLAuth=true
"""
ADMIN_TOML = """
[admin]
require = ["kerberos"]
[auth]
superusers = ["sasl:alice@EXAMPLE.TEST"]
[auth.kerberos]
keytab = "{home}/server.keytab"
"""
KAZOO = """
import sys
from kazoo.client import KazooClient
client = KazooClient(sys.argv[1], sasl_options={"mechanism": "GSSAPI", "service": sys.argv[2]})
client.start(60)
print(client.get(sys.argv[3])[0].decode())
client.stop()
"""


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Realm:
    def __init__(self, home, parts, stack):
        self.home, self._parts, self._stack = home, parts, stack
        port = free_port()
        # Servers forgive one second, so that a ticket expires within the test.
        for name, skew in (("krb5.conf", 300), ("strict.conf", 1)):
            (home / name).write_text(KRB5_CONF.format(home=home, port=port, skew=skew))
        conf = str(home / "krb5.conf")
        self.environment = os.environ | {"KRB5_CONFIG": conf, "KRB5_KDC_PROFILE": conf, "KRB5RCACHEDIR": str(home)}
        self.environment |= {"PYTHONPATH": str(ROOT), "KRB5CCNAME": f"FILE:{home}/nobody"}
        self.tool("kdb5_util", "create", "-s", "-P", "master key")
        keytabs = {"zookeeper/localhost": "server", "HTTP/localhost": "server", "other/localhost": "other"}
        keytabs |= {"alice": "alice", "bob": "bob", "billing/app1": "billing"}
        script = "".join(
            f"addprinc -randkey {name}\nktadd -k {home}/{to}.keytab {name}\n" for name, to in keytabs.items()
        )
        self.tool("kadmin.local", input=script)
        self.start([self._program("krb5kdc"), "-n"], home / "kdc.out")
        wait_until(lambda: listens(port))

    def _program(self, name):
        return self._parts.program(name, "krb5-kdc, krb5-admin-server and krb5-user", ["/usr/sbin"])

    def tool(self, name, *arguments, **options):
        done = self.run([self._program(name), *arguments], **options)
        assert done.returncode == 0, done.stdout

    def run(self, command, user="nobody", **options):
        environment = self.environment | {"KRB5CCNAME": f"FILE:{self.home}/{user}"}
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.run(command, env=environment, timeout=DEADLINE_S, **output, **options)

    def start(self, command, log_path):
        with log_path.open("w") as log:
            process = subprocess.Popen(command, env=self.environment, cwd=self.home, stdout=log, stderr=log)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)

    def kinit(self, name, *options, user=None):
        self.tool("kinit", *options, "-kt", f"{self.home}/{name}.keytab", name, user=user or name)

    def token(self, user, service, mechanism=KERBEROS):
        program = "import base64, gssapi, sys; name = gssapi.Name(sys.argv[1], gssapi.NameType.hostbased_service);"
        program += f"context = gssapi.SecurityContext(name=name, mech=gssapi.OID.from_int_seq('{mechanism}'));"
        program += "print(base64.b64encode(context.step()).decode())"
        done = self.run([sys.executable, "-c", program, f"{service}@localhost"], user)
        assert done.returncode == 0, done.stdout
        return done.stdout.strip()

    def member(self, home, *arguments):
        """Returns its admin port."""
        port = free_port()
        twistd = [sys.executable, "-c", TWISTD, "-n", "--pidfile=", "znoded"]
        self.start([*twistd, f"--admin=tcp:{port}:interface=127.0.0.1", *arguments], home / "log")
        return port


def ask(port, path, authorization=None):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)) as connection:
        connection.request("GET", path, headers={"Authorization": authorization} if authorization else {})
        response = connection.getresponse()
        return response.status, response.headers, response.read()


def wait_until_ready(port, home):
    wait_until(lambda: listens(port) or "cannot start" in (home / "log").read_text())
    assert listens(port), (home / "log").read_text()
    wait_until(lambda: ask(port, "/readyz")[0] == 200)


@pytest.fixture(scope="module")
def realm(parts, tmp_path_factory):
    for module, package in (("gssapi", "gssapi"), ("kerberos", "pykerberos"), ("puresasl", "pure-sasl")):
        parts.module(module, package)
    with ExitStack() as stack:
        realm = Realm(tmp_path_factory.mktemp("realm"), parts, stack)
        for name in ("alice", "bob"):
            realm.kinit(name)
        yield realm


@pytest.fixture(scope="module")
def cluster(realm):
    """The client port and the log of each member."""
    lines = "".join(f"server.{n}=127.0.0.1:{free_port()}:{free_port()}\n" for n in (1, 2, 3))
    members, admins = [], {}
    for number in (1, 2, 3):
        home, port = realm.home / f"zk{number}", free_port()
        (home / "data").mkdir(parents=True)
        (home / "data/myid").write_text(f"{number}\n")
        (home / "zoo.cfg").write_text(ZOO_CFG.format(home=home, port=port) + lines)
        keytab = realm.home / "server.keytab"
        (home / "jaas.conf").write_text(JAAS.format(section="Server", keytab=keytab, principal="zookeeper/localhost"))
        flags = f"-Djava.security.auth.login.config={home}/jaas.conf -Djava.security.krb5.conf={realm.home}/strict.conf"
        (home / "java.env").write_text(f'SERVER_JVMFLAGS="{flags}"\n')
        admins[home] = realm.member(home, f"--zoo-cfg={home}/zoo.cfg")
        members.append((port, home / "log"))
    for home, port in admins.items():
        wait_until_ready(port, home)
    return members


def test_the_java_client_and_kazoo_log_in(realm, cluster, parts):
    jaas = realm.home / "client.conf"
    jaas.write_text(JAAS.format(section="Client", keytab=realm.home / "billing.keytab", principal="billing/app1"))
    java = [parts.program("java", "default-jre-headless"), "-Xmx256m", "-XX:TieredStopAtLevel=1"]
    java += [f"-Djava.security.auth.login.config={jaas}", f"-Djava.security.krb5.conf={realm.home}/krb5.conf"]
    java += [f"-Dzookeeper.server.principal=zookeeper/localhost@{REALM}", "-cp", zookeeper_class_path(parts)]
    shell = [*java, "org.apache.zookeeper.ZooKeeperMain", "-server", f"127.0.0.1:{cluster[0][0]}"]
    script = "create /a from-java sasl:billing:cdrwa,sasl:alice:r\nget /a\nwhoami\nquit\n"
    said = realm.run(shell, input=script).stdout
    assert "from-java" in said, said
    assert "sasl: billing\n" in said
    kazoo = [sys.executable, "-c", KAZOO, f"localhost:{cluster[1][0]}", "zookeeper", "/a"]
    assert realm.run(kazoo, "alice").stdout == "from-java\n"
    assert "NoAuthError" in realm.run(kazoo, "bob").stdout
    command = [sys.executable, "-c", "import sys, znoded.command as c; sys.exit(c.main())", "get", "/a"]
    done = realm.run([*command, f"--hosts=localhost:{cluster[2][0]}", "--auth=kerberos"], "alice")
    assert (done.returncode, done.stdout.strip()) == (0, "from-java")


def sasl_error(port, token):
    """The error code that a first SASL token gets."""
    with socket.create_connection(("127.0.0.1", port), DEADLINE_S) as connection, connection.makefile("rb") as replies:
        hello = bytes(12) + (30_000).to_bytes(4) + bytes(8) + (16).to_bytes(4) + bytes(17)
        for payload in (hello, (1).to_bytes(4) + (102).to_bytes(4) + len(token).to_bytes(4) + token):
            connection.sendall(len(payload).to_bytes(4) + payload)
            reply = replies.read(int.from_bytes(replies.read(4)))
    return int.from_bytes(reply[12:16], signed=True)


def test_wrong_and_expired_tickets_are_refused_and_logged(realm, cluster):
    port, log = cluster[2]
    realm.kinit("alice", "-l", "4s", "-S", "zookeeper/localhost", user="brief")
    expired_at = time.time() + 6.5
    brief = base64.b64decode(realm.token("brief", "zookeeper"))
    assert sasl_error(port, base64.b64decode(realm.token("alice", "other"))) == -124
    assert sasl_error(port, b"not a ticket") == -124
    assert sasl_error(port, b"") == -124
    time.sleep(max(0, expired_at - time.time()))
    assert sasl_error(port, brief) == -124
    text = log.read_text()
    assert text.count("its Kerberos ticket was refused") == 3, text
    assert "other/localhost" in text
    assert "only Kerberos is configured" in text
    assert "Ticket expired" in text
    assert "refused: not a Kerberos token" in text


def test_the_admin_listener_takes_negotiate(realm):
    home = realm.home / "standalone"
    home.mkdir()
    (home / "member.toml").write_text(ADMIN_TOML.format(home=realm.home))
    client = f"--client=tcp:{free_port()}:interface=127.0.0.1"
    port = realm.member(home, f"--config={home}/member.toml", f"--data-dir={home}/data", client)
    wait_until_ready(port, home)
    status, headers, _ = ask(port, "/metrics")
    assert (status, headers.get_all("www-authenticate")) == (401, ["Negotiate"])
    for user, mechanism, is_superuser in (("alice", SPNEGO, True), ("bob", KERBEROS, False)):
        header = f"Negotiate {realm.token(user, 'HTTP', mechanism)}"
        status, _, body = ask(port, "/ui/api/cluster", header)
        assert (status, json.loads(body)["superuser"]) == (200, is_superuser)
        assert ask(port, "/metrics", header)[0] == 401, "a token is good once"
    assert ask(port, "/metrics", f"Negotiate {realm.token('alice', 'other')}")[0] == 401
    assert "admin login: the Kerberos ticket was refused" in (home / "log").read_text()
    assert ask(port, "/metrics", f"Negotiate {realm.token('alice', 'zookeeper')}")[0] == 401
    assert "not for HTTP/HOST" in (home / "log").read_text()
    command = [sys.executable, "-c", "import sys, znoded.command as c; sys.exit(c.main())", "backup"]
    command += [str(home / "backup"), f"--admin=localhost:{port}", "--auth=kerberos"]
    assert "kinit" in realm.run(command).stdout
    assert "403" in realm.run(command, "bob").stdout
    done = realm.run(command, "alice")
    assert done.returncode == 0, done.stdout


def test_logins_go_on_while_the_keytab_hangs_and_follow_its_successor(realm):
    home = realm.home / "hanging"
    home.mkdir()
    for name in "server.keytab", "krb5.conf":
        shutil.copy(realm.home / name, home)
    (home / "member.toml").write_text(ADMIN_TOML.format(home=home) + f'krb5_conf = "{home}/krb5.conf"\n')
    client = f"--client=tcp:{free_port()}:interface=127.0.0.1"
    port = realm.member(home, f"--config={home}/member.toml", f"--data-dir={home}/data", client)
    wait_until_ready(port, home)

    def status_with(make, name="server.keytab"):
        make(home / "new")
        (home / "new").rename(home / name)
        return ask(port, "/metrics", f"Negotiate {realm.token('alice', 'HTTP')}")[0]

    assert status_with(os.mkfifo) == status_with(os.mkfifo, "krb5.conf") == 200
    wait_until(lambda: status_with(lambda new: shutil.copy(realm.home / "other.keytab", new)) == 401)
    wait_until(lambda: status_with(lambda new: shutil.copy(realm.home / "server.keytab", new)) == 200)
    assert "/proc/self" not in (home / "log").read_text()


def test_a_keytab_without_the_principal_refuses_the_start(realm):
    path = realm.home / "wrong.toml"
    path.write_text(f'[auth.kerberos]\nkeytab = "{realm.home}/bob.keytab"\nprincipal = "zookeeper/localhost"\n')
    options = [f"--config={path}", f"--data-dir={realm.home}/wrong", "--admin="]
    options.append(f"--client=tcp:{free_port()}:interface=127.0.0.1")
    done = realm.run([sys.executable, "-c", TWISTD, "-n", "--pidfile=", "znoded", *options])
    assert done.returncode == 1
    assert "bob.keytab cannot be used" in done.stdout
    assert f"zookeeper/localhost@{REALM}" in done.stdout
    assert "Traceback" not in done.stdout
