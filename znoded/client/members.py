"""Turns what an application passes to the client into addresses, a login and TLS settings."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, cast

from znoded.client.http import basic
from znoded.profiles.profile import Profile, profile_in

Member = tuple[str, int]
Addresses = str | Sequence[str | Member]
Members = Addresses | os.PathLike[str] | Profile

_ADDRESS = re.compile(r"(?:\[([\w:.%-]+)\]|([\w.-]+)):([0-9]{1,5})")


class Access(NamedTuple):
    """How a client reaches its cluster. `tls` returns what the next connection passes to `Io.connect`."""

    members: list[Member]
    authorization: str | None
    tls: Callable[[], Any]


def access_of(members: Members, user: tuple[str, str] | None, tls: Any) -> Access:
    """Interpret the client's arguments. `user` and `tls` replace those of a profile. Raises ValueError."""
    if (profile := profile_in(members)) is None:
        return Access(parse_members(cast(Addresses, members)), user and basic(*user), lambda: tls)
    with profile.explaining():
        if not profile.get("api"):
            raise ValueError('znoded.client needs the addresses of the HTTP API; add api = "HOST:PORT,..."')
        if profile.get("hosts", "").partition("/")[2]:  # its locks would be other locks than those of the recipes
            raise ValueError("hosts has a chroot, which the HTTP API has not; remove it, and give whole paths")
        if profile.get("cluster_id"):
            raise ValueError("the HTTP API shows no cluster id; use a profile without cluster_id")
        user = user or _user_of(profile.auths)
        current_tls = profile.tls.context if tls is None and profile.tls else lambda: tls
        return Access(parse_members(profile.get("api")), user and basic(*user), current_tls)


def _user_of(auths: list[str]) -> tuple[str, str] | None:
    if not auths:
        return None
    if len(auths) > 1 or not (found := re.fullmatch(r"(?:digest|sasl):([^:]*):(.*)", auths[0].rstrip("\r\n"))):
        raise ValueError("znoded.client takes one login: digest:USER:PASSWORD or sasl:USER:PASSWORD")
    return found[1], found[2]


def parse_members(members: Addresses) -> list[Member]:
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
