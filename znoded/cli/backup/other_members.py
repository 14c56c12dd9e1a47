"""Looks for the members that a recovery would give up, at their peer and client addresses."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from znoded.common.addresses import Address
from znoded.common.word_client import ask_word, mode_in
from znoded.zab_raft.membership.server_lines import Member

#: More than the second after which a lost packet of a connection is sent again.
TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True)
class Sign:
    """What was found of a member: `peer_answers`, and how it calls itself to clients, empty if it does not say.

    What listens at the clients' address and does not say what it is may be something else, such as a balancer.
    """

    member: Member
    peer_answers: bool
    mode: str

    @property
    def text(self) -> str:
        """A line for the operator."""
        signs = []
        if self.peer_answers:
            signs.append(f"something answers at {self.member.peer}")
        if self.mode:
            signs.append(f"at {self.member.client} it says that it is a {self.mode}")
        return f"member {self.member.number}: {', and '.join(signs)}"


def look_for(member: Member) -> Sign | None:
    """What is found of a member; None if it does not answer. It may be well, and the network be in the way."""
    sign = Sign(member, _listens(member.peer), _mode(member.client) if member.client else "")
    return sign if sign.peer_answers or sign.mode else None


def _listens(address: str) -> bool:
    try:
        ask_word(Address.parse(address), b"", TIMEOUT_S)
    except OSError:
        return False
    return True


def _mode(address: str) -> str:
    """What the word `srvr` tells; empty if nobody knows it there."""
    with suppress(OSError):
        return mode_in(ask_word(Address.parse(address), b"srvr", TIMEOUT_S))
    return ""


def signs_of(others: list[Member]) -> list[Sign]:
    return [sign for member in others if (sign := look_for(member)) is not None]


def still_there(signs: list[Sign]) -> Iterator[str]:
    """What was found of the others, and what that means."""
    yield "Some other members are still running:"
    yield from (f"  {sign.text}" for sign in signs)
    leaders = [str(sign.member.number) for sign in signs if sign.mode == "leader"]
    if leaders:
        yield (
            f"Member {' and '.join(leaders)} is the leader: the cluster has a quorum and needs no recovery. Start this"
        )
        yield "member and it will catch up. A recovery would replace the working cluster."
        return
    yield "If a majority of the voters can start, the cluster needs no recovery: start this member too, and check"
    yield "znoded status. Otherwise, first stop the running members permanently, so that no supervisor starts them."
