"""Key stores and trust stores mean what they mean to Java, and their files are read or refused with the cause."""

from __future__ import annotations

import shutil
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12
from OpenSSL import crypto

from tests.access.handshakes import handshake, server
from tests.support.pki import PASSWORD, Issued, Pki
from znoded.access.tls import certificate_identities
from znoded.common.certificates import certificate_pem, key_pem
from znoded.common.key_files import Password, TlsFilesError
from znoded.common.key_stores import AS_CLIENT, AS_SERVER, choose_keys, load_keys, load_trusted, next_change
from znoded.config import ConfigError, parse
from znoded.net.tls.contexts import TlsSettings, make_contexts
from znoded.testing.certificates import write
from znoded.tree.acl import SUPER

needs_tools = pytest.mark.skipif(not (shutil.which("keytool") and shutil.which("openssl")), reason="keytool, openssl")
STORE = f"-storepass {PASSWORD} -keystore"


def run(directory: Path, command: str) -> None:
    command = command.replace("keytool", "keytool -J-XX:TieredStopAtLevel=1")
    subprocess.run(command, shell=True, cwd=directory, check=True, capture_output=True)


def names(certificates) -> list[str]:
    return sorted(each.subject.rfc4514_string() for each in certificates)


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)


@pytest.mark.tier("servers")
@needs_tools
@pytest.mark.parametrize("cipher", ["PBEWithHmacSHA256AndAES_256", "PBEWithSHA1AndRC2_40", "PBEWithSHA1AndDESede"])
def test_the_chain_of_a_key_is_shown_and_not_trusted(pki: Pki, tmp_path: Path, cipher: str) -> None:
    clients, store = Pki(tmp_path, "clients"), tmp_path / "both.p12"
    pki.issue("own")
    run(
        tmp_path,
        f"openssl pkcs12 -export -in own.pem -certfile ca.crt -caname ca -passout pass:{PASSWORD} -out {store}",
    )
    scheme = f"-J-Dkeystore.pkcs12.certProtectionAlgorithm={cipher}"
    run(tmp_path, f"keytool {scheme} -importcert -noprompt -alias clients -file clients.crt {STORE} new.p12")
    copy = f"-srckeystore {store} -srcstorepass {PASSWORD} -destkeystore new.p12 -deststorepass {PASSWORD}"
    run(tmp_path, f"keytool {scheme} -importkeystore {copy} && mv new.p12 {store}")
    trust = store
    if "AES" not in cipher:
        with pytest.raises(TlsFilesError, match="must be encrypted with AES") as refusal:
            load_trusted(str(store), PASSWORD)
        advice = str(refusal.value).split("`")[1].replace("THIS_FILE", str(store))
        run(tmp_path, f"{advice} -srcstorepass {PASSWORD} -deststorepass {PASSWORD}")
        trust = tmp_path / "trust.jks"
    assert names(load_trusted(str(trust), PASSWORD)) == ["CN=clients", "CN=own"]
    assert names(load_keys(str(store), PASSWORD)[0].chain) == ["CN=ca", "CN=own"]
    context = server(pki, certificate=store, password=PASSWORD, client_ca=trust, ca_password=PASSWORD)
    assert "TLSv" in handshake(context, clients.issue("app"))
    assert "not signed by a trusted CA" in handshake(context, pki.issue("stranger"))


def test_a_store_without_a_key_trusts_all_its_certificates(pki: Pki, tmp_path: Path) -> None:
    content = pkcs12.serialize_key_and_certificates(None, None, None, [pki.certificate], BestAvailableEncryption(b"x"))
    assert load_trusted(str(write(tmp_path / "trust.p12", content)), "x") == [pki.certificate]


@pytest.mark.tier("servers")
@needs_tools
@pytest.mark.parametrize("kind", ["PKCS12", "JKS"])
def test_keys_are_chosen_by_role_validity_and_algorithm(tmp_path: Path, kind: str) -> None:
    entries = {
        "old": "EC -startdate -400d -ext eku=serverAuth",
        "dialler": "EC -ext eku=clientAuth",
        "renewed": "EC -startdate -300d -ext eku=serverAuth",
        "rsa": "RSA -ext eku=serverAuth",
    }
    for alias, options in entries.items():
        made = f"-alias {alias} -dname CN={alias} -validity 365 -keypass {PASSWORD} -storetype {kind}"
        run(tmp_path, f"keytool -genkeypair -keyalg {options} {made} {STORE} keys")
    path, now = str(tmp_path / "keys"), datetime.now(UTC)
    keys = load_keys(path, PASSWORD)

    def chosen(role, days=0):
        return names(key.chain[0] for key in choose_keys(keys, role, now + timedelta(days)))

    assert (chosen(AS_SERVER), chosen(AS_CLIENT)) == (["CN=renewed", "CN=rsa"], ["CN=dialler"])
    assert chosen(AS_SERVER, days=70) == ["CN=rsa"]
    assert 63 < (next_change(keys, now) - now).days < 66
    for algorithm in "ECDSA", "RSA":
        suites = [f"TLS_ECDHE_{algorithm}_WITH_AES_128_GCM_SHA256"]
        assert algorithm in handshake(server(None, certificate=path, password=PASSWORD, cipher_suites=suites))


@pytest.fixture
def namesakes(tmp_path_factory: pytest.TempPathFactory) -> list[Pki]:
    """Three CAs of one name, whose certificates have no key identifiers."""
    return [Pki(tmp_path_factory.mktemp("namesake")) for _ in range(3)]


def joined(path: Path, *parts: Path) -> Path:
    return write(path, b"".join(each.read_bytes() for each in parts))


def test_cas_may_share_a_name(namesakes: list[Pki], tmp_path: Path) -> None:
    old, new, forged = namesakes
    context = server(old, client_ca=joined(tmp_path / "trust", old.ca, new.ca))
    for ca in old, new:
        assert "TLSv" in handshake(context, ca.issue("ann"))
        assert "has expired" in handshake(context, ca.issue("late", days=-1))
    assert "not signed by a trusted CA" in handshake(context, forged.issue("eve"))
    with_own_ca = forged.issue("eve")
    joined(with_own_ca.pem, with_own_ca.pem, forged.ca)
    assert "not signed by a trusted CA" in handshake(context, with_own_ca)


def test_each_namesake_revokes_its_own_certificates(namesakes: list[Pki], tmp_path: Path) -> None:
    cas, revoked = namesakes[:2], [ca.issue("bob") for ca in namesakes[:2]]
    for ca, bob in zip(cas, revoked, strict=True):
        ca.revoke(bob)
    trust, lists = joined(tmp_path / "trust", *(ca.ca for ca in cas)), joined(tmp_path / "crl", *(ca.crl for ca in cas))
    context = server(cas[0], client_ca=trust, crl=lists)
    assert ["is revoked" in handshake(context, bob) for bob in revoked] == [True, True]
    assert ["TLSv" in handshake(context, ca.issue("ann")) for ca in cas] == [True, True]


def test_self_signed_clients_may_share_a_name(namesakes: list[Pki], tmp_path: Path) -> None:
    context = server(namesakes[0], client_ca=joined(tmp_path / "trust", namesakes[0].ca, namesakes[1].ca))
    files = [write(ca.ca.with_name("own"), key_pem(ca._key) + certificate_pem(ca.certificate)) for ca in namesakes]
    assert ["TLSv" in handshake(context, Issued(None, None, file)) for file in files] == [True, True, False]


@pytest.mark.parametrize("form", [Issued.pkcs12, Issued.encrypted_pem])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_password_file_is_read_as_people_save_it(pki: Pki, tmp_path: Path, form, encoding: str) -> None:
    password_file = write(tmp_path / "password", f"{PASSWORD} \r\n\r\n".encode(encoding))
    assert "TLSv" in handshake(server(pki, certificate=form(pki.issue("own")), password_file=password_file))


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "latin-1"])
def test_a_password_file_in_another_encoding_is_refused(tmp_path: Path, encoding: str) -> None:
    with pytest.raises(TlsFilesError, match=r"password cannot be read: .*save the file as UTF-8"):
        Password(path=str(write(tmp_path / "password", "sésame".encode(encoding)))).read()


def test_a_password_may_end_in_a_blank(pki: Pki, tmp_path: Path) -> None:
    own = pki.issue("own")
    content = pkcs12.serialize_key_and_certificates(
        None, own.key, own.certificate, None, BestAvailableEncryption(b"x ")
    )
    assert load_keys(str(write(tmp_path / "own.p12", content)), "x ")[0].chain == [own.certificate]


@pytest.mark.parametrize("key", ["certificate", "private_key", "client_ca", "crl", "password_file"])
def test_an_endless_file_is_refused_by_name(pki: Pki, key: str) -> None:
    with pytest.raises((ConfigError, TlsFilesError), match=r"/dev/zero.* it is larger than"):
        server(pki, **{"client_ca": pki.ca, key: "/dev/zero"})


@pytest.mark.parametrize(
    ("spoil", "cause"),
    [(lambda pem: pem + pem[:100], "cut short"), (lambda pem: pem.decode().encode("utf-16"), "UTF-16")],
)
@pytest.mark.parametrize("key", ["ca", "crl"])
def test_a_spoilt_pem_file_is_refused_with_the_cause(pki: Pki, key: str, spoil, cause: str) -> None:
    path, own = getattr(pki, key), str(pki.issue("own").pem)
    write(path, spoil(path.read_bytes()))
    with pytest.raises(TlsFilesError, match=f"{path.name}.*{cause}"):
        make_contexts(TlsSettings(own, own, str(pki.ca), crl=str(pki.crl)))


def test_a_store_that_is_cut_short_is_refused_by_name(pki: Pki, tmp_path: Path) -> None:
    whole = pki.issue("own").pkcs12().read_bytes()
    for size_bytes in range(4, len(whole), 61):
        with pytest.raises(TlsFilesError, match=r"cut\.p12 .* cut short"):
            load_keys(str(write(tmp_path / "cut.p12", whole[:size_bytes])), PASSWORD)


@pytest.mark.tier("ci")
@needs_tools
def test_a_superuser_is_named_as_the_tools_print_the_subject(tmp_path: Path) -> None:
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key"
    run(tmp_path, f"openssl req -x509 {key} -subj '/O=Acme, Inc./CN=ops/emailAddress=ops@example.org' -out ops.crt")
    for form in "RFC2253", "oneline", "compat":
        run(tmp_path, f"openssl x509 -noout -subject -nameopt {form} -in ops.crt >> names")
    run(tmp_path, "keytool -J-Duser.language=en -printcert -file ops.crt | grep Owner >> names")
    shown = crypto.load_certificate(crypto.FILETYPE_PEM, (tmp_path / "ops.crt").read_bytes())
    transport = SimpleNamespace(getPeerCertificate=lambda: shown)
    right, *others = (tmp_path / "names").read_text().splitlines()

    def is_superuser(name: str) -> bool:
        return SUPER in certificate_identities(transport, parse({"auth": {"superusers": [f"x509:{name}"]}}).auth)

    assert (is_superuser(right.removeprefix("subject=")), is_superuser("CN=ops")) == (True, False)
    for name in right, *others:
        with pytest.raises(ConfigError, match=r"auth\.superusers.*-nameopt RFC2253"):
            is_superuser(name)
