"""Parses the member addresses that an application passes to the client."""

from __future__ import annotations

import re
from collections.abc import Sequence

Member = tuple[str, int]
Members = str | Sequence[str | Member]

_ADDRESS = re.compile(r"(?:\[([\w:.%-]+)\]|([\w.-]+)):([0-9]{1,5})")


def parse_members(members: Members) -> list[Member]:
    """Return the (host, port) of each member. Raises ValueError if there is none, or an address is malformed."""
    if not members:
        raise ValueError("members is empty; give the address of at least one")
    parsed: list[Member] = []
    for member in [members] if isinstance(members, str) else members:
        parsed += map(_parse, member.split(",")) if isinstance(member, str) else [member]
    return parsed


def _parse(address: str) -> Member:
    found = _ADDRESS.fullmatch(address.strip())
    if not found or not 0 < int(found[3]) < 1 << 16:
        raise ValueError(
            f"{address!r}: expected the HOST:PORT of an API listener, such as 127.0.0.1:2380 or [::1]:2380"
        )
    return found[1] or found[2], int(found[3])
