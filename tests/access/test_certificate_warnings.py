"""The warnings of certificates with which a server starts, and which the other end will refuse."""

import ipaddress
import re
import tomllib
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID as Usage

from tests.support.pki import PASSWORD, Issued, Pki
from znoded.access.certificate_warnings import certificate_warnings
from znoded.common.certificates import CA_CONSTRAINTS, certificate_pem, issue, key_pem
from znoded.config import parse
from znoded.testing.certificates import write

MEMBER = "member = 2\ncluster.members.2 = {peer = 'zk1:2888', client = 'zk2:2281'}\n"
PROXY = "proxy.upstream = ['zk9:2888']\n"
CELL = "[proxy]\ndefault_cell = 'b'\ncells.a = {upstream = ['a:1']}\ncells.b = {upstream = ['b:1'], "
PAST = {"since": datetime(2001, 1, 1, tzinfo=UTC), "until": datetime(2002, 3, 4, tzinfo=UTC)}
FUTURE = {"since": datetime(2201, 5, 6, 7, 8, tzinfo=UTC), "until": datetime(2202, 1, 1, tzinfo=UTC)}

#: A file, in which <name> stands for the key `certificate`, and a pattern of each warning's keys and values.
CASES = {
    # The usage, on each listener and in each role.
    "client.tls = {listen = [':1', ':2'], <client>}": ["client.tls: .*client.pem.* server auth"],
    "client.listen = [':1']\nclient.tls = {listen = [], port_unification = true, <client>}": [
        "client.tls: .*client.pem.* server auth"
    ],
    "admin = {listen = ':1', tls = {<client>}}\nmetrics = {listen = ':2', tls = {<client>}}": [
        "admin.tls, metrics.tls: "
    ],
    "api.listen = 'ssl:1:privateKey=client.pem'": ["api.listen: .*client.pem.* server auth"],
    f"api = {{listen = ':1', tls = {{certificate = 'client.p12', password = '{PASSWORD}'}}}}": [
        "api.tls: .*client.p12"
    ],
    "api = {listen = ':1', tls = {certificate = 'client.p12', password = 'wrong'}}": [],
    "api = {listen = ':1', tls = {client_ca = 'ca.crt', <server>}}": [],
    MEMBER + "cluster.tls = {ca = 'ca.crt', <zk1>}": [],
    MEMBER + "cluster.tls = {ca = 'ca.crt', <client>}": ["cluster.tls: .*client.pem.* server auth"],
    MEMBER + "cluster.tls = {ca = 'ca.crt', <server>}": ["cluster.tls: .*server.pem.* client auth"],
    MEMBER + "cluster.tls = {ca = 'ca.crt', client_auth = 'none', <server>}": [],
    PROXY + "cluster.tls = {ca = 'own.crt', <client>}": [],
    PROXY + "cluster.tls = {ca = 'ca.crt', <server>}": ["cluster.tls: .*client auth"],
    PROXY + "proxy.listen = ':1'\ncluster.tls = {ca = 'ca.crt', <client>}": ["cluster.tls: .*server auth"],
    "proxy.listen = ':1'\ncluster.tls = {ca = 'ca.crt', <server>}": [],
    CELL + "tls = {ca = 'ca.crt', <client>}}": [],
    CELL + "tls = {ca = 'ca.crt', <server>}}": ["proxy.cells.b.tls: .*client auth"],
    CELL + "listen = ':1', tls = {ca = 'ca.crt', <client>}}": ["proxy.cells.b.tls: .*server auth"],
    "client.listen = ['ssl:1:privateKey=client.pem']\nclient.tls = {listen = [], port_unification = true, <zk1>}": [
        r"client.listen\[0\]: .*client.pem"
    ],
    # Host names.
    "client = {listen = ['192.0.2.9:2'], tls = {listen = ['192.0.2.1:1'], <zk1>}}": [],
    "client.tls = {listen = ['127.0.0.1:1'], <zk1>}": ["client.tls: .*zk1.pem.* zk1, 192.0.2.1.* 127.0.0.1$"],
    "client.tls = {listen = ['127.0.0.1:1', '192.0.2.1:2'], <localhost>}": ["client.tls: .* 192.0.2.1$"],
    "api = {listen = 'unix:api.sock', tls = {<zk1>}}": [],
    "api = {listen = '192.0.2.9:1', hosts = ['zk1', 'alias'], tls = {<zk1>}}": ["api.tls: .* alias$"],
    "admin = {listen = ':1', hosts = ['alias'], tls = {<zk1>}}": ["admin.tls: .* alias$"],
    MEMBER + "metrics = {listen = '192.0.2.9:1', tls = {<zk1>}}": [],
    MEMBER + "client.tls = {listen = [':1'], <zk2>}": [],
    MEMBER + "client.tls = {listen = [':1'], <zk1>}": ["client.tls: .* zk2$"],
    MEMBER + "cluster.tls = {ca = 'ca.crt', <zk2>}": ["cluster.tls: .*zk2.pem.* zk2.* zk1$"],
    MEMBER + "cluster.tls = {ca = 'ca.crt', verify_hosts = false, <zk2>}": [],
    # Dates and trust.
    MEMBER + "cluster.tls = {ca = 'ca.crt', <old>}": ["cluster.tls: .*old.pem.*2002-03-04"],
    MEMBER + "cluster.tls = {ca = 'ca.crt', <early>}": ["cluster.tls: .*early.pem.*2201-05-06 07:08"],
    MEMBER + "cluster.tls = {ca = 'ca.crt', <chain>}": [],
    MEMBER + "cluster.tls = {ca = 'ca.crt', <old-chain>}": ["cluster.tls: .*CA.*old-chain.pem.*2002-03-04"],
    MEMBER + "cluster.tls = {ca = 'own.crt', <zk1>}": ["cluster.tls: .*zk1.pem.*own.crt"],
    MEMBER + "cluster.tls = {ca = 'own.crt', crl_distribution_points = true, <zk1>}": [],
    "api = {listen = ':1', tls = {client_ca = 'zk2.pem', <zk1>}}": ["api.tls: .*zk2.pem.* no CA"],
    "api = {listen = ':1', tls = {client_ca = 'old.pem', <zk1>}}": ["api.tls: .*old.pem.*2002-03-04"],
    "api = {listen = ':1', tls = {client_ca = 'old.pem', client_auth = 'none', <zk1>}}": [],
    "api = {listen = ':1', tls = {client_ca = 'old-chain.pem', <zk1>}}": [],
    # Revocation.
    "api = {listen = ':1', tls = {client_ca = 'own.crt', crl = 'own.crl', <kept>}}": [],
    "api = {listen = ':1', tls = {client_ca = 'own.crt', crl = 'own.crl', <lost>}}": ["api.tls: .*lost.pem.*revoked"],
    "api = {listen = ':1', tls = {client_ca = 'own.crt', crl = 'two.crl', <zk1>}}": ["api.tls: .*two.crl.*outdated"],
    "api = {listen = ':1', tls = {client_ca = 'ca.crt', crl = 'own.crl', <zk1>}}": ["api.tls: .*own.crl.*CN=ca"],
}


@pytest.fixture
def certificates(tmp_path, monkeypatch):
    def make(name, *usages, host="zk1", chain=(), **dates):
        hosts = [x509.DNSName(host), *[x509.IPAddress(ipaddress.ip_address("192.0.2.1"))] * (name == "zk1")]
        extensions = x509.SubjectAlternativeName(hosts), *[x509.ExtendedKeyUsage([each]) for each in usages]
        own = issue(name, chain[0] if chain else ca, *extensions, **dates)
        pem = key_pem(own.key) + b"".join(certificate_pem(each.certificate) for each in (own, *chain))
        return Issued(own.key, own.certificate, write(tmp_path / f"{name}.pem", pem))

    monkeypatch.chdir(tmp_path)
    ca = issue("ca", None, x509.BasicConstraints(True, None))
    write(tmp_path / "ca.crt", certificate_pem(ca.certificate))
    for host in "zk1", "zk2", "localhost":
        make(host, host=host)
    make("client", Usage.CLIENT_AUTH).pkcs12()
    make("server", Usage.SERVER_AUTH)
    make("old", **PAST)
    make("early", **FUTURE)
    make("chain", chain=[issue("intermediate", ca, CA_CONSTRAINTS)])
    make("old-chain", chain=[issue("intermediate", ca, CA_CONSTRAINTS, **PAST)])
    own, late = Pki(tmp_path, "own"), Pki(tmp_path, "late")
    own.issue("kept")
    own.revoke(own.issue("lost"))
    late.revoke(days=-1)
    write(tmp_path / "two.crl", own.crl.read_bytes() + late.crl.read_bytes())


@pytest.mark.usefixtures("certificates")
def test_each_fault_is_named_once_with_its_keys_and_values():
    wrong = {}
    for text, patterns in CASES.items():
        found = certificate_warnings(parse(tomllib.loads(re.sub("<(.*?)>", r"certificate = '\1.pem'", text))))
        if len(found) != len(patterns) or not all(map(re.match, patterns, found)):
            wrong[text] = found
    assert not wrong, str(wrong)
