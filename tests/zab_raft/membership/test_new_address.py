"""The server line of a machine that replaces a dead member at a new address."""

import pytest

from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.new_address import has_left, successor, was_replaced_by
from znoded.zab_raft.membership.server_lines import BadServers, parse_members, parse_server

OTHERS = "server.1=a:1:1,server.2=b:1:1"


def membership(third):
    return Membership.initial(parse_members(f"{OTHERS},server.3={third}"))


def replaced(before, spec):
    return before.joined_by([parse_server(3, spec)], [3], max(before.members))


@pytest.mark.parametrize(
    ("old", "written", "address", "expected"),
    [
        ("c:1:1", "d:1:1", "d:1", "d:1:1"),
        ("c:1:1;c:5", "d:1:1;d:6", "d:1", "d:1:1;d:6"),
        ("c:1:1;c:5", "d:1:1", "d:1", "d:1:1;d:5"),
        ("c:1:1;5", "d:1:1", "d:1", "d:1:1;5"),
        ("c:1:1;nat:5", "d:1:1", "d:1", "d:1:1"),
        ("c:1:1", "d:1:1;d:6", "d:1", "d:1:1"),
        ("c:1:1:observer", "d:1:1", "d:1", "d:1:1:observer"),
        ("192.0.2.3:1:1", "0.0.0.0:1:1", "192.0.2.4:1", "192.0.2.4:1:1"),
        ("c:1:1", "0.0.0.0:1:1", "192.0.2.4:1", "c:1:1"),
    ],
)
def test_the_new_line(old, written, address, expected):
    found = successor(membership(old).by_number, 3, address, f"{OTHERS},server.3={written}")
    assert found == parse_server(3, expected)


@pytest.mark.parametrize(
    ("file", "why"),
    [
        ("", "it has data"),
        ("nonsense", "invalid"),
        ("server.1=a:1:1,server.3=d:1:1", "in server.2"),
        ("server.1=a:1:1,server.2=x:1:1,server.3=d:1:1", "in server.2"),
        (f"{OTHERS},server.3=d:1:1,server.4=e:1:1", "in server.4"),
    ],
)
def test_a_file_must_agree_in_every_other_line(file, why):
    with pytest.raises(BadServers, match=why):
        successor(membership("c:1:1").by_number, 3, "d:1", file)


def test_the_first_and_the_previous_address_were_left():
    first = membership("c:1:1")
    third = replaced(replaced(first, "d:1:1"), "e:1:1")
    assert [host for host in "aCdef" if has_left(3, f"{host}:1", third, first)] == ["C", "d"]


def test_only_a_replacement_at_the_same_new_address_is_done_already():
    first, old, new = membership("c:1:1"), parse_server(3, "c:1:1"), parse_server(3, "d:1:1")
    assert was_replaced_by(new, replaced(first, "d:1:1"))
    assert not was_replaced_by(old, replaced(first, "d:1:1"))
    assert not was_replaced_by(old, replaced(first, "c:1:1"))
    assert not was_replaced_by(old, first)
