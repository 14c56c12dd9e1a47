"""The cells and routes of a proxy's file: what they match, their errors, and `znoded check-config`."""

import re
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cli.running import Znoded
from tests.support.pki import Pki
from znoded.common.printed_names import attributes_of, parse_name
from znoded.config import ConfigError, parse
from znoded.config.cell_tables import RouteConfig
from znoded.config.several_cells import cell_config
from znoded.proxy.cells.routes import Routes, Target

ROOT = Path(__file__).parents[3]
CELLS = """
[proxy]
default_cell = "a"
[proxy.cells.a]
upstream = ["a:1"]
[proxy.cells.b]
upstream = ["b:1"]
"""
ROUTE = CELLS + "[[proxy.routes]]\n"
ERRORS = {
    "proxy.default_cell: is missing from [proxy]; it must be one of the cells: a, b": CELLS.replace("default", "#"),
    'proxy.default_cell: "c" is invalid': CELLS.replace('= "a"', '= "c"'),
    "proxy.default_cell: needs tables": '[proxy]\nupstream = ["a:1"]\ndefault_cell = "a"',
    "proxy.upstream: is set (or --upstream) beside": CELLS.replace("[proxy]", '[proxy]\nupstream = ["c:1"]'),
    "proxy.listen: is set beside": CELLS.replace("[proxy]", '[proxy]\nlisten = "tcp:1"'),
    "proxy.cells.b.upstream: a:1 is also an upstream of the cell a": CELLS.replace("b:1", "a:1"),
    "proxy.cells.b.upstream: is empty": CELLS.replace('"b:1"', ""),
    "proxy.cells.c.upstream: is missing": CELLS + "[proxy.cells.c]",
    "a name of up to 63 letters": CELLS.replace("cells.b", 'cells."b/c"'),
    'proxy.cells.b.listen: "tcp:2181" is invalid': CELLS + 'listen = "tcp:2181"',
    "in double brackets": CELLS + "[proxy.routes]\nport = 2181",
    "proxy.routes[0]: has no condition": ROUTE + 'cell = "a"',
    "proxy.routes[0]: needs exactly one target": ROUTE + 'port = 2181\ncell = "a"\ntenant = "t"',
    'proxy.routes[0].cell: "c" is invalid: it must be one of the cells: a, b': ROUTE + 'port = 2181\ncell = "c"',
    "proxy.routes[0].port: 2182 is invalid: it must be a port of client.listen": ROUTE + 'port = 2182\ncell = "a"',
    "without its slash": ROUTE + 'port = 2181\ntenant = "/t"',
    "without a port or *": ROUTE + 'server_name = "*.example.org"\ncell = "a"',
    "attributes of a subject": ROUTE + 'certificate = "CN={app}"\ncell = "a"',
    "-nameopt RFC2253": ROUTE + 'certificate = "CN=app, O=x"\ncell = "a"',
    "server_name: needs a listener with TLS": ROUTE + 'server_name = "{tenant}.example.org"',
    "certificate: needs port 2181 to be a listener with client_ca": ROUTE + 'port = 2181\ncertificate = "O={tenant}"',
    "proxy.routes[1]: is never used": CELLS + '[[proxy.routes]]\nport = 2181\ncell = "a"\n' * 2,
}


@pytest.mark.parametrize("message", ERRORS)
def test_an_error_names_its_key(message):
    with pytest.raises(ConfigError, match=re.escape(message)):
        parse(tomllib.loads(ERRORS[message]))


def test_a_cell_has_its_own_secret_and_tls_or_else_those_of_the_file(tmp_path):
    pki = Pki(tmp_path)
    for name in ("all", "own"):
        (tmp_path / name).write_text(name * 10)
        (tmp_path / name).chmod(0o600)
    tls = {"certificate": str(pki.issue("proxy").pem), "ca": str(pki.ca)}
    own = {"proxy.cells.b.secret_file": str(tmp_path / "own"), "proxy.cells.b.tls": tls}
    config = parse(tomllib.loads(CELLS), {"proxy.secret_file": str(tmp_path / "all"), **own})
    a, b = (cell_config(config, name) for name in "ab")
    assert (a.proxy.upstream, a.proxy.secret_file, a.cluster.tls) == (("a:1",), str(tmp_path / "all"), None)
    assert (b.proxy.upstream, b.proxy.secret_file, b.cluster.tls.ca) == (("b:1",), str(tmp_path / "own"), tls["ca"])


@pytest.mark.parametrize(
    ("port", "server_name", "subject", "expected"),
    [
        (1, "billing.zk.example.org", "", Target(cell="first")),
        (2, "billing.zk.example.org", "OU=search", Target(tenant=b"billing")),
        (2, "a.billing.zk.example.org", "", Target()),
        (2, "billing-zk.example.org", "", Target()),
        (2, "", "CN=app,OU=search,O=Example", Target(tenant=b"search")),
        (2, "", "CN=app,OU=search,O=Other", Target()),
        (2, "", r"CN=x\,OU=search,O=Example", Target()),
        (3, "", r"CN=Doe\, J.", Target(tenant=b"fixed")),
        (2, "", r"CN=Doe\, J.", Target()),
    ],
)
def test_the_first_route_that_matches_counts(port, server_name, subject, expected):
    routes = [
        RouteConfig(port=1, cell="first"),
        RouteConfig(server_name="{tenant}.ZK.example.org."),
        RouteConfig(certificate="O=Example,OU={tenant}"),
        RouteConfig(port=3, certificate=r"CN=Doe\, J.", tenant="fixed"),
    ]
    caller = SimpleNamespace(
        port=port, server_name=server_name, subject=attributes_of(parse_name(subject)) if subject else []
    )
    assert Routes(routes).target(caller) == expected


def test_check_config_shows_the_routes_of_the_example():
    shown = " ".join(Znoded().ok("check-config", ROOT / "conf/proxy-cells.toml").split())
    assert "west 127.0.0.1:2988; unencrypted, no secret" in shown
    assert "port 2192 -> cell west port 2193 -> the cell of tenant billing any other connection -> cell east" in shown


def test_the_examples_of_the_page_are_usable(tmp_path):
    pki = Pki(tmp_path)
    tls = {"client.tls.certificate": str(pki.issue("proxy").pem), "client.tls.client_ca": str(pki.ca)}
    blocks = re.findall(r"```toml\n(.*?)```", (ROOT / "docs/operate/several-cells.md").read_text(), re.DOTALL)
    assert len(parse(tomllib.loads("".join(blocks)), tls).proxy.routes) == 4


def test_a_route_names_attributes_as_openssl_prints_them():
    name = parse_name("1.2.840.113549.1.9.1=#16056140622e63,O=Müller")
    caller = SimpleNamespace(port=1, server_name="", subject=attributes_of(name))
    texts = "emailAddress=a@b.c", r"O=M\C3\BCller", "emailAddress=x@b.c"
    cells = [Routes([RouteConfig(certificate=text, cell="a")]).target(caller).cell for text in texts]
    assert cells == ["a", "a", ""]
