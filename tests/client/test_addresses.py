"""The forms of the members' addresses."""

import re

import pytest

from znoded.client.asyncio_io import asyncio_client
from znoded.client.members import parse_members


@pytest.mark.parametrize("members", ["a:1, [::1]:2", ["a:1", "[::1]:2"], [("a", 1), "[::1]:2"], (("a", 1), ("::1", 2))])
def test_the_forms_of_a_list_of_members(members):
    assert parse_members(members) == [("a", 1), ("::1", 2)]


@pytest.mark.parametrize("members", ["a", "a:", "a:0", "a:65536", ":1", "::1:2", "http://a:1", "a:1,", "a:1/b"])
def test_a_malformed_address_is_named(members):
    with pytest.raises(ValueError, match=re.escape(repr(members.split(",")[-1]))):
        asyncio_client(members)


def test_the_ports_run_from_1_to_65535():
    assert parse_members("zk-1.example:65535,[fe80::1%eth0]:1") == [("zk-1.example", 65535), ("fe80::1%eth0", 1)]
