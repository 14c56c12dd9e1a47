"""A member and a proxy, each with a worker and every listener, under one protection; and how to call each listener."""

import base64
import json
import os
import re
import socket
import ssl
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPException
from typing import NamedTuple

from tests.access.doors import WireClient
from tests.jute.factory import acl, i4, string, vector
from tests.proxy.workers.processes import spread
from tests.support.codec import auth_body
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess, free_port
from tests.support.socket_client import ANSWER_TIMEOUT_S
from tests.support.waiting import wait_until
from znoded.access.sasl import DIGEST_URI, DigestMd5Client
from znoded.config import load_toml
from znoded.config.checks import listeners
from znoded.jute.ops import Op
from znoded.tree.acl import digest_id
from znoded.zab_raft.peers.handshake import NONCE_BYTES, Dialling, Hello, Mistrusted, Purpose, Refused
from znoded.zab_raft.peers.identity import NOBODY
from znoded.zab_raft.peers.levels import Levels

TENANT = "/team"
#: It is named as a contender, so that the views of locks and elections show it too.
NAME = "hidden-name__lock__0000000000"
PATH = f"{TENANT}/{NAME}"
#: Whole groups of base64, so that its encoding is the same in any response.
VALUE = b"sesame"
SECRET = "an-example-secret-for-proxies"
#: So many connections that are made at once go to both a server and its worker.
CONNECTIONS = 6
STREAM_HAS_BEGUN = re.compile(b'"progress"|"leader"')
OPEN = acl(31, b"world", b"anyone")


class Caller(NamedTuple):
    """`certificate` is a subject. Only a caller who `has_sockets` can open the private Unix sockets."""

    certificate: str = ""
    scheme: str = ""
    credentials: str = ""
    has_sockets: bool = False


class Protection(NamedTuple):
    """What protects `TENANT`. The ACL of its child is open."""

    rightful: Caller
    strangers: tuple[Caller, ...]
    #: How the members' client ports are reached, and how the HTTP listeners and a proxy's client port are.
    #: "either" takes TLS and plain connections, so the server itself has to refuse strangers.
    client: str = "plain"
    http: str = "plain"
    auth: str = ""
    acl: bytes = OPEN
    roles: dict | None = None

    @property
    def is_at_the_door(self):
        """Whether strangers may use no znode at all."""
        return bool(self.auth) or self.client != "plain"


class Server:
    """A real process. `addresses` has each listener by its key: a port, or the path of a Unix socket."""

    def __init__(self, directory, pki, transports, toml):
        directory.mkdir()
        self.transports, self.addresses, is_proxy = transports, {}, "proxy.upstream" in toml
        files = f'certificate = "{pki.issue(directory.name).pem}", client_ca = "{directory.parent}/both.crt"'
        lines = [toml, f'data_dir = "{directory}/data"', "client.drain_ms = 0", "admin.edit = true"]
        lines += ['auth.sasl_users.app = "pw"', "limits.session_timeout_max_ms = 600000"]
        for table, transport in transports.items():
            self.addresses[table] = address = str(directory / table) if transport == "socket" else free_port()
            endpoint = f'"unix:{address}:mode=600"' if transport == "socket" else f'"127.0.0.1:{address}"'
            if table == "client":
                trust = files if is_proxy else files.replace(f"{directory.parent}/both.crt", str(pki.ca))
                lines += [f"client.listen = [{endpoint * (transport != 'tls')}]"]
                lines += [f"client.tls = {{listen = [{endpoint}], {trust}}}"] * (transport == "tls")
                unified = f"client.tls = {{listen = [], port_unification = true, {trust}}}"
                lines += [unified] * (transport == "either")
            else:
                lines += [f"{table}.listen = {endpoint}"]
                lines += [f"{table}.tls = {{port_unification = true, {files}}}"] * (transport == "either")
        self.process = process = ServerProcess(directory, "\n".join(lines))
        self.kind = "znoded-proxy" if is_proxy else "znoded"
        self.config_path = directory / "member.toml"
        command = [each for each in process._command() if not each.startswith(("--client", "--admin", "--data-dir"))]
        process._command = lambda: [self.kind if each == "znoded" else each for each in command]

    @property
    def listeners(self):
        """The tables of all listeners that the server has opened."""
        return {key.partition(".")[0] for key, _ in listeners(load_toml(str(self.config_path)))}


class Site(ExitStack):
    """`member` and `proxy` share a secret. `secretless` is a cluster of its own, whose file has none."""

    def __init__(self, home, protection):
        super().__init__()
        self.home, self.protection = home, protection
        self.pki, other = Pki(home), Pki(home, "other")
        (home / "both.crt").write_bytes(self.pki.ca.read_bytes() + other.ca.read_bytes())
        self._pems = {"app": self.pki.issue("app").pem, "partner": other.issue("partner").pem}
        with open(os.open(home / "secret", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(SECRET)

    def _launch(self, name, transports, *lines):
        server = Server(self.home / name, self.pki, transports, "\n".join(lines))
        server.process.launch()
        self.push(server.process)
        return server

    def start(self):
        client, http = self.protection.client, self.protection.http
        streams = {"metrics": "plain", "proxy": "plain"}
        transports = {"client": client, "api": http, "admin": http, **streams}
        rules = f'auth.super_digest = "{digest_id(b"super:pw").decode()}"\n{self.protection.auth}'
        common = "client.workers = 1", f'proxy.secret_file = "{self.home}/secret"'
        peers = free_port(), free_port()
        member, other = (f'cluster.members.1.peer = "127.0.0.1:{port}"' for port in peers)
        self.member = self._launch("member", transports, *common, member, rules)
        self.secretless = self._launch("secretless", {"client": client, **streams}, other, rules, 'admin.listen = ""')
        lax = "auth.require = []", "auth.skip_acl = true"
        transports = transports | ({"client": http} if client == "tls" else {})
        self.proxy = self._launch("proxy", transports, *common, f'proxy.upstream = ["127.0.0.1:{peers[0]}"]', *lax)
        for server, port in zip((self.member, self.secretless), peers, strict=True):
            server.addresses["cluster"], server.transports["cluster"] = port, "plain"
        for server in self.member, self.proxy:
            server.process.wait_until(lambda server=server: b"workers_serving 1" in self.ask(server, "metrics"))
        self.secretless.process.wait_until(lambda: self.ask(self.secretless, "metrics"))
        self._fill()

    def _fill(self):
        znodes = [(TENANT, VALUE, self.protection.acl), (PATH, VALUE, OPEN)]
        if self.protection.roles:
            policy = json.dumps({"roles": self.protection.roles}).encode()
            znodes += ("/zookeeper/tenants", b"", OPEN), (f"/zookeeper/tenants{TENANT}", policy, OPEN)
        with ExitStack() as stack:
            (root, *_) = self.sessions(self.member, self.protection.rightful, stack)
            root.call(Op.AUTH, auth_body(b"digest", b"super:pw"), xid=-4)
            #: A revision before any of the znodes.
            self.revision = root.call(Op.SYNC, string(b"/")).zxid
            for path, value, entry in znodes:
                flags = i4(path == PATH)  # a contender is ephemeral; its session outlasts the test
                assert root.call(Op.CREATE, string(path.encode()) + string(value) + vector(entry) + flags).error == 0

    def dial(self, server, table, caller):
        """Raises OSError, as for a socket that the caller could not open."""
        address, transport = server.addresses[table], server.transports[table]
        if transport == "socket":
            if not caller.has_sockets:
                assert not os.stat(address).st_mode & 0o077
                raise PermissionError(address)
            connection = socket.socket(socket.AF_UNIX)
            connection.settimeout(ANSWER_TIMEOUT_S)
            connection.connect(address)
            return connection
        connection = socket.create_connection(("127.0.0.1", address), ANSWER_TIMEOUT_S)
        if transport == "tls" or (transport == "either" and caller.certificate):
            context = ssl.create_default_context(cafile=self.pki.ca)
            if caller.certificate:
                context.load_cert_chain(self._pems[caller.certificate])
            return context.wrap_socket(connection, server_hostname="127.0.0.1")
        return connection

    def ask(self, server, table, caller=Caller(), target="/metrics", body=None, more=None):
        """Return the response's body, or the start of a stream. It is empty if the connection is refused."""
        headers = {"Content-Type": "application/json", **(more or {})}
        if caller.scheme:
            headers["Authorization"] = f"Basic {base64.b64encode(caller.credentials.encode()).decode()}"
        with suppress(OSError, HTTPException), closing(HTTPConnection("localhost")) as connection:
            connection.sock = self.dial(server, table, caller)
            connection.request(
                "GET" if body is None else "POST", target, None if body is None else json.dumps(body), headers
            )
            with connection.getresponse() as response:
                if response.status == 101:
                    return b"upgraded"
                if response.getheader("content-type") != "application/x-ndjson":
                    return response.read()
                lines = b""
                while (line := response.readline()) and not STREAM_HAS_BEGUN.search(lines := lines + line):
                    pass
                return lines
        return b""

    def sessions(self, server, caller, stack):
        """Return clients of the server and of its worker, logged in as far as they get."""
        clients = []
        with suppress(OSError):
            clients += (stack.enter_context(_Client(self.dial(server, "client", caller))) for _ in range(CONNECTIONS))
        if caller == self.protection.rightful:
            wait_until(lambda: all(spread(server.addresses["metrics"])))
        return [client.log_in(caller) for client in clients]

    def follows(self, server, table, secret):
        """Return whether the server accepts a proxy with `secret`."""
        handshake = Dialling(Hello(Purpose.PROXY, NOBODY, 0, "", Levels().versions, bytes(NONCE_BYTES)), secret)
        with _Client(self.dial(server, table, Caller())) as link:
            try:
                link.send(string(handshake.hello))
                handshake.receive_reply(link.receive())
                link.send(string(handshake.proof))
                handshake.receive_verdict(link.receive())
            except (Mistrusted, Refused):
                return False
        return True


class _Client(WireClient):
    def __init__(self, connection):
        self.socket, self._received, self.events = connection, b"", []

    def log_in(self, caller):
        with suppress(OSError):
            self.shake(600_000)
        if caller.scheme == "sasl" and (challenge := self.call(Op.SASL, string(b""))):
            sasl = DigestMd5Client(*caller.credentials.split(":"), DIGEST_URI, b"nonce")
            self.call(Op.SASL, string(sasl.respond(challenge.body[4:])))
        elif caller.scheme == "digest":
            self.call(Op.AUTH, auth_body(b"digest", caller.credentials.encode()), xid=-4)
        return self
