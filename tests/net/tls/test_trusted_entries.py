"""Which certificates of a PKCS12 store are trusted. These tests need no Java.

`keytool -importcert` made the files in stores/, each with the cipher in its name as
`keystore.pkcs12.certProtectionAlgorithm`.
"""

from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, NoEncryption, PrivateFormat, pkcs12

from tests.net.tls.certificates import Authority
from tests.support.pki import PASSWORD
from znoded.common.key_files import TlsFilesError
from znoded.common.key_stores import load_keys, load_trusted


@pytest.mark.parametrize("cipher", ["HmacSHA256AndAES_256", "HmacSHA1AndAES_128", "SHA1AndRC2_40", "SHA1AndDESede"])
def test_javas_trusted_entry_is_found_under_each_cipher(cipher):
    store = Path(__file__).with_name("stores") / f"PBEWith{cipher}.p12"
    assert [each.subject.rfc4514_string() for each in load_trusted(str(store), PASSWORD)] == ["CN=trusted"]


def key_store(path, encryption):
    own = Authority("own", ca := Authority("ca"))
    path.write_bytes(
        pkcs12.serialize_key_and_certificates(b"own", own.key, own.certificate, [ca.certificate], encryption)
    )
    return own.certificate, ca.certificate


@pytest.mark.parametrize("password", ["", PASSWORD])
def test_the_ca_in_a_keys_chain_is_not_trusted(tmp_path, password):
    path = tmp_path / "store.p12"
    own, ca = key_store(path, BestAvailableEncryption(password.encode()) if password else NoEncryption())
    assert load_trusted(str(path), password) == [own]
    assert [each.chain for each in load_keys(str(path), password)] == [[own, ca]]


@pytest.mark.parametrize("cipher", ["HmacSHA256AndAES_256", "HmacSHA1AndAES_128"])
def test_javas_trusted_entry_is_found_beside_a_key(cipher):
    store = Path(__file__).with_name("stores") / f"key-and-{cipher}.p12"
    assert [each.subject.rfc4514_string() for each in load_trusted(str(store), PASSWORD)] == ["CN=trusted", "CN=own"]


def test_a_legacy_store_with_a_key_is_no_trust_store(tmp_path):
    legacy = PrivateFormat.PKCS12.encryption_builder().key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC)
    own, ca = key_store(path := tmp_path / "store.p12", legacy.build(PASSWORD.encode()))
    with pytest.raises(TlsFilesError, match=r"store\.p12 .*private key .*AES.*keytool -importkeystore"):
        load_trusted(str(path), PASSWORD)
    assert [each.chain for each in load_keys(str(path), PASSWORD)] == [[own, ca]]
