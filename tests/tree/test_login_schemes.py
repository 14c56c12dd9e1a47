"""The table of login schemes: its rows name what exists, and a scheme counts from its feature level on."""

import pytest

from znoded.common.feature_level import CURRENT
from znoded.common.login_schemes import SCHEMES, Scheme
from znoded.config import Config
from znoded.jute.errors import Refused
from znoded.jute.records import Acl
from znoded.tree.acl import SUPER, digest_id, fix_acl, login_texts
from znoded.tree.options import TreeOptions
from znoded.tree.tenants.policy import InvalidPolicy, parse_policy


@pytest.fixture
def new_scheme(monkeypatch):
    monkeypatch.setitem(SCHEMES, b"new", Scheme(b"new", bytes.isalpha, "NAME", level=CURRENT, is_user=True))


def test_a_scheme_that_needs_a_setting_is_off_by_default():
    for scheme in SCHEMES.values():
        assert scheme.is_enabled(Config()) == (not scheme.setting) == (not scheme.needs)
        assert not scheme.acl_option or getattr(TreeOptions(), scheme.acl_option) is False


@pytest.mark.parametrize("entry", [Acl(1, b"new", b"ann"), Acl(1, b"auth", b"")])
def test_an_acl_may_have_a_scheme_from_its_level_on(new_scheme, entry):
    arguments = (entry,), [(b"new", b"ann")], TreeOptions()
    assert fix_acl(*arguments, CURRENT) == (Acl(1, b"new", b"ann"),)
    with pytest.raises(Refused):
        fix_acl(*arguments, CURRENT - 1)


def test_a_role_may_have_a_scheme_from_its_level_on(new_scheme):
    text = b'{"prefixes": {"/t/a": {"roles": {"reader": ["new:ann"]}}}}'
    assert parse_policy(b"t", text, CURRENT).prefixes[0].acl == (Acl(1, b"new", b"ann"),)
    with pytest.raises(InvalidPolicy, match="upgrade every member"):
        parse_policy(b"t", text, CURRENT - 1)


def test_the_text_of_a_login_has_no_secret():
    digests = [(b"digest", digest_id(login)) for login in (b"ann:password", b"only-a-secret")]
    identities = [(b"ip", b"10.0.0.1"), *digests, (b"sasl", b"bob"), SUPER]
    assert login_texts(identities) == ["digest:ann", "digest", "sasl:bob", "super"]
