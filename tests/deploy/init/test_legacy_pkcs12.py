"""`znoded certs --legacy-pkcs12`: the stores' older encoding, which the directory remembers."""

from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import pkcs12

from tests.deploy.init.directory import contents, run
from znoded.common.key_stores import load_keys, load_trusted

pytestmark = pytest.mark.tier("ci")


#: Object identifiers, in DER.
TRIPLE_DES, SHA1, PBES2 = map(bytes.fromhex, ("2a864886f70d010c0103", "06052b0e03021a", "2a864886f70d01050d"))


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def legacy_stores():
    stores = {path.stem: path.read_bytes() for path in Path().rglob("*.p12")}
    return {name for name, each in stores.items() if TRIPLE_DES in each and SHA1 in each and PBES2 not in each}


def test_the_encoding_of_an_existing_cluster_lasts_until_it_is_undone():
    assert (run("init . --hosts a"), legacy_stores()) == (0, set())
    before = contents(Path())
    assert run("certs . --legacy-pkcs12") == 0
    changed = {str(path) for path, _ in contents(Path()).items() ^ before.items()}
    assert changed == {"admin.p12", "app.p12", "ca.p12", "pkcs12.legacy"}
    for command in (
        "init . --clients late",
        "certs . --renew",
        "certs . --new-ca trust",
        "init . --update",
        "certs . --new-ca sign",
        "certs . --new-ca finish",
    ):
        assert (run(command), legacy_stores()) == (0, {"admin", "app", "ca", "late"}), command
    store = pkcs12.load_pkcs12(Path("app.p12").read_bytes(), Path("app.password").read_bytes())
    assert store.cert.certificate == x509.load_pem_x509_certificate(Path("app.crt").read_bytes())
    assert load_keys("app.p12", Path("app.password").read_text())
    assert load_trusted("ca.p12", "changeit") == x509.load_pem_x509_certificates(Path("ca.crt").read_bytes())
    assert (run("certs . --no-legacy-pkcs12"), legacy_stores()) == (0, set())


def test_missing_stores_are_made():
    assert run("certs . --hosts a") == 0
    assert (run("certs . --legacy-pkcs12"), legacy_stores()) == (0, {"admin", "ca", "client"})


def test_a_store_without_its_key_is_kept_and_named(capsys):
    assert run("certs . --hosts a --pkcs12") == 0
    Path("client.key").unlink()
    assert (run("certs . --legacy-pkcs12"), legacy_stores()) == (0, {"admin", "ca"})
    assert "client.p12 keeps the old encoding: client.key" in capsys.readouterr().err


@pytest.mark.parametrize("option", ["--revoke client", "--new-ca trust"])
def test_the_option_is_not_ignored_in_silence(option):
    assert run("certs . --hosts a") == 0
    assert run(f"certs . --legacy-pkcs12 {option}") == 2
