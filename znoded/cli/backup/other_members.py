"""Checks whether the members that `znoded recover` would remove still run, by probing their peer and client ports."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from znoded.common.addresses import Address
from znoded.common.word_client import parse_mode, send_word
from znoded.zab_raft.membership.server_lines import Member

#: Longer than the one second after which TCP retransmits a lost SYN.
TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The result of probing a member: whether its peer port is open, and its `srvr` mode (empty if unknown).

    An open client port that reports no mode does not count: it may be something else, such as a load balancer.
    """

    member: Member
    peer_answers: bool
    mode: str

    @property
    def text(self) -> str:
        """The probe's result as a line for the operator."""
        parts = []
        if self.peer_answers:
            parts.append(f"something answers at {self.member.peer}")
        if self.mode:
            parts.append(f"at {self.member.client} it says that it is a {self.mode}")
        return f"member {self.member.number}: {', and '.join(parts)}"


def probe_member(member: Member) -> ProbeResult | None:
    """Probe a member's peer and client ports. None means no response, which may only be a network partition."""
    result = ProbeResult(member, _listens(member.peer), _mode(member.client) if member.client else "")
    return result if result.peer_answers or result.mode else None


def _listens(address: str) -> bool:
    try:
        send_word(Address.parse(address), b"", TIMEOUT_S)
    except OSError:
        return False
    return True


def _mode(address: str) -> str:
    """Return the mode that `srvr` reports at `address`, such as "leader"; empty if there is no such response."""
    with suppress(OSError):
        return parse_mode(send_word(Address.parse(address), b"srvr", TIMEOUT_S))
    return ""


def probe_members(others: list[Member]) -> list[ProbeResult]:
    return [result for member in others if (result := probe_member(member)) is not None]


def still_running_lines(results: list[ProbeResult]) -> Iterator[str]:
    """Yield lines that list the members which are still running, and advise the operator what to do."""
    yield "Some other members are still running:"
    yield from (f"  {result.text}" for result in results)
    leaders = [str(result.member.number) for result in results if result.mode == "leader"]
    if leaders:
        yield (
            f"Member {' and '.join(leaders)} is the leader: the cluster has a quorum and needs no recovery. Start this"
        )
        yield "member and it will catch up. A recovery would replace the working cluster."
        return
    yield "If a majority of the voters can start, the cluster needs no recovery: start this member too, and check"
    yield "znoded status. Otherwise, first stop the running members permanently, so that no supervisor starts them."
