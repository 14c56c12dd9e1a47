"""Both Python libraries reach a server with mutual TLS and a login by a profile, and name the cause of a refusal."""

import asyncio
import json
import os
import pickle
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from kazoo.exceptions import AuthFailedError, SessionClosedRequireSaslError
from kazoo.handlers.threading import KazooTimeoutError
from twisted.internet.defer import Deferred
from twisted.internet.epollreactor import EPollReactor
from twisted.internet.ssl import Certificate, optionsForClientTLS

from tests.support.pki import PASSWORD, Pki
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.client import ApiError, HandshakeRefused
from znoded.client.asyncio_io import asyncio_client
from znoded.client.twisted_io import twisted_client
from znoded.common.word_client import IDENTITY_REQUEST, send_word
from znoded.recipes import CachedConfig, Discovery, FencedElection, FencedLock, Profile, Registration, kazoo_client
from znoded.testing import Server
from znoded.testing.ports import free_port

pytestmark = pytest.mark.tier("ci")


LOGIN = "sasl:app:secret"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    pki, other = (Pki(tmp_path_factory.mktemp(name), name) for name in ("ca", "other"))
    hosts = f"127.0.0.1:{free_port()}"
    tls = {"certificate": (pem := str(pki.issue("member").pem)), "private_key": pem, "client_ca": str(pki.ca)}
    auth = {"require": ["sasl"], "sasl_users": {"app": "secret"}}
    with Server({"auth": auth, "client": {"tls": {"listen": [hosts], **tls}}, "api": {"tls": tls}}) as server:
        app = pki.issue("app")
        keys = {"hosts": hosts, "api": server.api_hosts, "auth": LOGIN, "tls_ca": pki.ca, "tls_cert": app.pem}
        yield SimpleNamespace(server=server, pki=pki, other=other, app=app, keys=keys)


@pytest.fixture
def profile(site, tmp_path):
    """Writes a profile that works, with these keys changed or removed."""

    def write(**changes):
        keys = {key: value for key, value in (site.keys | changes).items() if value is not None}
        (path := tmp_path / "app.toml").write_text(
            "".join(f"{k} = {json.dumps(v, default=str)}\n" for k, v in keys.items())
        )
        return path

    return write


def with_recipes(cluster):
    with FencedLock(cluster, "/lock").acquire(WAIT_TIMEOUT_S) as lease:
        return lease.token


async def lock_once(client):
    async with client, await client.lock(await client.session(), "/lock") as held:
        return held.token


def with_asyncio(cluster, **options):
    return asyncio.run(lock_once(asyncio_client(cluster, patience_s=WAIT_TIMEOUT_S, **options)))


def with_twisted(cluster, **options):
    reactor, results = EPollReactor(), []
    reactor._registerAsIOThread = False
    client = twisted_client(reactor, cluster, patience_s=WAIT_TIMEOUT_S, **options)
    run = partial(Deferred.fromCoroutine, lock_once(client))
    reactor.callLater(0, lambda: run().addBoth(results.append).addBoth(lambda _: reactor.stop()))
    reactor.run(installSignalHandlers=False)
    return results[0] if isinstance(results[0], int) else results[0].raiseException()


each_library = pytest.mark.parametrize("library", [with_recipes, with_asyncio, with_twisted])
REFUSED = {with_recipes: ConnectionError, with_asyncio: HandshakeRefused, with_twisted: HandshakeRefused}


@each_library
def test_a_profile_is_a_path_a_text_or_a_name(library, profile, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "znoded").mkdir()
    shutil.copy(path := profile(), tmp_path / "znoded/prod.toml")
    tokens = [library(each) for each in (path, str(path), Profile("prod"))]
    assert tokens == sorted(set(tokens))


@each_library
@pytest.mark.parametrize("kind", ["pkcs12", "encrypted_pem"])
def test_a_locked_key_opens_by_its_file_and_by_no_variable(library, kind, site, profile, tmp_path, monkeypatch):
    store = getattr(site.app, kind)()
    monkeypatch.setenv("ZNODED_TLS_PASSWORD", PASSWORD)
    with pytest.raises(ValueError, match="app.toml: cannot load tls_cert: .*; tls_password_file gives the password"):
        library(profile(tls_cert=store))
    (tmp_path / "password").write_text(PASSWORD + "\n")
    assert library(profile(tls_cert=store, tls_password_file="password"))


@each_library
def test_a_failed_handshake_names_its_cause(library, site, profile):
    for changes, cause in [
        ({"tls_ca": site.other.ca}, r"its certificate is not accepted \(tls_ca"),
        ({"tls_cert": site.other.issue("app").pem}, "your client certificate is not from a CA that it trusts"),
        ({"tls_cert": site.pki.issue("old", days=-1).pem}, "your client certificate has expired"),
        ({"tls_cert": None}, "it requires a client certificate"),
        ({"tls_cert": None, "tls_ca": None}, "it requires TLS; pass a profile"),
    ]:
        with pytest.raises(REFUSED[library], match=cause):
            library(profile(**changes))


def test_the_start_of_a_kazoo_client_names_the_cause(site, profile):
    with pytest.raises(ConnectionError, match="not accepted"):
        kazoo_client(profile(tls_ca=site.other.ca)).start(WAIT_TIMEOUT_S)
    with pytest.raises(KazooTimeoutError, match="within 0.5 s"):
        kazoo_client(f"127.0.0.1:{free_port()}").start(0.5)


def test_a_sasl_login_at_a_server_without_sasl_is_refused(znoded_server, profile):
    with pytest.raises(AuthFailedError, match="has no SASL users"):
        with_recipes(profile(hosts=znoded_server.hosts, tls_ca=None, tls_cert=None))


def test_twisteds_own_tls_names_its_cause_too(site):
    def options(pki):
        return optionsForClientTLS("localhost", Certificate.loadPEM(pki.ca.read_bytes()))

    for pki, cause in (site.other, "its certificate is not accepted"), (site.pki, "it requires a client certificate"):
        with pytest.raises(HandshakeRefused, match=cause):
            with_twisted(site.keys["api"], tls=options(pki))


def test_the_systems_cas_are_not_trusted_beside_the_profiles(site, profile, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(site.pki.ca))
    with pytest.raises(ConnectionError, match="not accepted"):
        with_recipes(profile(tls_ca=site.other.ca))


@each_library
def test_one_bad_server_of_two_is_no_refusal(library, site, profile):
    dead = f"127.0.0.1:{free_port()}"
    assert library(profile(hosts=[site.keys["hosts"], dead], api=[dead, site.keys["api"]]))


@each_library
def test_a_wrong_or_missing_login_is_raised(library, profile):
    for auth, error in ("sasl:app:wrong", AuthFailedError), (None, SessionClosedRequireSaslError):
        with pytest.raises(error if library is with_recipes else ApiError, match="login|auth"):
            library(profile(auth=auth))


def test_an_argument_replaces_the_profiles_login(profile):
    assert with_asyncio(profile(auth="sasl:app:wrong"), user=("app", "secret"))


def test_every_recipe_takes_a_profile(profile):
    path = profile(timeout="7s")
    with Registration(path, "/services/a", "192.0.2.1", 1), Discovery(path, "/services/a") as found:
        assert [each.port for each in found.instances] == [1]
        with pickle.loads(pickle.dumps(CachedConfig(path, "/services"))) as config:
            assert "a" in config.value
    election = FencedElection(path, "/election", "me")
    with election.campaign(WAIT_TIMEOUT_S) as lease:
        assert lease.session_timeout_s == 7
        assert election.leader() == next(election.observe()) == ("me", lease.token)


def test_a_renewed_certificate_is_used_at_the_next_connection_and_a_broken_one_is_not(site, profile, tmp_path):
    own = Path(shutil.copy(site.other.issue("app").pem, tmp_path / "own.pem"))
    client = kazoo_client(profile(tls_cert=own))
    client.start_async()
    try:
        shutil.copy(site.app.pem, own)
        wait_until(lambda: client.connected)
        client.exists("/")  # the login is over: Kazoo takes a disconnect during SASL for a refusal
        own.write_text("cut short")
        site.server.disconnect_clients()
        assert with_recipes(client)
    finally:
        client.stop()
        client.close()


def test_only_the_cluster_with_the_profiles_id_is_used(site, profile):
    answer = send_word(("127.0.0.1", site.server.port), IDENTITY_REQUEST, WAIT_TIMEOUT_S)
    assert with_recipes(profile(cluster_id=json.loads(answer)["cluster_id"].upper()))
    with pytest.raises(ConnectionError, match=f"the profile's cluster_id is {'0' * 32}"):
        with_recipes(profile(cluster_id="0" * 32))


FORKS = """
import os, sys, time
from znoded.recipes import CachedConfig, FencedLock, kazoo_client

(client := kazoo_client(sys.argv[1])).start()
client.ensure_path("/forked")
lock = FencedLock(sys.argv[1], "/lock")
configs = [CachedConfig(each, "/forked").start() for each in (sys.argv[1], client)]
if not os.fork():
    with lock as lease:
        lease.guarded().create("/forked/child").commit()
    while not all("child" in each.value for each in configs):
        time.sleep(0.05)
    os._exit(0)
sys.exit(os.wait()[1])
"""


def test_a_forked_child_connects_by_the_profile(profile):
    environment = os.environ | {"ZNODED_PROFILE": "/missing.toml", "ZNODED_AUTH": "sasl:app:wrong"}
    subprocess.run([sys.executable, "-c", FORKS, profile()], env=environment, check=True, timeout=WAIT_TIMEOUT_S)


@pytest.mark.parametrize(
    ("library", "changes", "cause"),
    [
        (with_recipes, {"hosts": None}, "add hosts ="),
        (with_recipes, {"hosts": "https://a:1"}, "it is a URL"),
        (with_recipes, {"auth": "app:"}, "auth: expected digest"),
        (with_recipes, {"data_dir": "data"}, "only for commands"),
        (with_recipes, {"tls_ca": "missing.crt"}, "cannot load tls_ca: .*missing.crt"),
        (with_recipes, {"tls_crt": "a"}, "did you mean tls_cert"),
        (with_recipes, {"client.listen": "a"}, "a server's configuration"),
        (with_asyncio, {"api": None}, "add api ="),
        (with_asyncio, {"api": "a"}, "HOST:PORT of an API listener"),
        (with_asyncio, {"hosts": "a:1/prod"}, "chroot"),
        (with_asyncio, {"cluster_id": "0" * 32}, "shows no cluster id"),
        (with_asyncio, {"auth": "kerberos"}, "takes one login"),
        (with_asyncio, {"add_auth": ["digest:a:b"]}, "takes one login"),
    ],
)
def test_a_profile_that_a_library_cannot_follow_is_refused(library, changes, cause, profile):
    with pytest.raises(ValueError, match=f"^profile .*app.toml: .*{cause}"):
        library(profile(**changes))


def test_a_chroot_that_ends_in_toml_is_no_profile():
    assert kazoo_client("127.0.0.1:2181/app.toml").chroot == "/app.toml"
