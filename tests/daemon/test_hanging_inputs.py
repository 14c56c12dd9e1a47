"""A real server serves and stops while the files and names that it reads hang."""

import os
import re
import shutil
import signal
import socket
import ssl
import sys
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.codec import connect_request
from tests.support.pki import Pki
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_for_text, wait_until
from tests.support.words import word

pytestmark = pytest.mark.tier("servers")


TOKEN = "a-token-of-some-length"


class Server(ServerProcess):
    """A server with TLS whose configuration, keys, lists and token are in `mount`."""

    def __init__(self, directory, toml="", client=""):
        self.folder, self.mount, self.tls_port = directory, directory / "mount", free_port()
        self.mount.mkdir()
        shutil.copy(Path(__file__).with_name("hanging.py"), directory / "sitecustomize.py")
        self.pki = Pki(self.mount)
        self.own, self.ann, self.bob = map(self.pki.issue, ("server", "ann", "bob"))
        for each in self.ann, self.bob:
            shutil.copy(each.pem, directory)
        tls = f'certificate = "{self.own.pem}"\nclient_ca = "{self.pki.ca}"\ncrl = "{self.pki.crl}"\n'
        super().__init__(
            directory,
            f'{toml}[words]\nallow = ["*"]\n[auth.sasl_users]\nops = "password"\n[client]\n{client}'
            f'[client.tls]\nlisten = ["tcp:{self.tls_port}:interface=127.0.0.1"]\n{tls}',
        )
        self._config_path = self._config_path.rename(self.mount / "member.toml")
        self.data_dir.mkdir()
        (self.mount / "token").write_text(TOKEN)
        (self.data_dir / "operator-token").symlink_to(self.mount / "token")

    def _environment(self):
        others = {name: value for name, value in os.environ.items() if name not in ("USER", "LOGNAME")}
        return others | {"HANGING": str(self.folder), "PYTHONPATH": f"{self.folder}:{ROOT}"}

    def hang(self, *kinds):
        for kind in kinds:
            (self.folder / kind).touch()

    def certificate_for(self, name):
        """The server's certificate, if it gives a session to this client."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(self.folder / f"{name}.pem")
        try:
            with context.wrap_socket(socket.create_connection(("127.0.0.1", self.tls_port), 60)) as connection:
                connection.sendall(connect_request())
                return connection.recv(4) and connection.getpeercert(True)
        except (ssl.SSLError, ConnectionError):
            return b""

    def accepts(self, token):
        request = urllib.request.Request(f"{self.admin_url}/backup", headers={"Authorization": f"Bearer {token}"})
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return bool(response.read())
        except urllib.error.HTTPError as error:
            error.close()
            return False

    def use_everything(self):
        assert self.certificate_for("ann")
        assert self.accepts(TOKEN)
        assert "certificate_expiry" in word(self.port, "mntr")
        assert all(word(self.port, each) for each in ("srvr", "envi", "dirs", "conf"))
        with urllib.request.urlopen(f"{self.admin_url}/metrics", timeout=60) as response:
            assert b"certificate_expiry_timestamp_seconds" in response.read()


@contextmanager
def launched(server):
    server.launch()
    try:
        yield
    finally:
        server.kill()
    assert "Traceback" not in server.log()


def replace_by(path, make):
    make(new := path.with_name("new"))
    new.rename(path)


@pytest.mark.parametrize("workers", [0, 1])
def test_a_hung_mount_stops_neither_clients_nor_a_stop_and_revives_no_revoked_key(tmp_path, workers):
    with Server(tmp_path, client=f"workers = {workers}\n") as server:
        server.pki.revoke(server.bob)
        wait_until(lambda: server.log().count(f"reloaded {server.pki.crl}") > workers)
        server.hang("files", "users")
        os.kill(server.pid, signal.SIGHUP)
        wait_for_text(server.log_path, "what was last read stays in force")
        threads = len(os.listdir(f"/proc/{server.pid}/task")) if sys.platform == "linux" else 0
        for _ in range(30):
            server.use_everything()
            assert not server.certificate_for("bob")
        assert not threads or len(os.listdir(f"/proc/{server.pid}/task")) < threads + 15
        assert server.stop() == -signal.SIGTERM
        assert "Traceback" not in server.log()


def test_changes_take_effect_once_the_mount_answers_again(tmp_path):
    with Server(tmp_path) as server:
        server.hang("files")
        wait_for_text(server.log_path, "what was last read stays in force")
        server.pki.revoke(server.bob)
        (tmp_path / "files").unlink()
        wait_until(lambda: not server.certificate_for("bob"))
        wait_for_text(server.log_path, "no longer waiting for")
        assert server.certificate_for("ann")


@pytest.mark.tier("ci")
@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere, the read of a pipe is not interrupted")
def test_pipes_without_a_writer_change_nothing_until_files_replace_them(tmp_path):
    with Server(tmp_path) as server:
        before = server.certificate_for("ann")
        paths = server.own.pem, server.pki.ca, server.pki.crl, server.mount / "token", server.mount / "member.toml"
        contents = {path: path.read_bytes() for path in paths}
        for path in paths:
            replace_by(path, os.mkfifo)
        wait_until(lambda: server.log().count("or a pipe with no writer") >= 3, server.log)
        server.use_everything()
        for path, content in (contents | {server.mount / "token": b"another-long-token"}).items():
            replace_by(path, lambda new, content=content: new.write_bytes(content))
        server.pki.issue("server")
        server.pki.revoke(server.bob)
        wait_until(lambda: server.certificate_for("ann") not in (before, b""))
        wait_until(lambda: not server.certificate_for("bob"))
        wait_until(lambda: server.accepts("another-long-token"))
        assert not server.accepts(TOKEN)


def test_sigterm_ends_a_start_that_waits_for_a_file(tmp_path):
    server = Server(tmp_path)
    replace_by(server.mount / "token", os.mkfifo)
    with launched(server):
        wait_for_text(server.log_path, "s for " + str(server.data_dir / "operator-token"))
        assert server.stop() == -signal.SIGTERM


def test_hung_lookups_of_other_members_neither_hide_an_address_that_resolves_nor_delay_a_stop(tmp_path):
    hosts = ["own.test", *(f"member-{number}.test" for number in range(2, 13)), "localhost"]
    members = "".join(
        f'[cluster.members.{number}]\npeer = "{host}:{free_port()}"\nrole = "{"learner" if number > 1 else "voter"}"\n'
        for number, host in enumerate(hosts, 1)
    )
    server = Server(tmp_path, f'member = 1\n[cluster]\nlisten = "tcp:{free_port()}:interface=127.0.0.1"\n{members}')
    server.hang("names")
    with launched(server):
        wait_until(lambda: re.search("no answer from member 13 .*refused", server.log()), server.log)
        assert server.stop() == -signal.SIGTERM


def test_sigterm_ends_a_start_that_waits_for_the_name_of_a_listener(tmp_path):
    server = Server(tmp_path, client=f'listen = ["tcp:{free_port()}:interface=own.test"]\n')
    server.has_plain_port = False
    server.hang("names")
    with launched(server):
        wait_for_text(server.log_path, "s for the address of own.test")
        assert server.stop() == -signal.SIGTERM


@pytest.mark.tier("ci")
def test_the_reactor_of_a_serving_member_opens_only_the_kernel_s_files_and_the_program_s(tmp_path):
    with Server(tmp_path) as server:
        server.hang("reactor")
        before = server.certificate_for("ann")
        server.pki.issue("server")
        os.kill(server.pid, signal.SIGHUP)
        wait_until(lambda: server.certificate_for("ann") != before)
        server.use_everything()
        opened = {path.replace("//", "/") for path in (tmp_path / "reactor").read_text().splitlines()}
    own = "/proc/", "/sys/", "/dev/", str(ROOT), sys.prefix, sys.base_prefix
    assert {path for path in opened if not path.startswith(own)} == set()
