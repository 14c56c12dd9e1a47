"""Secured members as processes: ports that take both plain and TLS connections."""

from __future__ import annotations

import json
import re
import socket
import ssl
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from tests.support.cluster_processes import CellProcesses
from tests.support.pki import PASSWORD, Pki
from tests.support.server_process import ServerProcess, free_port


@pytest.mark.tier("test", page="operate/security.md")
def test_one_port_for_plain_and_tls_and_certificates_over_http(tmp_path: Path) -> None:
    pki, api_port, metrics_port = Pki(tmp_path), free_port(), free_port()
    table = f'certificate = "{pki.issue("member").pkcs12()}"\npassword = "{PASSWORD}"\nclient_ca = "{pki.ca}"\n'
    toml = f"""
        [auth]\nrequire = ["x509"]\nsuperusers = ["x509:CN=ops"]
        [client.tls]\nlisten = []\nport_unification = true\n{table}
        [admin.tls]\nport_unification = true\n{table}
        [api]\nlisten = "tcp:{api_port}:interface=127.0.0.1"\n[api.tls]\nclient_auth = "want"\n{table}
        [metrics]\nlisten = "tcp:{metrics_port}:interface=127.0.0.1"\n[metrics.tls]\n{table}
    """
    anonymous, app, ops = (ssl.create_default_context(cafile=pki.ca) for _ in range(3))
    for context, name in (anonymous, None), (app, "app"), (ops, "ops"):
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if name:
            context.load_cert_chain(pki.issue(name).pem)

    def get(port: int, path: str, context: ssl.SSLContext) -> tuple[int, bytes]:
        try:
            with urllib.request.urlopen(f"https://127.0.0.1:{port}{path}", context=context, timeout=30) as response:
                return response.status, response.read()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read()

    with ServerProcess(tmp_path, toml) as member:
        for wrap in (lambda plain: plain), (lambda plain: app.wrap_socket(plain, server_hostname="localhost")):
            with wrap(socket.create_connection(("127.0.0.1", member.port), timeout=30)) as connection:
                connection.sendall(b"ruok")
                assert connection.recv(4) == b"imok"
        assert get(api_port, "/v1/get?key=/", app)[0] == 200
        status, body = get(api_port, "/v1/get?key=/", anonymous)
        assert (status, json.loads(body)["error"]["code"]) == (401, "auth_failed")
        assert [get(member.admin_port, "/backup", context)[0] for context in (app, ops)] == [401, 200]
        assert b'use="metrics"' in get(metrics_port, "/metrics", app)[1]
        with pytest.raises(OSError, match=r"(?i)certificate|reset|closed|EOF|pipe"):
            get(metrics_port, "/metrics", anonymous)
    log = member.log_path.read_text()
    assert "a login with x509 is required" in log
    assert "Traceback" not in log


@pytest.mark.tier("test", only=["rounds2"], page="operate/peer-certificates.md")
@pytest.mark.tier("test", only=["rounds0"], page="operate/mutual-tls.md")
@pytest.mark.tier("servers", only=["rounds1"])
@pytest.mark.parametrize("rounds", [(0, 1, 1), (1, 2, 2), (2, 3, 3)])
def test_members_of_neighbouring_rounds_work_together_while_tls_is_switched_on(tmp_path: Path, rounds) -> None:
    pki = Pki(tmp_path)
    table = f'[cluster.tls]\ncertificate = "{pki.issue("member").pem}"\nca = "{pki.ca}"\ncrl = "{pki.crl}"\n'
    unified = f"{table}port_unification = true\n"
    tables = ["", f"{unified}dial_plain = true\n", unified, table]
    with CellProcesses(tmp_path, lambda number: f"audit.enabled = true\n{tables[rounds[number - 1]]}") as cell:
        for count, member in enumerate(cell, 1):
            client = KazooClient(member.address)
            client.start(timeout=60)
            try:
                client.create("/n", sequence=True)
                assert len(client.get_children("/")) == 1 + count
                with pytest.raises(KazooException):  # it is switched off
                    client.reconfig(joining=None, leaving="9", new_members=None)
            finally:
                client.stop()
                client.close()
    for log in (member.log_path.read_text() for member in cell):
        assert "Traceback" not in log
        # Each audits its own client only.
        audited = re.findall(r"user=127\.0\.0\.1\t.*operation=(\w+).*result=(\w+)", log)
        assert audited == [("create", "success"), ("reconfig", "failure")]
