"""A subject matches the text of RFC 4514 that openssl or Java prints for it. Other spellings are refused."""

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from znoded.common.printed_names import decode_name, parse_name

PARTS = [
    x509.NameAttribute(NameOID.COUNTRY_NAME, "DE"),
    x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Müller, Inc."),
    x509.NameAttribute(NameOID.COMMON_NAME, "ops"),
    x509.NameAttribute(NameOID.EMAIL_ADDRESS, "a@b.c"),
]
SUBJECT = x509.Name(PARTS).public_bytes()


def is_printed_as(subject, text):
    return decode_name(subject) == parse_name(text)


@pytest.mark.parametrize("email", ["emailAddress=a@b.c", "1.2.840.113549.1.9.1=#16056140622e63"])
@pytest.mark.parametrize("company", [r"M\C3\BCller\, Inc.", r"Müller\, Inc."])
def test_each_form_matches_this_subject_only(email, company):
    text = f"{email},CN=ops,O={company},C=DE"
    assert is_printed_as(SUBJECT, text)
    assert not is_printed_as(SUBJECT, text.replace("ops", "Ops"))
    for parts in PARTS[::-1], PARTS[1:], PARTS[:-1], [*PARTS, PARTS[0]]:
        assert not is_printed_as(x509.Name(parts).public_bytes(), text)


@pytest.mark.parametrize(
    "text",
    [
        "CN=a, O=x",
        "CN = a",
        "CN=a ,O=x",
        'CN="a"',
        "/O=x/CN=a",
        "subject=CN=a",
        "Owner: CN=a",
        "a",
        "CN=#zz",
        "CN=\\ff",
    ],
)
def test_another_spelling_is_refused_with_the_right_one(text):
    with pytest.raises(ValueError, match="-nameopt RFC2253"):
        parse_name(text)


@pytest.mark.parametrize(
    ("text", "value"),
    [(r"ops\,O\=x", "ops,O=x"), ("#0c076f70732c4f3d78", "ops,O=x"), (r"\\C3\\BC", r"\C3\BC"), ("a=#41", "a=#41")],
)
def test_a_value_cannot_pass_for_several_attributes_or_an_escape(text, value):
    assert parse_name(f"CN={text}") == ({("2.5.4.3", value)},)


def test_keytools_default_country_is_accepted():
    assert parse_name("C=Unknown") == ({("2.5.4.6", "Unknown")},)


def test_the_attributes_of_one_part_have_no_order():
    subject = x509.Name([x509.RelativeDistinguishedName([PARTS[0], PARTS[2]])]).public_bytes()
    texts = "CN=ops+C=DE", "C=DE+CN=ops", "CN=ops,C=DE"
    assert [is_printed_as(subject, text) for text in texts] == [True, True, False]
