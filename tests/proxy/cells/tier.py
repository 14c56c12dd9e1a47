"""Two standalone servers as the cells `east` and `west`, and a proxy for both, as processes."""

from __future__ import annotations

import json
import socket
import ssl
import urllib.error
import urllib.request
from contextlib import ExitStack

from tests.cli.running import Znoded
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess, free_port
from tests.tenants.harness import identity
from znoded.jute.primitives import INT, Reader
from znoded.jute.records import ConnectRequest, ConnectResponse

AUTH = "digest:super:pw"
SERVER = f'tick_ms = 500\n[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n'


def endpoint(port: int) -> str:
    return f"tcp:{port}:interface=127.0.0.1"


class CellsProxy(ServerProcess):
    """`port` leads to the default cell."""

    def __init__(self, directory, toml, more_ports):
        super().__init__(directory, toml)
        self._more_ports = more_ports

    def _plugin(self):
        return ["znoded-proxy", *(f"--client={endpoint(port)}" for port in self._more_ports)]


class Tier(ExitStack):
    """Nothing runs before `start`. `east` is the default cell, and `west` has a secret and TLS of its own."""

    def __init__(self, directory, client="drain_ms = 0", more=""):
        super().__init__()
        self.west_port, self.billing_port, self.tls_port, self.api_port = (free_port() for _ in range(4))
        self.pki = Pki(directory)
        pem, feeds = self.pki.issue("server").pem, (free_port(), free_port())
        secret = directory / "secret"
        secret.write_text("the secret of the cell west")
        secret.chmod(0o600)
        tls = f'certificate = "{pem}"\nca = "{self.pki.ca}"\n'
        for name in ("east", "west", "proxy"):
            (directory / name).mkdir()
        self.east = ServerProcess(directory / "east", f'{SERVER}[proxy]\nlisten = "{endpoint(feeds[0])}"\n')
        own = f'listen = "{endpoint(feeds[1])}"\nsecret_file = "{secret}"\n[cluster.tls]\n{tls}'
        self.west = ServerProcess(directory / "west", f"{SERVER}[proxy]\n{own}")
        toml = f"""
            [proxy]
            default_cell = "east"
            routes = [
                {{port = {self.west_port}, cell = "west"}},
                {{port = {self.billing_port}, tenant = "billing"}},
                {{certificate = "CN=team-{{tenant}}"}},
                {{server_name = "localhost", cell = "west"}},
                {{server_name = "{{tenant}}.zk.test"}},
            ]
            [proxy.cells.east]
            upstream = ["127.0.0.1:{feeds[0]}"]
            [proxy.cells.west]
            upstream = ["127.0.0.1:{feeds[1]}"]
            secret_file = "{secret}"
            [proxy.cells.west.tls]
            {tls}
            [client]
            {client}
            [client.tls]
            listen = ["{endpoint(self.tls_port)}"]
            certificate = "{pem}"
            client_ca = "{self.pki.ca}"
            client_auth = "want"
            [api]
            listen = "{endpoint(self.api_port)}"
            {more}
        """
        self.proxy = CellsProxy(directory / "proxy", toml, (self.west_port, self.billing_port))

    def start(self, *processes):
        for process in processes:
            process.launch()
            self.push(process)
        for process in processes:
            process.wait_until_it_serves()

    def onboard(self, cell, name):
        Znoded(cell.address).ok("tenant", "set", name, "--auth", AUTH)

    def move(self, name, source, target):
        urls = [f"http://127.0.0.1:{cell.admin_port}" for cell in (source, target)]
        Znoded().ok("tenant", "move", name, "--from", urls[0], "--to", urls[1], "--auth", AUTH)

    def admin(self, path):
        """The status and the text."""
        status, _, body = _http(f"http://127.0.0.1:{self.proxy.admin_port}{path}")
        return status, body.decode()

    def api(self, path, **fields):
        """The cell that answered, or the code of the error; and the answer."""
        status, headers, body = _http(f"http://127.0.0.1:{self.api_port}/v1/{path}", json.dumps(fields).encode())
        answer = json.loads(body)
        return headers["Znoded-Cell"] if status == 200 else answer["error"]["code"], answer

    def log(self):
        return self.proxy.log_path.read_text()


def _http(url, body=None):
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    try:
        response = urllib.request.urlopen(request, timeout=60)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.headers, response.read()


def dial(port, server_name=None, first=b""):
    connection = socket.create_connection(("127.0.0.1", port), timeout=60)
    connection.sendall(first)
    if server_name is None:
        return connection
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context.wrap_socket(connection, server_hostname=server_name)


def shake(connection, zxid=0, session_id=0, password=bytes(16)):
    """The connect response; None if the connection is closed without one."""
    record = ConnectRequest(0, zxid, 10_000, session_id, password).encode()
    try:
        connection.sendall(INT.pack(len(record)) + record)
        answer = connection.recv(4096)
    except (ConnectionError, ssl.SSLError):
        return None
    return ConnectResponse.decode(Reader(answer[4:])) if answer else None
