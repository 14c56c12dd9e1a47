"""Which certificates of a PKCS12 store are trusted. These tests need no Java.

`keytool -importcert` made the files in stores/, each with its name as `keystore.pkcs12.certProtectionAlgorithm`.
"""

from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, NoEncryption, pkcs12

from tests.net.tls.certificates import Authority
from tests.support.pki import PASSWORD
from znoded.net.tls.key_stores import TlsFilesError, load_keys, load_trusted


@pytest.mark.parametrize("cipher", ["HmacSHA256AndAES_256", "HmacSHA1AndAES_128", "SHA1AndRC2_40", "SHA1AndDESede"])
def test_javas_trusted_entry_is_found_under_each_cipher(cipher):
    store = Path(__file__).with_name("stores") / f"PBEWith{cipher}.p12"
    assert [each.subject.rfc4514_string() for each in load_trusted(str(store), PASSWORD)] == ["CN=trusted"]


@pytest.mark.parametrize("password", ["", PASSWORD])
def test_a_key_store_is_refused_as_a_trust_store(tmp_path, password):
    own, path = Authority("own", ca := Authority("ca")), tmp_path / "store.p12"
    encryption = BestAvailableEncryption(password.encode()) if password else NoEncryption()
    path.write_bytes(
        pkcs12.serialize_key_and_certificates(b"own", own.key, own.certificate, [ca.certificate], encryption)
    )
    with pytest.raises(TlsFilesError, match=r"store\.p12 .*no private key.*keytool -importkeystore"):
        load_trusted(str(path), password)
    assert [each.chain for each in load_keys(str(path), password)] == [[own.certificate, ca.certificate]]
