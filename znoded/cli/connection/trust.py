"""Decides whether a command uses a server, and whether that gets its password, token or ticket."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple


class Origin(Enum):
    """Where a server's address comes from."""

    #: The option that names the cluster.
    NAMED = auto()
    #: A weaker option, such as ZNODED_ADMIN beside the flag `--hosts`.
    GIVEN = auto()
    #: Another server.
    DISCOVERED = auto()
    #: A flag that replaces the addresses of the profile that has the login.
    OUTSIDE_PROFILE = auto()


class Proof(Enum):
    """What shows that a server is of the command's cluster. One that shows another id is refused before."""

    CERTAIN = auto()
    #: It has no id, but an accepted server names the address as its own.
    VOUCHED = auto()
    NONE = auto()


class PlainHttp(NamedTuple):
    """The circumstances of a login at an admin listener without TLS."""

    #: A digest password or a token, which a client port gets as it is too. Not so with SASL or Kerberos.
    is_plain_secret: bool
    is_on_this_machine: bool
    user_chose_tls: bool


class Trust(Enum):
    """How a command may use a server."""

    LOGIN = auto()
    ANONYMOUS = auto()
    REFUSED = auto()


def trust(origin: Origin, proof: Proof, is_pinned: bool, http: PlainHttp | None = None) -> Trust:
    """Judge a client port or an admin listener. `is_pinned` says that the user gave the cluster's id."""
    if proof is not Proof.CERTAIN:
        if origin is Origin.OUTSIDE_PROFILE:
            return Trust.ANONYMOUS
        if is_pinned or (proof is Proof.NONE and origin is not Origin.NAMED):
            return Trust.REFUSED
    if origin is Origin.DISCOVERED and http:
        is_safe = http.is_plain_secret and (http.is_on_this_machine or not http.user_chose_tls)
        return Trust.LOGIN if is_safe else Trust.ANONYMOUS
    return Trust.LOGIN
