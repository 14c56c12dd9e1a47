"""Addresses as strings, and the client as a context manager."""

import asyncio

import pytest

from znoded.client.asyncio_io import asyncio_client
from znoded.client.members import parse_members


@pytest.mark.parametrize("members", ["a:1, [::1]:2", ["a:1", "[::1]:2"], [("a", 1), "[::1]:2"], (("a", 1), ("::1", 2))])
def test_the_forms_of_a_list_of_members(members):
    assert parse_members(members) == [("a", 1), ("::1", 2)]


@pytest.mark.parametrize("members", ["a", "a:", "a:0", "a:65536", ":1", "::1:2", "http://a:1", "a:1,", "a:1/b"])
def test_a_malformed_address_is_named(members):
    with pytest.raises(ValueError, match="expected the HOST:PORT"):
        asyncio_client(members)


def test_the_end_of_the_block_closes_the_sessions(address):
    async def main():
        hosts = "{}:{}".format(*address)
        async with asyncio_client(hosts) as client:
            held = await client.lock(await client.session(), "/left-open")
        assert held.session.is_lost
        async with asyncio_client(hosts) as other:
            assert not await other.check_fence("/left-open", held.token)

    asyncio.run(main())
