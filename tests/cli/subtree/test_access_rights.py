"""ACLs as text, what they allow a caller, and how they compare."""

import base64

import pytest
from click import ClickException
from kazoo.exceptions import UnimplementedError
from kazoo.security import ACL, Id

from tests.cli.scene import acl, short
from tests.cli.subtree.states import ADDRESS, ANNS_LOGIN, AS_ANN
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.access_rights import Rights, stored_acl
from znoded.cli.subtree.acl_comparison import without_hashes
from znoded.cli.subtree.acl_text import entry_text, lacks_hash, parse_arguments, parse_entries, parse_entry
from znoded.common.acls import grants_more, has_no_other_readers, intersection, is_open
from znoded.jute.ops import Op, Perm
from znoded.tree.acl import SUPER

LETTERS = {"c": Perm.CREATE, "d": Perm.DELETE, "r": Perm.READ, "w": Perm.WRITE, "a": Perm.ADMIN}


def test_each_letter_is_one_permission():
    for letter, perm in LETTERS.items():
        assert parse_entry(f"ip:::1:{letter * 2}") == ACL(perm, Id("ip", "::1"))
        assert entry_text(ACL(perm, Id("auth", None))) == f"auth::{letter}"
        others = acl("ann:" + "cdrwa".replace(letter, ""))
        assert (AS_ANN.missing(others, Perm.ALL), AS_ANN.missing(others, Perm.ALL - perm)) == ([perm], [])


def test_a_malformed_entry_is_refused_by_name():
    for text in ":a:r", "world:r", "world:anyone:x", "sasl:a\tb:r", "ip:10.0.0.1,10.0.0.2:r":
        with pytest.raises(ClickException, match=text[:6]):
            parse_arguments([text])
    assert [each.id.id for each in parse_arguments([" own:a=1,b=2:r ", "sasl:a:"])] == ["a=1,b=2", "a"]


def test_a_digest_entry_needs_a_whole_hash():
    hashes = [base64.b64encode(bytes(size)).decode() for size in (19, 20, 32)]
    found = [lacks_hash(parse_entry(f"digest:ann:{each}:r")) for each in (*hashes, f"!{hashes[1]}", "x")]
    assert found == [True, False, False, True, True]


def test_a_caller_has_the_permissions_of_all_its_identities():
    assert AS_ANN.missing(acl("ann?:c here:r all:a bob"), Perm.ALL) == [Perm.DELETE, Perm.WRITE]
    assert AS_ANN.missing(acl("bob?"), Perm.READ) == [Perm.READ]
    assert Rights([(b"sasl", b"ann")]).missing(parse_entries(["sasl:ann:x:r"]), Perm.READ) == [Perm.READ]


@pytest.mark.parametrize("names_identities", [True, False])
def test_an_identity_that_the_server_does_not_name_is_left_to_it(memory_server, names_identities):
    memory_server.before(Op.WHO_AM_I, UnimplementedError, times=not names_identities)
    connection = Connection(memory_server.address, "digest:bob:pw", add_auth=("digest:ann:pw", "ip:other"))
    with connection.open() as client:
        rights = Rights.of(connection, client)
    assert short(rights.own_entries()) == "ann bob"
    assert rights.missing(acl("eve all:r"), Perm.WRITE) == [Perm.WRITE]
    assert rights.missing(acl("here"), Perm.ALL) == []
    assert rights.missing(acl("eve here:r"), Perm.WRITE) == [Perm.WRITE] * names_identities


def test_auth_stands_for_the_logins_and_an_address_gets_no_read():
    assert short(AS_ANN.resolved(acl("auth:rw bob:c"))) == "ann:rw bob:c"
    assert short(Rights([ADDRESS]).resolved(acl("auth:rw"))) == "auth:rw"
    callers = [ANNS_LOGIN, ADDRESS], [ADDRESS], [ANNS_LOGIN, SUPER], []
    assert [short(Rights(each).own_entries()) for each in callers] == ["ann", "here:cdwa", "all:", ""]


def test_two_acls_are_compared_by_what_they_grant():
    for first, second, *expected in [
        ("ann", "all", True, False, "ann"),
        ("all", "ann", False, True, "ann"),
        ("ann:r bob:w", "ann:rw", True, True, "ann:r"),
        ("ann:r bob:r", "ann bob:w", False, True, "ann:r"),
        ("ann:rw", "ann:w all:rw ann:c", True, False, "ann:rw"),
        ("ann:c all:r", "bob:rw all:c", False, True, "ann:c bob:r"),
    ]:
        pair = acl(first), acl(second)
        assert [has_no_other_readers(*pair), grants_more(*pair), short(intersection(*pair))] == expected, first
    assert [is_open(acl(each)) for each in ("all", "all:cd ann all:rwa", "all:cdrw ann")] == [True, True, False]


def test_only_a_password_hash_is_cut_off():
    entries = [*acl("ann:r bob?:w"), ACL(4, Id("ip", "fe::1")), ACL(8, Id("auth", None))]
    assert without_hashes(entries) == {(1, "digest", "ann"), (2, "digest", "bob"), (4, "ip", "fe::1"), (8, "auth", "")}
    assert stored_acl(entries[2:]) == ((4, b"ip", b"fe::1"), (8, b"auth", b""))
