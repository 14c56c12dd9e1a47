"""Kerberos logins by SASL GSSAPI and by HTTP Negotiate, with a stand-in for the library."""

import base64
import json
import os
import sys
import threading
from dataclasses import replace

import pytest

from tests.access.callers import Connection, Request, basic
from tests.access.gssapi_stand_in import PROOF, Gssapi, signed, ticket
from tests.support.blocking_threads import blocking_threads
from znoded.access.auth import AuthFailed, sasl_step
from znoded.access.kerberos import KerberosFailure, accept_negotiate, negotiate_header, prepare
from znoded.access.operator import OperatorAccess
from znoded.access.sasl import SaslFailure
from znoded.access.viewer import Viewers
from znoded.config import AuthConfig, parse
from znoded.config.kerberos import KerberosConfig
from znoded.tree.acl import SUPER

ANN, OPS = "ann@EXAMPLE.ORG", "ops@EXAMPLE.ORG"
ZOOKEEPER, HTTP, LOWER_HTTP, OTHER = SERVICES = [
    f"{each}/zk1@EXAMPLE.ORG" for each in ("zookeeper", "HTTP", "http", "HTTPS")
]
NO_LAYER = signed(b"\1\0\0\0")
#: A ticket's fields that both protocols refuse, by a word of the reason.
REFUSED = {
    "anonymous": {"client": "WELLKNOWN/ANONYMOUS@WELLKNOWN:ANONYMOUS"},
    "a/b/c@EXAMPLE.ORG": {"client": "a/b/c@EXAMPLE.ORG"},
    "mechanism": {"mech": "1.3.6.1.4.1.311.2.2.10"},
    r"HTTP/two\\nlines": {"service": "HTTP/two\nlines"},
    "Kerberos": {"pending": True},
}


@pytest.fixture(autouse=True)
def gssapi(monkeypatch):
    monkeypatch.setitem(sys.modules, "gssapi", library := Gssapi())
    return library


@pytest.fixture(scope="module")
def kerberos(tmp_path_factory):
    keytab = tmp_path_factory.mktemp("kerberos") / "keytab"
    keytab.write_text(json.dumps(SERVICES))
    return KerberosConfig(str(keytab), ZOOKEEPER, remove_realm=True)


def log_in(kerberos, *tokens, **keys):
    """The server's tokens, and the identities after the last."""
    connection, config, answers = Connection(), AuthConfig(kerberos=kerberos, superusers=("sasl:ops",), **keys), []
    for token in tokens:
        assert connection.identities == ()
        answers.append(sasl_step(connection, token, config))
    return answers, connection.identities


def negotiate(client, service=HTTP, **flags):
    return base64.b64encode(ticket(client, service, **flags))


def test_a_client_is_who_its_ticket_says_after_it_has_chosen_no_security_layer(kerberos):
    for choice in NO_LAYER, signed(b"\1\4\2\4ops"):  # and the same ticket may come again
        assert log_in(kerberos, ticket(ANN, ZOOKEEPER), choice) == ([NO_LAYER, None], ((b"sasl", b"ann"),))
    mutual = ticket(OPS, ZOOKEEPER, "1.2.840.48018.1.2.2", mutual=True)
    assert log_in(kerberos, mutual, b"", NO_LAYER) == ([PROOF, NO_LAYER, None], ((b"sasl", b"ops"), SUPER))


def test_sasl_refuses_a_bad_ticket_or_choice_with_the_reason(kerberos):
    for reason, fields in (REFUSED | {HTTP: {"service": HTTP}, "unsupported": {"spnego": True}}).items():
        with pytest.raises(KerberosFailure, match=reason):
            log_in(kerberos, ticket(**{"client": ANN, "service": ZOOKEEPER} | fields), NO_LAYER)
    for choice in b"\2\1\1\1", b"\7\0\0\0", b"\0\0\0\0", b"\1\0\0", b"":
        with pytest.raises(KerberosFailure, match="layer"):
            log_in(kerberos, ticket(ANN, ZOOKEEPER), signed(choice))
    with pytest.raises(KerberosFailure, match="ticket.*Integrity"):
        log_in(kerberos, ticket(ANN, ZOOKEEPER), b"\1\0\0\0")


def test_a_token_may_have_128_kib(kerberos):
    assert log_in(kerberos, ticket(ANN, ZOOKEEPER).ljust(131_072))[0] == [NO_LAYER]
    with pytest.raises(KerberosFailure, match="131073.*131072"):
        log_in(kerberos, ticket(ANN, ZOOKEEPER).ljust(131_073))


def test_without_a_principal_any_of_the_keytab_will_do(kerberos):
    assert log_in(replace(kerberos, principal=None), ticket(ANN, OTHER), NO_LAYER)[1] == ((b"sasl", b"ann"),)


def test_the_first_token_chooses_the_mechanism(kerberos):
    users = {"bob": "b"}
    assert b"nonce" in log_in(kerberos, b"", sasl_users=users)[0][0]
    assert log_in(kerberos, ticket(ANN, ZOOKEEPER), sasl_users=users)[0] == [NO_LAYER]
    with pytest.raises(SaslFailure, match="DIGEST-MD5"):
        log_in(kerberos, b"")
    with pytest.raises(SaslFailure, match="DIGEST-MD5"):
        log_in(None, ticket(ANN, ZOOKEEPER), sasl_users=users)


def test_only_the_default_realm_is_removed_and_the_key_overrides_the_librarys(kerberos, gssapi):
    for gssapi.realm, key, names in [
        ("A", None, [b"ann", b"ann@B"]),
        ("A", "B", [b"ann@A", b"ann"]),
        ("", None, [b"ann@A", b"ann@B"]),
    ]:
        gssapi.replay_cache.clear()
        config = replace(kerberos, default_realm=key)
        assert [accept_negotiate(negotiate(f"ann@{realm}"), config)[0] for realm in "AB"] == names


def test_a_start_checks_the_keytab_and_names_the_krb5_conf(kerberos, monkeypatch):
    monkeypatch.setenv("KRB5_CONFIG", "inherited")
    for path in None, "own.conf":
        prepare(replace(kerberos, krb5_conf=path))
        assert os.environ["KRB5_CONFIG"] == (path or "inherited")
    with pytest.raises(KerberosFailure, match=f"{kerberos.keytab}.*zookeeper/zk2"):
        prepare(replace(kerberos, principal="zookeeper/zk2"))


def test_negotiate_takes_a_ticket_for_an_http_principal_once(kerberos):
    assert accept_negotiate(negotiate(ANN, LOWER_HTTP), kerberos) == (b"ann", b"")
    assert accept_negotiate(negotiate(OPS, spnego=True, mutual=True), kerberos) == (b"ops", base64.b64encode(PROOF))
    refused = {reason: negotiate(**{"client": ANN} | fields) for reason, fields in REFUSED.items()} | {
        "replay": negotiate(ANN, LOWER_HTTP),
        ZOOKEEPER: negotiate(ANN, ZOOKEEPER),
        OTHER: negotiate(ANN, OTHER),
        "base64": negotiate(ANN) + b"!",
        "ticket.*empty": b"",
        "Kerberos token": b"AAAA",
    }
    for reason, credentials in refused.items():
        with pytest.raises(KerberosFailure, match=reason):
            accept_negotiate(credentials, kerberos)


@pytest.mark.parametrize(("timeout_ms", "takes_s", "expected"), [(100, 600, "timed out"), (3_600_000, 3, "ann")])
def test_a_slow_login_waits_until_its_timeout(kerberos, gssapi, monkeypatch, timeout_ms, takes_s, expected):
    config, ended, credentials = replace(kerberos, timeout_ms=timeout_ms), threading.Event(), gssapi.Credentials

    def slow_credentials(**arguments):
        ended.wait(takes_s)
        return credentials(**arguments)

    gssapi.Credentials = slow_credentials
    with blocking_threads(monkeypatch):
        try:
            outcome = accept_negotiate(negotiate(ANN), config)[0].decode()
        except KerberosFailure as failure:
            outcome = str(failure)
        finally:
            ended.set()
    assert outcome.startswith(expected)


def test_a_command_sends_the_users_ticket_for_the_host(gssapi):
    assert negotiate_header("zk1") == "Negotiate " + negotiate(ANN).decode()
    gssapi.user = None
    with pytest.raises(KerberosFailure, match="HTTP/zk1.*No Kerberos credentials"):
        negotiate_header("zk1")


def test_the_admin_listener_accepts_a_requests_ticket_once_for_all_its_checks(kerberos):
    config = replace(parse({}), auth=AuthConfig(kerberos=kerberos, superusers=("sasl:ops",), require=("sasl",)))
    viewers = Viewers(lambda: config, operators := OperatorAccess(None, config.auth))
    ann, ops = Request(b"Negotiate " + negotiate(ANN, mutual=True)), Request(b" negotiate  " + negotiate(OPS))
    assert [viewers.of(each).identities for each in (ann, ops)] == [((b"sasl", b"ann"),), (SUPER,)]
    assert viewers.as_client(ops) == ((b"sasl", b"ops"), SUPER)
    assert (ann.sent, ops.sent) == ({b"www-authenticate": b"Negotiate " + base64.b64encode(PROOF)}, {})
    with pytest.raises(AuthFailed, match="replay"):
        viewers.of(Request(b"Negotiate " + negotiate(OPS)))
    assert [operators.ticket_identities(Request(each)) for each in (None, basic(b"ops:o"))] == [(), ()]
    assert OperatorAccess(None, AuthConfig()).ticket_identities(ops) == ()
