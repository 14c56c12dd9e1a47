"""A real cell of three in the conditions of Kubernetes: mounted secrets that are renewed, late DNS, and sidecars."""

from __future__ import annotations

import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.net.sockets import needs_ipv6
from tests.net.tls.certificates import Authority
from tests.process.twistd import FOREGROUND, TIMEOUT_S, client, command, loopback, running
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.net.reloaded import CHECK_INTERVAL_S

pytestmark = pytest.mark.tier("servers")


NUMBERS = (1, 2, 3)
#: The only DNS of a member: a file for each name, with its address.
DNS = """
import pathlib, socket
resolve = socket.getaddrinfo
def getaddrinfo(host, *rest, **more):
    if host.endswith(".test"):
        try:
            host = pathlib.Path("..", host).read_text()
        except OSError:
            raise socket.gaierror(socket.EAI_NONAME, "unknown") from None
    return resolve(host, *rest, **more)
socket.getaddrinfo = getaddrinfo
"""


class Pods:
    def __init__(self, top: Path) -> None:
        self.top = top
        self.ports = {number: free_port() for number in NUMBERS}
        self.peer_ports = {number: free_port() for number in NUMBERS}
        self._running = {number: ExitStack() for number in NUMBERS}

    def start(self, number: int, toml: str) -> None:
        folder = self.top / str(number)
        folder.mkdir(exist_ok=True)
        peers = [
            f'[cluster.members.{each}]\npeer = "pod{each}.test:{port}"\n' for each, port in self.peer_ports.items()
        ]
        (folder / "toml").write_text(f"member = {number}\n{toml}\n{''.join(peers)}")
        options = ["--config=toml", f"--client={loopback(self.ports[number])}", "--admin="]
        argv = command(*FOREGROUND, "znoded", *options, prelude=DNS)
        self._running[number].enter_context(running(argv, folder, folder / "out"))

    def kill(self, number: int) -> None:
        self._running[number].close()

    def publish(self, number: int, address: str) -> None:
        (self.top / "next").write_text(address)
        (self.top / "next").rename(self.top / f"pod{number}.test")

    def log(self, number: int) -> str:
        return (self.top / str(number) / "out").read_text()

    def write_at(self, number: int) -> None:
        with client(self.ports[number]) as zk:
            zk.retry(zk.create, "/written-", sequence=True)


@pytest.fixture
def pods(tmp_path: Path) -> Iterator[Pods]:
    made = Pods(tmp_path)
    with ExitStack() as stack:
        for number in NUMBERS:
            stack.callback(made.kill, number)
        yield made


def mount_secret(folder: Path, version: str) -> Authority:
    """A new root, intermediate CA, certificate and cell secret, as the kubelet puts them in place. Returns the root."""
    root = Authority(f"root {version}")
    middle = Authority(f"middle {version}", root)
    own = Authority(f"member {version}", middle, *(f"pod{number}.test" for number in NUMBERS))
    files = {
        "tls.crt": own.certificate_pem() + middle.certificate_pem(),
        "tls.key": own.key_pem(),
        "ca.crt": (root if version == "old" else middle).certificate_pem(),
        "secret": version.encode() * 8,
    }
    (folder / f"..{version}").mkdir(parents=True)
    for name, content in files.items():
        (folder / f"..{version}" / name).write_bytes(content)
        (folder / f"..{version}" / name).chmod(0o440)
        with suppress(FileExistsError):
            (folder / name).symlink_to(f"..data/{name}")
    (folder / "..data_tmp").symlink_to(f"..{version}")
    (folder / "..data_tmp").rename(folder / "..data")
    return root


def ask(port: int, root: Authority, request: bytes) -> bytes:
    """The beginning of the answer to a client that trusts only the root."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(cadata=root.certificate_pem().decode())
    with context.wrap_socket(socket.create_connection(("127.0.0.1", port), TIMEOUT_S)) as connection:
        connection.sendall(request)
        return connection.recv(12)


def test_renewed_certificates_and_secrets_are_used_on_every_port(pods: Pods) -> None:
    secret, api_port, tls_port = pods.top / "secret", free_port(), free_port()
    files = f'certificate = "{secret}/tls.crt"\nprivate_key = "{secret}/tls.key"\n'

    def toml(number: int) -> str:
        cell = f'[cluster]\nlisten = "{loopback(pods.peer_ports[number])}"\nsecret_file = "{secret}/secret"\n'
        api = f"ssl:{api_port}:interface=127.0.0.1:privateKey={secret}/tls.key:certKey={secret}/tls.crt"
        more = f'[api]\nlisten = "{api}"\n[client.tls]\nlisten = ["{loopback(tls_port)}"]\n{files}'
        return f'{cell}[cluster.tls]\n{files}ca = "{secret}/ca.crt"\n{more if number == 1 else ""}'

    def is_served_under(root: Authority) -> bool:
        answers = ask(tls_port, root, b"ruok"), ask(api_port, root, b"GET /v1/openapi.json HTTP/1.0\r\n\r\n")
        return answers == (b"imok", b"HTTP/1.0 200")

    old = mount_secret(secret, "old")
    for number in NUMBERS:
        pods.publish(number, "127.0.0.1")
        pods.start(number, toml(number))
    pods.write_at(3)
    wait_until(lambda: is_served_under(old), ignoring=OSError)
    new = mount_secret(secret, "new")
    time.sleep(CHECK_INTERVAL_S)
    assert is_served_under(new)
    pods.kill(3)
    pods.start(3, toml(3))
    pods.write_at(3)
    with pytest.raises(ssl.SSLError):
        ask(api_port, old, b"GET")
    wait_until(lambda: "TLS handshake failed: tlsv1 alert unknown ca" in pods.log(1), ignoring=OSError)


@contextmanager
def sidecar_without_upstream(port: int) -> Iterator[list[int]]:
    """Accepts each connection and closes it, as Envoy does while its container is down. Gives a list of them."""
    accepted: list[int] = []
    done = threading.Event()

    def serve(listener: socket.socket) -> None:
        while not done.is_set():
            with suppress(TimeoutError), listener.accept()[0] as connection:
                accepted.append(connection.fileno())

    with socket.create_server(("127.0.0.1", port)) as listener:
        listener.settimeout(0.05)
        thread = threading.Thread(target=serve, args=(listener,))
        thread.start()
        try:
            yield accepted
        finally:
            done.set()
            thread.join()


@needs_ipv6
def test_a_cell_forms_with_late_names_and_sidecars_and_follows_a_name_to_ipv6(pods: Pods) -> None:
    def start(number: int) -> None:
        pods.start(number, f'[cluster]\nlisten = "tcp:{pods.peer_ports[number]}:interface=pod{number}.test"')

    start(1)
    start(2)
    wait_until(lambda: "the name does not resolve" in pods.log(1), ignoring=OSError)
    with sidecar_without_upstream(pods.peer_ports[3]) as accepted:
        for number in NUMBERS:
            pods.publish(number, "127.0.0.1")
        wait_until(lambda: len(accepted) >= 4, ignoring=OSError)
    start(3)
    pods.write_at(3)
    pods.kill(3)
    with sidecar_without_upstream(pods.peer_ports[3]):
        pods.write_at(1)
        pods.publish(3, "::1")
        start(3)
        pods.write_at(3)
