"""Profiles: where they are, what they may hold, and what goes before them."""

import os

import pytest

from tests.cli.running import Znoded
from znoded.cli.connection.options import connection_of


@pytest.fixture
def profile(tmp_path, monkeypatch):
    for name in [each for each in os.environ if each.startswith("ZNODED_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "znoded").mkdir()
    return tmp_path / "znoded" / "prod.toml"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_profile_by_name_or_by_path(profile, encoding):
    text = "hosts = ['a:1', ' b:2/app']\ntls-ca = 'pki/ca.crt'\ntls_cert = '~/own'\ntimeout = 3\ntls = true\n"
    profile.write_text(text, encoding, newline="\r\n")
    for name in "prod", str(profile):
        found = connection_of({"profile": name})
        assert (found.hosts, found.timeout_s, found.tls) == ("a:1,b:2/app", 3, True)
        assert (found.tls_ca, found.tls_cert) == (str(profile.parent / "pki/ca.crt"), os.path.expanduser("~/own"))


def test_flags_go_before_the_profile_and_that_before_variables(profile, monkeypatch, capsys):
    profile.write_text("hosts = 'a:1'\ntls_ca = '/ca'\ntls_cert = '/cert'\ntls_key = '/key'")
    for name, value in {"PROFILE": "prod", "TLS_CA": "/other", "AUTH": "digest:a:b"}.items():
        monkeypatch.setenv(f"ZNODED_{name}", value)
    found = connection_of({"hosts": "b:2", "tls_cert": "/own"})
    assert (found.hosts, found.tls_ca, found.tls_cert, found.tls_key) == ("b:2", "/ca", "/own", None)
    assert (found.auth, capsys.readouterr().err) == ("digest:a:b", "")
    monkeypatch.setenv("ZNODED_HOSTS", "a:1,c:3")
    found = connection_of({})
    assert (found.hosts, found.auth, capsys.readouterr().err) == ("a:1", "digest:a:b", "")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("", "names no cluster"),
        ("hosts = a:1", "not TOML"),
        ("host = 'a:1'", "did you mean hosts?"),
        ("[prod]\nhosts = 'a:1'", "unknown key 'prod'"),
        ("hosts = []", "not empty"),
        ("hosts = ','", "not empty"),
        ("hosts = 2181", "must be a text"),
        ("tls = 'no'", "true or false"),
        ("timeout = 'soon'", "timeout: "),
        ("cluster_id = 'prod'", "32 hexadecimal digits"),
        ("tls_ca = 'a'\ntls-ca = 'b'", "given twice"),
    ],
)
def test_a_mistake_is_named_with_its_file(profile, text, cause):
    profile.write_text(text)
    message = Znoded().fails("ls", "--profile", "prod")
    assert (str(profile) in message, cause in message) == (True, True), message


@pytest.mark.parametrize("name", ["prd", ""])
def test_an_unknown_profile_lists_the_others(profile, name):
    profile.touch()
    assert "the profiles are prod" in Znoded().fails("--profile", name, "members", "remove", 1)


def test_the_installed_servers_file_is_the_profile_unless_another_server_may_be_meant(profile, scripted, monkeypatch):
    directory = profile.parent
    Znoded().ok("certs", directory, "--hosts", "shared+zk1+other")
    (directory / "operator-token").touch()
    files = "certificate = 'member-1.crt', private_key = 'member-1.key', client_ca = 'ca.crt'"
    text = f"member = 1\ndata_dir = '.'\ncluster.members.1.peer = 'zk1:1'\nclient.tls = {{listen = [':7'], {files}}}\n"
    profile.write_text(f"{text}client.listen = []")
    for module in "options", "server_profile":
        monkeypatch.setattr(f"znoded.cli.connection.{module}.INSTALLED", str(profile))
    found = connection_of({})
    paths = [str(directory / name) for name in ("ca.crt", "member-1.crt", "member-1.key", "")]
    assert [found.hosts, found.tls_ca, found.tls_cert, found.tls_key, found.token_dir] == ["zk1:7", *paths]
    assert (found.is_implied, connection_of({"hosts": "a:1"}).profile) == (True, None)
    for scripted.words in {2181: {}}, {2181: TimeoutError()}, {8080: TimeoutError()}:
        assert connection_of({}).profile is None, scripted.words
    scripted.words = {}
    profile.write_text(f"{text}client.listen = [':2181']")
    assert connection_of({}).profile is None
    profile.write_text("client.listen = []")
    assert "[client.tls]" in Znoded().fails("ls", "--profile", profile)


def test_the_variable_for_tls_is_a_truth_value(profile, monkeypatch):
    for text, uses_tls in ("1", True), ("0", False), ("false", False):
        monkeypatch.setenv("ZNODED_TLS", text)
        assert connection_of({"hosts": "a:1"}).uses_tls == uses_tls
