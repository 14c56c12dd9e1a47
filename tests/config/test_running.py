"""A real server started on a zoo.cfg: its JAAS users, skipACL and dataLogDir, as a client sees them."""

from __future__ import annotations

import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl

from tests.config.deployments import DIGEST_JAAS, lay_out
from tests.support.server_process import TWISTD, free_port
from tests.support.waiting import wait_until
from znoded.net.reloaded import CHECK_INTERVAL_S
from znoded.service import Options
from znoded.testing.process import START_TIMEOUT_S

pytestmark = pytest.mark.tier("ci")


LOGIN = {"mechanism": "DIGEST-MD5", "username": "app", "password": "secret"}


def command(path: str) -> list[str]:
    return [sys.executable, "-c", TWISTD, "--nodaemon", "--pidfile=", "znoded", f"--zoo-cfg={path}"]


@contextmanager
def running(path: str, port: int) -> Iterator[None]:
    """The server ends as in a crash, so that the next start needs its log."""
    with subprocess.Popen(command(path)) as process:
        try:
            deadline_s = time.monotonic() + START_TIMEOUT_S
            while process.poll() is None and time.monotonic() < deadline_s:
                with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                    break
                time.sleep(0.05)
            yield
        finally:
            process.kill()


@contextmanager
def connected(port: int, **options: object) -> Iterator[KazooClient]:
    client = KazooClient(f"127.0.0.1:{port}", **options)
    client.start(START_TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def test_a_server_does_what_its_files_say(tmp_path: Path) -> None:
    port = free_port()
    text = f"dataLogDir=HOME/datalog\nadmin.enableServer=false\nserver.1=localhost:2888:3888;localhost:{port}\n"
    files = {"java.env": "JVMFLAGS=-Djava.security.auth.login.config=$ZOOCFGDIR/jaas.conf", "jaas.conf": DIGEST_JAAS}
    path = lay_out(tmp_path, text, files)
    with running(path, port), connected(port, sasl_options=LOGIN) as app, connected(port) as anonymous:
        app.create("/private", b"kept", acl=[make_acl("sasl", "app", all=True)])
        assert app.get("/private")[0] == b"kept"
        with pytest.raises(NoAuthError):
            anonymous.get("/private")
    assert list((tmp_path / "datalog/znoded/log").iterdir())
    assert not list((tmp_path / "data/log").iterdir())

    (tmp_path / "datalog").rename(tmp_path / "unmounted")
    ended = subprocess.run(command(path), capture_output=True, text=True, timeout=START_TIMEOUT_S)
    assert ended.returncode == 1
    assert "is missing: there is no" in ended.stdout + ended.stderr

    (tmp_path / "unmounted").rename(tmp_path / "datalog")
    with running(lay_out(tmp_path, f"{text}skipACL=yes\n", files), port), connected(port) as anonymous:
        assert anonymous.get("/private")[0] == b"kept"
        anonymous.set("/private", b"changed")


def test_a_changed_jaas_file_is_read_again(tmp_path: Path) -> None:
    files = {"java.env": "JVMFLAGS=-Djava.security.auth.login.config=$ZOOCFGDIR/jaas.conf", "jaas.conf": DIGEST_JAAS}
    path = lay_out(tmp_path, "clientPort=2181\n", files)
    options = Options()
    options.parseOptions(["--zoo-cfg", str(path)])
    users = options.config.auth.sasl_users
    assert dict(users) == {"app": "secret", "ops": "other"}
    Path(path).with_name("jaas.conf").write_text(DIGEST_JAAS.replace("user_app", "user_new"))
    wait_until(lambda: users == {"new": "secret", "ops": "other"})
    Path(path).with_name("jaas.conf").write_text("Server {")
    time.sleep(CHECK_INTERVAL_S)
    assert users["new"] == "secret"
