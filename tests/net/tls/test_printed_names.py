"""A subject matches the text that openssl, keytool or Java prints for it, and no other."""

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from znoded.net.tls.printed_names import is_printed_as

PARTS = [
    x509.NameAttribute(NameOID.COUNTRY_NAME, "DE"),
    x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Müller, Inc."),
    x509.NameAttribute(NameOID.COMMON_NAME, "ops"),
    x509.NameAttribute(NameOID.EMAIL_ADDRESS, "a@b.c"),
]
SUBJECT = x509.Name(PARTS).public_bytes()
WITH_A_CLEAR_ORDER = [
    r"emailAddress=a@b.c,CN=ops,O=M\C3\BCller\, Inc.,C=DE",
    r"subject=emailAddress=a@b.c,CN=ops,O=M\C3\BCller\, Inc.,C=DE",
    r"1.2.840.113549.1.9.1=#16056140622e63,CN=ops,O=Müller\, Inc.,C=DE",
    r'C = DE, O = "M\C3\BCller, Inc.", CN = ops, emailAddress = a@b.c',
    r'subject=C=DE, O="Müller, Inc.", CN=ops, emailAddress=a@b.c',
    r"subject= /C=DE/O=M\xC3\xBCller, Inc./CN=ops/emailAddress=a@b.c",
    'Owner: EMAILADDRESS=a@b.c, CN=ops, O="Müller, Inc.", C=DE',
]
WITH_EITHER_ORDER = [
    'EMAILADDRESS=a@b.c, CN=ops, O="Müller, Inc.", C=DE',
    'OID.1.2.840.113549.1.9.1=a@b.c, CN=ops, O="Müller, Inc.", C=DE',
    'C=DE, O="Müller, Inc.", CN=ops, emailAddress=a@b.c',
]


@pytest.mark.parametrize("text", WITH_A_CLEAR_ORDER + WITH_EITHER_ORDER)
def test_each_form_matches_this_subject_only(text):
    assert is_printed_as(SUBJECT, text)
    assert is_printed_as(x509.Name(PARTS[::-1]).public_bytes(), text) == (text in WITH_EITHER_ORDER)
    assert not is_printed_as(SUBJECT, text.replace("ops", "Ops"))
    for parts in PARTS[1:], PARTS[:-1], [*PARTS, PARTS[0]]:
        assert not is_printed_as(x509.Name(parts).public_bytes(), text)


@pytest.mark.parametrize("text", ["CN=ops,O=x", "CN=ops, O=x", "/O=x/CN=ops", "", "ops", "CN=#zz", "CN=#0c", "CN=\\ff"])
@pytest.mark.parametrize("value", ["ops,O=x", "ops, O=x", "ops"])
def test_a_value_cannot_pass_for_several_attributes(text, value):
    assert not is_printed_as(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, value)]).public_bytes(), text)


def test_the_attributes_of_one_part_have_no_order():
    subject = x509.Name([x509.RelativeDistinguishedName([PARTS[0], PARTS[2]])]).public_bytes()
    texts = "CN=ops+C=DE", "C = DE + CN = ops", "CN=ops,C=DE"
    assert [is_printed_as(subject, text) for text in texts] == [True, True, False]
