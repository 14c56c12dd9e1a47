"""`logging.level` in real processes: what debug shows and hides, and the reload."""

from __future__ import annotations

import os
import signal
import socket
from contextlib import closing
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from kazoo.exceptions import NodeExistsError, NoNodeError

from tests.process.twistd import client
from tests.support.codec import Session
from tests.support.socket_client import RawClient
from tests.support.waiting import wait_until
from znoded.service import Options
from znoded.testing import Server
from znoded.tree.acl import digest_id


def steps(server: Server, session_id: int) -> str:
    return "\n".join(line for line in server.log().splitlines() if f"session {session_id:#x} of 127.0.0.1" in line)


@pytest.mark.tier("test", page="operate/logging.md")
def test_debug_follows_sessions_and_refusals_without_secrets() -> None:
    with Server({"logging": {"level": "DEBUG"}}) as server:
        with client(server.port) as zk:
            session_id, password = zk.client_id
            zk.add_auth("digest", "ann\n{x}:hush")
            zk.add_auth("digest", "hush")
            zk.create("/a", b"hush")
            pytest.raises(NodeExistsError, zk.create, "/a", b"hush")
            pytest.raises(NoNodeError, zk.get, "/{b}")
            pytest.raises(NoNodeError, zk.get_acls, "/c")
            with zk.transaction() as multi:
                multi.set_data("/a", b"hush")
                multi.check("/a", 7)
        wait_until(lambda: "disconnected" in steps(server, session_id))
        for step in (
            "opened",
            "login as digest:ann\\n{x}",
            "CREATE /a",
            "NODE_EXISTS (-110)",
            "GET_DATA /{b}",
            "GET_ACL /c",
            "BAD_VERSION",
            "closed",
        ):
            assert step in steps(server, session_id)

        with closing(RawClient(server.port, 30_000)) as first:
            RawClient(server.port, 30_000, Session(first.id, b"hush" * 4, 0)).close()
            RawClient(server.port, 30_000, first.session).close()
        server.expire_session(first.id)
        wait_until(lambda: all(step in steps(server, first.id) for step in ("password is wrong", "resumed", "expired")))

        for name, url in ("API", server.api_url), ("admin", server.admin_url):
            pytest.raises(HTTPError, urlopen, f"{url}/none?token=hush").value.close()
            assert f"{name} request /none of 127.0.0.1" in server.log()
        for secret in "hush", password.hex(), digest_id(b"ann\n{x}:hush")[-28:].decode():
            assert secret not in server.log()


def test_a_reload_reaches_workers_and_a_broken_file_changes_nothing() -> None:
    with Server({"logging": {"level": "Warning"}, "client": {"workers": 1}, "audit": {"enabled": True}}) as server:
        assert server.log().count("#info]") == server.log().count("[audit#info]") == 1
        (path,) = server.directory.glob("*.toml")
        text = path.read_text()
        for level, line in ("debug", "changed from warn to debug"), ("loud", "stays debug: cannot reload"):
            path.write_text(text.replace("Warning", level))
            os.kill(server.pid, signal.SIGHUP)
            wait_until(lambda line=line: line in server.log())

        def worker_logs_a_session() -> bool:
            with closing(RawClient(server.port, 1_000)), closing(RawClient(server.port, 1_000)):
                return "#debug] worker 1: session" in server.log()

        wait_until(worker_logs_a_session)


def test_the_audit_log_shows_a_failed_start() -> None:
    with (
        closing(Server({"logging": {"level": "error"}, "audit": {"enabled": True}})) as server,
        socket.create_server(("127.0.0.1", server.port)),
    ):
        server.launch()
        wait_until(lambda: "cannot start" in server.log())
        assert "operation=serverStart\tresult=failure" in server.log()
        assert "result=success" not in server.log()


def test_a_zoo_cfg_has_a_level_that_is_read_again(tmp_path) -> None:
    path, options = tmp_path / "zoo.cfg", Options()
    path.write_text(f"dataDir={tmp_path}\nznoded.logging.level=WARN\n")
    options.parseOptions([f"--zoo-cfg={path}"])
    path.write_text(f"dataDir={tmp_path}\n")
    assert (options.config.logging.level, options.reread().logging.level) == ("warn", "info")
