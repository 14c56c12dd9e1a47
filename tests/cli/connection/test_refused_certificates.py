"""An operator's unusable certificate is named as the cause, and is no evidence of a lost quorum."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.cli.running import Znoded
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess
from znoded.common.certificates import certificate_pem, issue, key_pem
from znoded.testing.certificates import write

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    path = tmp_path_factory.mktemp("certificates")
    pki, tomorrow = Pki(path), datetime.now(UTC) + timedelta(days=1)
    pki.issue("good")
    pki.issue("expired", days=-1)
    pki.revoke(pki.issue("revoked"))
    Pki(path, "other").issue("foreign")
    certificate, key = issue("early", pki._pair, since=tomorrow, until=tomorrow + timedelta(days=1))
    write(path / "early.pem", key_pem(key) + certificate_pem(certificate))
    table = f'certificate = "{pki.issue("member").pem}"\nclient_ca = "{pki.ca}"\ncrl = "{pki.crl}"\n'
    table += 'client_auth = "need"\nport_unification = true\n'
    with ServerProcess(path, f"[client.tls]\nlisten = []\n{table}[admin.tls]\n{table}") as server:
        yield server


def options(server, by, ca, own):
    where = server.address if by == "--hosts" else f"https://127.0.0.1:{server.admin_port}"
    certificate = ["--tls-cert", server.directory / f"{own}.pem"] if own else []
    return [by, where, "--tls-ca", server.directory / f"{ca}.crt", *certificate]


@pytest.mark.parametrize("by", ["--hosts", "--admin"])
@pytest.mark.parametrize(
    ("ca", "own", "cause"),
    [
        ("ca", "expired", "your client certificate has expired"),
        ("ca", "early", "your client certificate is not valid yet"),
        ("ca", "revoked", "your client certificate was revoked"),
        ("ca", "foreign", "your client certificate is not from a CA that it trusts"),
        ("ca", None, "requires a client certificate"),
        ("other", "good", "certificate verify failed"),
    ],
)
def test_the_certificate_is_named(server, by, ca, own, cause):
    for command in ["status"], ["status", "--json"], ["members"]:
        done = Znoded()(*command, *options(server, by, ca, own))
        assert (done.status, cause in done.out + done.err, "quorum" in done.out + done.err) == (1, True, False), done


@pytest.mark.parametrize("by", ["--hosts", "--admin"])
def test_a_good_certificate_passes(server, by):
    assert Znoded().ok("status", *options(server, by, "ca", "good")).startswith("healthy")
