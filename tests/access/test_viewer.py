"""Who a request to the admin listener is, by its header and its certificate, and what it may see."""

from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest
from twisted.logger import capturedLogs

from tests.access.callers import HOST, Request, basic
from tests.admin.harness import SUPER_DIGEST
from tests.support.pki import Pki
from znoded.access.auth import AuthFailed
from znoded.access.operator import TOKEN_FILE, OperatorAccess
from znoded.access.viewer import Viewer, Viewers
from znoded.config import parse
from znoded.tree.acl import SUPER, digest_id

TOKEN = b"0123456789abcdef"
AUTH = {"super_digest": SUPER_DIGEST, "sasl_users": {"app": "a:b", "ops": "o"}, "superusers": ["sasl:ops"]}
ANN = b"x509", b"CN=ann"


def digest(login):
    return b"digest", digest_id(login)


#: The identities that each header proves at the client ports.
HEADERS = {
    None: (),
    basic(b"bob:b"): (digest(b"bob:b"),),
    b" DIGEST bob:b ": (digest(b"bob:b"),),
    basic(b"app:a:b"): (digest(b"app:a:b"), (b"sasl", b"app")),
    basic(b"ops:a:b"): (digest(b"ops:a:b"),),
    basic(b"ops:o").replace(b"Basic", b" bASIC "): (digest(b"ops:o"), (b"sasl", b"ops"), SUPER),
    b"Digest super:test": (digest(b"super:test"), SUPER),
    b" BEARER  " + TOKEN: (SUPER,),
    basic(b":" + TOKEN): (SUPER,),
    basic(b"bob:" + TOKEN): (digest(b"bob:" + TOKEN),),
}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("viewer")
    (directory / TOKEN_FILE).write_bytes(TOKEN)
    pki, other = Pki(directory), Pki(directory, "other")
    ann, ops, revoked = map(pki.issue, ("ann", "ops", "revoked"))
    pki.revoke(revoked)
    tls = {"certificate": str(pki.issue("server").pem), "client_ca": str(pki.ca), "crl": str(pki.crl)}
    clients = {"ann": ann, "ops": ops, "revoked": revoked, "eve": other.issue("eve")}
    certificates = {name: each.certificate for name, each in clients.items()}
    return SimpleNamespace(data_dir=str(directory), tls=tls, other_ca=str(other.ca), **certificates)


def viewers_of(data_dir=None, **tables):
    config = parse(tables)
    return Viewers(lambda: config, OperatorAccess(data_dir, lambda: config.auth))


def outcome(method, *arguments, **options):
    try:
        return method(Request(*arguments, **options))
    except AuthFailed:
        return "refused"


def test_each_header_beside_each_access_setting(files):
    for require, skip_acl in product([[], ["sasl"], ["digest"], ["sasl", "ip"]], [False, True]):
        viewers = viewers_of(files.data_dir, auth=AUTH | {"require": require, "skip_acl": skip_acl})
        for header, proven in HEADERS.items():
            is_served = not require or {"ip", *(scheme.decode() for scheme, _ in proven)} & set(require)
            is_super = SUPER in proven or skip_acl
            address = b"ip", HOST.encode() + (b"" if is_super else b" (page)")
            expected = [
                Viewer((SUPER,) if is_super else proven) if is_served or SUPER in proven else "refused",
                proven if is_served else "refused",
                (address, *proven, *[SUPER] * skip_acl) if is_served else "refused",
            ]
            found = [outcome(method, header) for method in (viewers.of, viewers.as_client, viewers.writer)]
            assert found == expected, (require, skip_acl, header)


def test_refused_credentials_are_logged_with_their_reason_and_missing_ones_are_not(files):
    for data_dir, header, reason in [
        (files.data_dir, b"Bearer x" + TOKEN, "member"),
        (None, b"Bearer " + TOKEN, "proxy"),
        (None, basic(b"ops:o") + b"!", "base64"),
        (None, b"Other ops:o", "scheme"),
        (None, basic(b"ops:o").replace(b"Basic", b"Other"), "scheme"),
        (files.data_dir, b"Other " + TOKEN, "scheme"),
        (None, b"", "scheme"),
        (None, basic(b"bob:b"), "sasl.*auth.require"),
        (None, None, "sasl.*auth.require"),
    ]:
        with capturedLogs() as events, pytest.raises(AuthFailed, match=reason) as raised:
            viewers_of(data_dir, auth=AUTH | {"require": ["sasl"]}).of(Request(header))
        lines = [(each["host"], each["port"], str(raised.value) in each["what"]) for each in events]
        assert lines == [(*Request.peer, True)] * (header is not None)


def test_a_writers_identities_have_the_limit_of_a_connection():
    viewers = viewers_of(limits={"identity_bytes_per_connection": 1_500})
    logins = b"u" * 1_465 + b":p", b"u" * 1_466 + b":p"  # the scheme, the colon and the hash add 35
    assert [outcome(viewers.writer, basic(each)) == "refused" for each in logins] == [False, True]


def test_a_certificate_counts_if_a_client_port_would_accept_it(files):
    client = {"listen": [":2181"], "tls": files.tls | {"listen": [":2281"]}}
    api = {"listen": ":2381", "tls": {"certificate": files.tls["certificate"], "client_ca": files.other_ca}}
    for tables, accepted in [
        ({}, "ann revoked eve"),
        ({"client": client}, "ann"),
        ({"api": api}, "eve"),
        ({"client": client, "api": api}, "ann eve"),
    ]:
        viewers = viewers_of(**tables)
        for name in "ann", "revoked", "eve":
            proven = [(b"x509", f"CN={name}".encode())] * (name in accepted.split())
            assert outcome(viewers.as_client, basic(b"bob:b"), getattr(files, name)) == (digest(b"bob:b"), *proven)


@pytest.mark.parametrize("plain", ["127.0.0.1", "localhost"])
def test_a_caller_who_would_need_a_certificate_at_the_client_ports_needs_it_here(files, plain):
    client = {"listen": [f"tcp:2181:interface={plain}"], "tls": files.tls | {"listen": [":2281"]}}
    viewers = viewers_of(client=client, auth=AUTH | {"superusers": ["x509:CN=ops", "sasl:CN=ann"]})
    found = [outcome(viewers.of, None, each) for each in (None, files.eve, files.ann, files.ops)]
    assert found == ["refused", "refused", Viewer((ANN,)), Viewer((SUPER,))]
    assert outcome(viewers.as_client, None, files.ops) == ((b"x509", b"CN=ops"), SUPER)
    with pytest.raises(AuthFailed, match="--admin-cert"):
        viewers.writer(Request(basic(b"super:test")))
    assert outcome(viewers.of, to="127.0.0.1") == Viewer(())
    for change in (
        {"listen": [*client["listen"], ":2182"]},
        {"tls": files.tls | {"listen": [], "port_unification": True}},
    ):
        assert outcome(viewers_of(client=client | change).of) == Viewer(())


def test_the_ca_of_the_api_does_not_open_what_the_client_ports_protect(files):
    api = {"listen": ":2381", "tls": {"certificate": files.tls["certificate"], "client_ca": files.other_ca}}
    viewers = viewers_of(client={"listen": [], "tls": files.tls | {"listen": [":2281"]}}, api=api)
    assert [outcome(viewers.of, None, each) for each in (files.ann, files.eve)] == [Viewer((ANN,)), "refused"]


def test_a_certificate_that_cannot_be_checked_is_refused(files):
    config = parse({"api": {"listen": ":2381", "tls": files.tls}})
    config = replace(config, api=replace(config.api, tls=replace(config.api.tls, client_ca=f"{files.data_dir}/gone")))
    viewers = Viewers(lambda: config, OperatorAccess(None, config.auth))
    assert [outcome(viewers.of, None, each) for each in (files.ann, None)] == ["refused", Viewer(())]
