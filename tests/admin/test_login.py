"""`admin.require`, at a real server over HTTPS."""

import base64
import http.client
import ssl
from contextlib import closing

import pytest

from tests.cli.running import Znoded
from tests.support.server_process import ServerProcess
from znoded.command import main
from znoded.config import ConfigError, parse
from znoded.tree.acl import digest_id

TOML = f"""
[admin]
require = ["digest", "sasl", "x509", "token"]
digest_users = ["{digest_id(b"monitor:watching").decode()}"]
[admin.tls]
certificate = "member-1.crt"
private_key = "member-1.key"
client_ca = "ca.crt"
client_auth = "want"
port_unification = true
[auth]
superusers = ["x509:CN=admin"]
sasl_users = {{ ops = "secret" }}
"""
PATHS = ["/", "/ui/app.js", "/ui/api/cluster", "/metrics", "/commands/mntr", "/sessions", "/znode?path=/"]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    home = tmp_path_factory.mktemp("login")
    main(["certs", str(home), "--hosts", "127.0.0.1"])
    with ServerProcess(home, TOML) as server:
        yield server


def basic(user_password):
    return "Basic " + base64.b64encode(user_password.encode()).decode()


def status(server, path, authorization=None, certificate=None, method="GET"):
    home = server.data_dir.parent
    context = ssl.create_default_context(cafile=home / "ca.crt")
    if certificate:
        context.load_cert_chain(home / f"{certificate}.crt", home / f"{certificate}.key")
    with closing(http.client.HTTPSConnection("127.0.0.1", server.admin_port, timeout=60, context=context)) as asking:
        asking.request(method, path, headers={"Authorization": authorization} if authorization else {})
        return asking.getresponse().status


def test_only_the_probes_are_open(server):
    assert [status(server, path) for path in ("/healthz", "/readyz?x=1")] == [200, 200]
    others = [*PATHS, "/nothing", "/healthz/../metrics", "/readyz/metrics", "//metrics"]
    assert {status(server, path) for path in others} == {401}
    assert status(server, "/backup", method="POST") == 401


@pytest.mark.tier("ci")
def test_each_scheme_opens_every_page(server):
    token = (server.data_dir / "operator-token").read_text().strip()
    for login in (basic("monitor:watching"), basic("ops:secret"), f"Bearer {token}", basic(f":{token}")):
        assert {status(server, path, login) for path in PATHS} == {200}
    assert {status(server, path, certificate="client") for path in PATHS} == {200}


def test_wrong_credentials_are_refused_and_logged(server):
    wrong = [basic("any:password"), basic("ops:wrong"), basic(":"), "Bearer", "Bearer x", "Basic !", "Negotiate YQ=="]
    assert {status(server, "/metrics", each) for each in wrong} == {401}
    assert "admin login: unknown user" in server.log_path.read_text()


def test_wrong_credentials_are_logged_without_admin_require_too(tmp_path):
    with ServerProcess(tmp_path) as server:
        for path in ("/backup", "/sessions", "/ui/api/cluster"):
            with closing(http.client.HTTPConnection("127.0.0.1", server.admin_port, timeout=60)) as asking:
                asking.request("GET", path, headers={"Authorization": "Bearer a-guess"})
                assert asking.getresponse().status in (401, 403)
    log = server.log_path.read_text()
    assert log.count("admin login: ") == 3
    assert "a-guess" not in log


def test_a_login_makes_nobody_an_operator(server):
    path = "/sessions/expire?id=1"
    assert status(server, path, basic("ops:secret"), method="POST") == 403
    assert status(server, path, certificate="client", method="POST") == 401
    assert status(server, path, certificate="admin", method="POST") == 404


def test_the_command_logs_in(server):
    znoded = Znoded(admin_port=server.admin_port)
    assert "a login is required: give a digest user" in znoded("sessions").err
    assert znoded("sessions", "--auth", "sasl:ops:secret").status == 0
    assert znoded("sessions", "--data-dir", server.data_dir).status == 0
    assert "401" in znoded("members").err
    assert "standalone" in znoded("members", "--auth", "digest:monitor:watching").err


@pytest.mark.parametrize("scheme", ["digest", "sasl", "kerberos", "x509"])
def test_a_scheme_that_nobody_could_use_is_refused(scheme):
    with pytest.raises(ConfigError, match=f"nobody could log in with {scheme}"):
        parse({"admin": {"require": [scheme]}}, {})
