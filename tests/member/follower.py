"""A follower without socket, disk or clock, whose leader the test controls."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.testing import MemoryReactorClock

from tests.server.harness import HandReplica, ServerHarness
from znoded.config import parse
from znoded.daemon.front_end import FrontEnd
from znoded.daemon.member import assemble_member
from znoded.zab_raft.membership.changes import MemberStatus

TICK_MS = 2_000
CELL = {
    "tick_ms": TICK_MS,
    "cluster": {"members": {str(n): {"peer": f"h{n}:1", "client": f"h{n}:2", "role": "voter"} for n in (1, 2, 3)}},
}


class FollowingReplica(HandReplica):
    """One that follows a leader, which may be out of reach."""

    mode = "follower"
    standalone = False
    leads = False
    has_leader = True
    reaches_leader = True
    stall = disk_fault = lost_files = lacks_role = sync_fault = ""
    waits_for_peers = False
    obstacles = ()

    leader = 2

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.sent_to_leader: list[bytes] = []
        self.confirms: bool | None = True
        """What reads are told; None: nothing, they wait."""
        self.read_requests: list[Callable[[bool], None]] = []

    @property
    def membership(self) -> Any:
        return self.application.planner.membership

    def confirm_reads(self, then: Callable[[bool], None], can_wait: bool = False) -> None:
        self.read_requests.append(then)
        self.could_wait = can_wait
        if self.confirms is not None:
            then(self.confirms)

    numbers: tuple[int, ...] = (1, 2, 3)
    """Of the cell's members."""

    def members(self) -> list[MemberStatus]:
        return [
            MemberStatus(number, number, "voter", "voter", "", "", number == self.leader, number != 2, None, None, "")
            for number in self.numbers
        ]

    def send_to_leader(self, payload: bytes) -> None:
        self.sent_to_leader.append(payload)


class FollowerHarness(ServerHarness):
    """A follower and its clients."""

    member: FrontEnd
    replica: FollowingReplica

    def __init__(self, replica: type[FollowingReplica] = FollowingReplica, **keys: Any) -> None:
        self.clock = MemoryReactorClock()
        assembled = assemble_member(parse({**CELL, **keys}), self.clock, replica)
        self.parts, self.member = assembled.server, assembled.server.front_end
        self.replica = self.member.backend  # type: ignore[assignment]
        self.now_ms = self.member.state.monotonic_ms()  # the pipeline reads the real clock
        self.member.state.monotonic_ms = lambda: self.now_ms  # type: ignore[method-assign]
        assembled.start()

    def pass_time(self, time_ms: int) -> None:
        """Let reports be made meanwhile."""
        self.now_ms += time_ms
        self.member._tick()
