"""Listeners and errors in the operator's files are recognized whatever their text looks like."""

import click
import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
    pkcs12,
)
from cryptography.x509 import load_pem_x509_certificate

from tests.cli.running import Znoded
from znoded.cli.connection.tls_settings import TlsSettings
from znoded.config.values import bind_addresses
from znoded.deploy.init.cluster_directory import read_cluster
from znoded.profiles.tls_settings import Store


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    path = tmp_path_factory.mktemp("init") / "prod"
    Znoded().ok("init", path, "--hosts", "127.0.0.1")
    return path


def test_listeners_are_parsed_as_the_server_does():
    listen = ["unix:/run/2181", "tcp:21810:backlog=2181", "[::1]:1", "tcp:2:interface=zk2181", "", 5]
    assert bind_addresses(listen) == [(21810, ""), (1, "::1"), (2, "zk2181")]
    assert bind_addresses(":3") == [(3, "")]


def test_only_a_missing_file_is_left_to_the_servers(directory):
    text = (directory / "cluster.toml").read_text()
    assert read_cluster(directory, text + 'cluster.secret_file = "/missing"\n').members
    (directory / "zoo.cfg").write_text("dynamicConfigFile=/missing")
    assert read_cluster(directory, f'{text}migrate.zoo_cfg = "{directory}/zoo.cfg"\n').members
    with pytest.raises(click.ClickException, match=r"admin\.optional"):
        read_cluster(directory, text + 'admin.optional = "No such file or directory"\n')


@pytest.mark.parametrize(("line", "is_advised"), [("[settings.admin]", True), ("admin.optional = yes", False)])
def test_only_a_second_admin_table_gets_that_advice(directory, line, is_advised):
    with pytest.raises(click.ClickException) as raised:
        read_cluster(directory, (directory / "cluster.toml").read_text() + line)
    assert ("admin.KEY" in raised.value.message) == is_advised


def test_a_tls_error_names_the_option_at_fault_and_no_password_without_cause(directory):
    ca = Store("--tls-ca", str(next(directory.rglob("ca.crt"))), "CA_PASSWORD")
    own = Store("--tls-cert", f"{ca.path}.password", "PASSWORD")
    with pytest.raises(click.ClickException, match="^cannot load --tls-cert: [^;]*$"):
        TlsSettings(ca, own).context()
    with pytest.raises(click.ClickException, match="^cannot load --tls-ca: [^;]*$"):
        TlsSettings(ca._replace(password_file="/missing"), own).context()


@pytest.mark.parametrize("kind", ["pem", "pkcs12"])
def test_a_locked_key_names_the_variable_that_opens_it(directory, tmp_path, monkeypatch, kind):
    path, encryption = next(directory.rglob("admin.crt")), BestAvailableEncryption(b"secret")
    pem, key = path.read_bytes(), load_pem_private_key(path.with_suffix(".key").read_bytes(), None)
    stores = {
        "pem": pem + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption),
        "pkcs12": pkcs12.serialize_key_and_certificates(None, key, load_pem_x509_certificate(pem), None, encryption),
    }
    (tmp_path / kind).write_bytes(stores[kind])
    settings = TlsSettings(Store("--tls-ca", None, "OF_CA"), Store("--tls-cert", str(tmp_path / kind), "OF_KEY"))
    with pytest.raises(click.ClickException, match="OF_KEY gives the password"):
        settings.context()
    monkeypatch.setenv("OF_KEY", "secret")
    assert settings.context().check_hostname


def test_a_file_of_the_wrong_kind_is_named(memory_server, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Znoded().ok("certs", ".", "--hosts", "a")
    for options, named in [
        ("--tls-ca admin.key", ["admin.key"]),
        ("--tls-cert client.key --tls-key admin.key", ["client.key"]),
        ("--tls-cert client.crt --tls-key admin.crt", ["admin.crt"]),
        ("--tls-cert client.crt --tls-key admin.key", ["client.crt", "admin.key"]),
    ]:
        error = Znoded(memory_server.address).fails("ls", "--tls-ca", "ca.crt", *options.split())
        assert [each for each in options.split()[1::2] if each in error] == named, error
