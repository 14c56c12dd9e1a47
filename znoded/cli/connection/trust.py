"""Decides whether the CLI may use a server and send it credentials, given proof that it is in the right cluster."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple


class Origin(Enum):
    """Where a server's address comes from."""

    #: The option that selects the cluster.
    NAMED = auto()
    #: An option of lower precedence, such as ZNODED_ADMIN when `--hosts` is passed.
    GIVEN = auto()
    #: Another server advertised the address.
    DISCOVERED = auto()
    #: A flag that overrides the addresses of the profile from which the login comes.
    OUTSIDE_PROFILE = auto()


class Proof(Enum):
    """How sure the CLI is that a server which reported no conflicting cluster id belongs to the intended cluster."""

    CERTAIN = auto()
    #: The server reports no cluster id, but an accepted server advertises the address as its own.
    VOUCHED = auto()
    NONE = auto()


class PlainHttp(NamedTuple):
    """Facts that decide whether a login may go over plain HTTP: its type, a local listener, the user's TLS choice."""

    #: True for a digest password or a token, which are also sent verbatim to client ports, unlike SASL or Kerberos.
    is_plain_secret: bool
    is_on_this_machine: bool
    user_chose_tls: bool


class Trust(Enum):
    """Whether the CLI may send a server the user's credentials, may use it only anonymously, or must not use it."""

    LOGIN = auto()
    ANONYMOUS = auto()
    REFUSED = auto()


def trust(origin: Origin, proof: Proof, is_pinned: bool, http: PlainHttp | None = None) -> Trust:
    """Decide whether to log in to a server, use it anonymously or reject it.

    `origin` is where its address came from, and `proof` the evidence that it is in the right cluster. `is_pinned` means
    that the user gave the cluster's id. `http` is set for an admin listener without TLS.
    """
    if proof is not Proof.CERTAIN:
        if origin is Origin.OUTSIDE_PROFILE:
            return Trust.ANONYMOUS
        if is_pinned or (proof is Proof.NONE and origin is not Origin.NAMED):
            return Trust.REFUSED
    if origin is Origin.DISCOVERED and http:
        is_safe = http.is_plain_secret and (http.is_on_this_machine or not http.user_chose_tls)
        return Trust.LOGIN if is_safe else Trust.ANONYMOUS
    return Trust.LOGIN
