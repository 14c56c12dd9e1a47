"""A member behind HAProxy, as the manual shows: the PROXY protocol on plain, TLS and API ports."""

from __future__ import annotations

import http.client
import json
import re
import socket
import ssl
import subprocess
from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.jute.factory import i4, request, string
from tests.process.twistd import TIMEOUT_S, loopback
from tests.server.harness import get_data
from tests.support.codec import connect_request
from tests.support.pki import Pki
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op

pytestmark = pytest.mark.tier("interop")


EXAMPLE = re.search(r"```haproxy\n(.*?)```", (ROOT / "docs/reference/without-init.md").read_text(), re.DOTALL)[1]
#: Linux serves all of 127.0.0.0/8 on loopback.
BALANCER, ALLOWED, OTHER = "127.0.0.2", "127.0.0.7", "127.0.0.8"
#: Other health checks than the example's: a four-letter word with a header, one without, and a bare connect.
CHECKS = """
backend word
    option tcp-check
    tcp-check send ruok
    tcp-check expect string imok
    server with-header 127.0.0.1:2181 check {send}
    server without-header 127.0.0.1:2181 check port 2181 {send}
backend connect
    server with-header 127.0.0.1:2181 check {send}
    server without-header 127.0.0.1:2181 check port 2181 {send}
"""


@pytest.fixture(params=["send-proxy", "send-proxy-v2"])
def site(parts, tmp_path, request):
    haproxy = parts.program("haproxy", "haproxy", ["/usr/sbin"])
    issued = Pki(tmp_path).issue("server")
    tls_port, api_port = free_port(), free_port()
    server = ServerProcess(
        tmp_path,
        f'[client]\nproxy_protocol_from = ["{BALANCER}"]\n'
        f'[client.tls]\nlisten = ["{loopback(tls_port)}"]\n'
        f'certificate = "{issued.pem}"\n'
        f'[api]\nlisten = "{loopback(api_port)}"\nproxy_protocol_from = ["{BALANCER}/31"]\n'
        "[limits]\nconnections_per_address = 5\n[audit]\nenabled = true\n",
    )
    behind = {"2181": server.port, "2281": tls_port, "2380": api_port, "8080": server.admin_port}
    front = {port: free_port() for port in behind}
    text = EXAMPLE.replace("send-proxy-v2", request.param) + CHECKS.format(send=request.param)
    text = text.replace("defaults\n", f"defaults\n    source {BALANCER}\n    option log-health-checks\n")
    text = re.sub(r"bind :(\d+)", lambda found: f"bind 127.0.0.1:{front[found[1]]}", text)
    text = re.sub(r"10\.0\.1\.\d+:", "127.0.0.1:", text)
    text = re.sub(r"\b(2181|2281|2380|8080)\b", lambda found: str(behind[found[0]]), text)
    (tmp_path / "haproxy.cfg").write_text(re.sub(r"maxconn \d+", "maxconn 100", text))
    log = tmp_path / "haproxy.log"
    command = [haproxy, "-db", "-f", tmp_path / "haproxy.cfg"]
    with server, log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            wait_until(lambda: log.read_text().count("Health check for") >= text.count("    server "), ignoring=OSError)
            assert "failed" not in log.read_text()
            yield SimpleNamespace(server=server, plain=front["2181"], tls=front["2281"], api=front["2380"])
        finally:
            process.terminate()


def dial(port, source, tls=False):
    connection = socket.create_connection(("127.0.0.1", port), TIMEOUT_S, (source, 0))
    if not tls:
        return connection
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context.wrap_socket(connection)


def exchange(connection, data):
    """The answer; empty if the connection is closed instead."""
    try:
        connection.sendall(data)
        return connection.recv(65536)
    except ConnectionError:
        return b""


def open_session(connection, header=b""):
    return exchange(connection, header + connect_request(30_000))


def error_of(connection, data):
    return int.from_bytes(exchange(connection, data)[16:20], signed=True)


def api_status(port, source):
    with closing(http.client.HTTPConnection("127.0.0.1", port, TIMEOUT_S, (source, 0))) as connection:
        connection.request("POST", "/v1/get", json.dumps({"key": "/private"}), {"Content-Type": "application/json"})
        return connection.getresponse().status


def test_clients_have_their_own_addresses(site):
    acl = i4(1) + i4(31) + string(b"ip") + string(ALLOWED.encode())
    with dial(site.plain, ALLOWED) as owner:
        assert open_session(owner)
        assert error_of(owner, request(1, Op.CREATE, string(b"/private"), string(b""), acl, i4(0))) == 0
        with dial(site.server.port, BALANCER) as operator:
            assert f"/{ALLOWED}:{owner.getsockname()[1]}[" in exchange(operator, b"cons").decode()
    for source, error, status in (ALLOWED, 0, 200), (OTHER, ErrorCode.NO_AUTH, 403):
        for port in site.plain, site.tls:
            with dial(port, source, tls=port == site.tls) as client:
                assert open_session(client)
                assert error_of(client, get_data(1, b"/private")) == error
        assert api_status(site.api, source) == status
    assert f"ip={ALLOWED}" in site.server.log_path.read_text()
    assert "closed" not in site.server.log_path.read_text()  # no health check is logged

    crowd = [dial(site.plain, "127.0.0.9") for _ in range(6)] + [dial(site.plain, "127.0.0.10")]
    served = [bool(open_session(client)) for client in crowd]
    for client in crowd:
        client.close()
    assert (sum(served[:6]), served[6]) == (5, True)

    with dial(site.server.port, OTHER) as unlisted, dial(site.server.port, BALANCER) as headless:
        assert not open_session(unlisted, f"PROXY TCP4 {ALLOWED} 127.0.0.1 1 2\r\n".encode())
        assert not open_session(headless)
    log = site.server.log_path.read_text()
    assert re.search(r"closed 127.0.0.9:\d+: refused: its address already has 5", log)
    assert re.search(rf"closed {OTHER}:\d+: sent a PROXY header, but its address is not in client.proxy_prot", log)
    assert re.search(rf"closed {BALANCER}:\d+: sent no PROXY header", log)
