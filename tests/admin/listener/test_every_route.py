"""Every route, with every HTTP method and every kind of caller, on every kind of process."""

import base64
import json
import ssl
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPSConnection
from itertools import cycle, product

import pytest

from tests.admin.listener.access_rules import (
    CALLERS,
    DOWNLOADS,
    PROBES,
    PROTECTIONS,
    REFUSALS,
    WILDCARDS,
    may_call,
)
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.daemon.admin_routes import CELLS_ROUTES, ROUTES
from znoded.tree.acl import digest_id

pytestmark = pytest.mark.tier("servers")


METHODS = ("GET", "HEAD", "POST")
#: No route has these, so each caller tries only one of them.
OTHER_METHODS = ("PUT", "DELETE", "PATCH", "OPTIONS", "TRACE")
#: A standalone server always runs, for the proxies to follow.
CASES = {
    "certificate": ("standalone", "member", "proxy", "cells"),
    "open": ("standalone", "proxy"),
    "auth.require": ("member", "proxy"),
    "admin.require": ("standalone", "cells"),
}
#: The name of a znode, a value that clients may read, and one that only operators may.
NAME, VALUE, PRIVATE = b"name-of-a-znode", b"for-all-clients", b"for-its-owner"


def endpoint(port):
    return f'"tcp:{port}:interface=127.0.0.1"'


def b64(value):
    return base64.b64encode(value).decode()


class Deployment(ExitStack):
    """A standalone server, a proxy and a proxy with cells that follow it, and a cluster of one member."""

    def __init__(self, home, protection):
        super().__init__()
        self.protection = protection
        self.pki, other = Pki(home), Pki(home, "other")
        revoked = self.pki.issue("revoked")
        self.pki.revoke(revoked)
        self.pems = {
            "certificate": self.pki.issue("app").pem,
            "revoked certificate": revoked.pem,
            "certificate of another CA": other.issue("monitor").pem,
            "superuser's certificate": other.issue("ops").pem,
        }
        (home / "both.crt").write_bytes(self.pki.ca.read_bytes() + other.ca.read_bytes())
        feed, self.api_ports = free_port(), {"standalone": free_port(), "member": free_port()}
        own = {
            "standalone": f"proxy.listen = {endpoint(feed)}",
            "member": f'cluster.members.1.peer = "127.0.0.1:{free_port()}"',
            "proxy": f'proxy.upstream = ["127.0.0.1:{feed}"]',
            "cells": f'proxy.cells.one.upstream = ["127.0.0.1:{feed}"]',
        }
        self.processes = {
            kind: self._process(home, kind, toml)
            for kind, toml in own.items()
            if kind in ("standalone", *CASES[protection])
        }

    def _process(self, home, kind, own):
        is_proxy, certificate = kind in ("proxy", "cells"), f'certificate = "{self.pki.issue(kind).pem}"'
        optional = 'client_auth = "want", port_unification = true'
        lines = [
            own,
            'cluster.secret = "an-example-secret-for-members"',
            "client.drain_ms = 0",
            "admin.edit = true",
            'auth.sasl_users.app = "secret"',
            f'admin.tls = {{{certificate}, client_ca = "{home}/both.crt", {optional}}}',
        ]
        if not is_proxy:  # proxies inherit the rest
            lines += [f"api.listen = {endpoint(self.api_ports[kind])}", "api.tls_offloaded = true"]
            lines += [f'auth.super_digest = "{digest_id(b"super:pw").decode()}"', 'auth.superusers = ["x509:CN=ops"]']
            lines += ['words.allow = ["*"]', 'auth.require = ["sasl"]' * (self.protection == "auth.require")]
        if self.protection == "admin.require":
            lines += ['admin.require = ["sasl", "token"]']
        if self.protection == "certificate":
            trust = f'client_ca = "{self.pki.ca}", crl = "{self.pki.crl}"'
            lines += [
                "client.listen = []",
                f"client.tls = {{listen = [{endpoint(free_port())}], {certificate}, {trust}}}",
            ]
        (home / kind).mkdir()
        process = ServerProcess(home / kind, "\n".join(lines))
        process.has_plain_port = self.protection != "certificate"
        if is_proxy:
            process._plugin = lambda: ["znoded-proxy"]
        return process

    def start(self):
        for process in self.processes.values():
            process.launch()
            self.push(process)
        for process in self.processes.values():
            process.wait_until_it_serves()
        for kind in self.api_ports.keys() & self.processes.keys():
            self._fill(self.api_ports[kind])

    def _fill(self, port):
        """Through the native API."""
        owner = [{"scheme": "digest", "id": digest_id(b"owner:pw").decode(), "perms": ["read"]}]
        ops = [
            {"op": "create", "key": "/a", "value": b64(VALUE)},
            {"op": "create", "key": f"/a/{NAME.decode()}", "value": ""},
            {"op": "create", "key": "/private", "value": b64(PRIVATE), "acl": owner},
        ]
        headers = {"Content-Type": "application/json", "Authorization": "Basic " + b64(b"app:secret")}
        with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as api:
            api.request("POST", "/v1/txn", json.dumps({"then": ops}), headers)
            assert json.load(api.getresponse())["succeeded"]

    def connect(self, kind, caller):
        """A connection, and the headers of its requests."""
        process = self.processes[kind]
        if caller in self.pems:
            context = ssl.create_default_context(cafile=self.pki.ca)
            context.load_cert_chain(self.pems[caller])
            return HTTPSConnection("127.0.0.1", process.admin_port, timeout=60, context=context), {}
        token = (self.processes["member" if kind == "member" else "standalone"].data_dir / "operator-token").read_text()
        passwords = {"any password": b"app:guess", "SASL user": b"app:secret", "superuser": b"super:pw"}
        logins = {"token": f"Bearer {token.strip()}"} | {name: f"Basic {b64(each)}" for name, each in passwords.items()}
        headers = {"Authorization": logins[caller]} if caller in logins else {}
        return HTTPConnection("127.0.0.1", process.admin_port, timeout=60), headers


@pytest.fixture(scope="module", params=CASES)
def deployment(request, tmp_path_factory):
    with Deployment(tmp_path_factory.mktemp("routes"), request.param) as deployment:
        deployment.start()
        yield deployment


def ask(connection, headers, method, url):
    """The body is one that no route acts on, so that an operator changes nothing."""
    connection.request(method, url, '{"unknown": 1}' if method == "POST" else None, headers)
    response = connection.getresponse()
    return response.status, response.read()


def test_every_route_admits_whom_it_should_and_nobody_else(deployment):
    for kind in CASES[deployment.protection]:
        try_every_route(deployment, kind)


def test_a_revoked_certificate_reaches_no_route(deployment):
    for kind in CASES[deployment.protection]:
        connection, headers = deployment.connect(kind, "revoked certificate")
        with closing(connection), pytest.raises((ssl.SSLError, ConnectionError)):
            ask(connection, headers, "GET", "/readyz")


def try_every_route(deployment, kind):
    routes = (*ROUTES, *CELLS_ROUTES) if kind == "cells" else ROUTES
    declared = {(route.method, route.path) for route in routes}
    targets = [("", path) for path in sorted({route.path for route in routes} | {"/nothing"})]
    targets += [("/cells/one", route.path) for route in ROUTES if kind == "cells"]
    for caller, other_method in zip(sorted(CALLERS), cycle(OTHER_METHODS)):
        connection, headers = deployment.connect(kind, caller)
        is_client = may_call(deployment.protection, kind, caller, "GET", "/znode")
        seen = b""
        with closing(connection):
            for (prefix, path), method in product(dict.fromkeys(targets), (*METHODS, other_method)):
                url = f"{prefix}{WILDCARDS.get(path, path)}"
                status, body = ask(connection, headers, method, f"{url}?path=/a&interval_ms=1")
                case = kind, caller, method, url, status, body[:200]
                code = json.loads(body)["code"] if status >= 400 and method != "HEAD" else ""
                assert status < 500, case
                assert (code in REFUSALS) == (status in (401, 403)) or method == "HEAD", case
                as_method = "GET" if method == "HEAD" and path not in DOWNLOADS else method
                if (as_method, path) not in declared:
                    assert status in (401, 404, 405, 421), case
                elif not may_call(deployment.protection, kind, caller, as_method, path):
                    is_absent = status == 421 or (status, kind, path) == (404, "standalone", "/members")
                    assert status in (401, 403) or is_absent, case
                else:
                    is_unknown_here = status == 401 and not may_call(deployment.protection, kind, caller, "GET", "/")
                    assert status not in (401, 403, 405) or (is_unknown_here and path not in PROBES), case
                seen += body
                if method == "GET" and path.startswith(("/znode", "/ui/api")):
                    seen += ask(connection, headers, method, f"{url}?path=/private")[1]
        is_operator = may_call(deployment.protection, kind, caller, "POST", "/sessions/expire")
        shown = [secret in seen or b64(secret).encode() in seen for secret in (NAME, VALUE, PRIVATE)]
        assert shown == [is_client, is_client, is_operator], caller
    assert "Traceback" not in deployment.processes[kind].log_path.read_text()


def test_bad_parameters_and_bodies_are_refused_without_a_traceback(deployment):
    kind = CASES[deployment.protection][0]
    names = ("path", "revision", "after", "limit", "before", "id", "to", "zxid", "offset", "filter", "locate", "cell")
    connection, headers = deployment.connect(kind, "token")
    with closing(connection):
        for route, value in product((*ROUTES, *CELLS_ROUTES), ("", "-1", "%ff%00", "9" * 600, "/a/../", "0x")):
            for query in "&".join(f"{name}={value}" for name in names), f"path=/a&after={value}&filter={value}":
                url = route.path.replace("*", value or "%0a")
                connection.request(route.method, f"{url}?{query}&interval_ms=1", b"\xff[" + value.encode(), headers)
                response = connection.getresponse()
                assert response.status < 500, (url, query, response.read())
                response.read()
    assert "Traceback" not in deployment.processes[kind].log_path.read_text()


def test_changes_and_downloads_are_logged_with_their_caller(deployment):
    callers = {"token": "the operator token", "superuser": "'digest:super'", "superuser's certificate": "'x509:CN=ops'"}
    kind = CASES[deployment.protection][0]
    log_path = deployment.processes[kind].log_path
    for caller, name in callers.items():
        if caller in PROTECTIONS[deployment.protection][0]:
            connection, headers = deployment.connect(kind, caller)
            with closing(connection):
                for method, url in ("GET", "/backup?by"), ("POST", "/sessions/expire?id=1"):
                    ask(connection, headers, method, url)
                    line = f"admin request {method} '{url}' by {name} at 127.0.0.1"
                    wait_until(lambda line=line: line in log_path.read_text())
    assert "super:pw" not in log_path.read_text()
    assert "'/znode" not in log_path.read_text()
