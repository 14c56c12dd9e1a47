"""What a front end needs of whatever orders its commands: a member's replica, or a proxy's upstream.

The back end is built first, and gets its listener when it starts: `Replica.start(Application)`, or
`Upstream.start(UpstreamListener)`. The listener passes committed commands to `FrontEnd.apply_batch`, and snapshots to
`FrontEnd.load`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from twisted.internet.defer import Deferred

from znoded.status.cluster_survey import Neighbour

#: Proposes a new session with an attach and a timeout in ms. False, and nothing done, if the log takes none or
#: `limits.sessions` is reached. The third argument gets the id before the command is applied. At a proxy that is later,
#: and again after a change of its upstream: the last id counts, and 0 says that the session was refused after all.
OpenSession = Callable[[int, int, Callable[[int], None]], bool]


@dataclass(frozen=True)
class Uplink:
    """The calls to the cluster that a member and a proxy make in different ways, beside those of `Backend`."""

    open_session: OpenSession
    #: Calls its argument with True when the leader, with a quorum, has all reports sent so far; False without a leader.
    confirm_reports: Callable[[Callable[[bool], None]], None]
    #: For surveys: this process' name, and the other members or the upstream.
    name: Callable[[], str]
    neighbours: Callable[[], list[Neighbour]]
    #: At a member: as `confirm_reports`, but up to a heartbeat later, which costs the cluster fewer messages.
    confirm_at_heartbeat: Callable[[Callable[[bool], None]], None] | None = None
    #: The shortest lease that can afford that wait.
    long_lease_ms: int = 0
    #: At a member: whether its log has entries that are not applied yet.
    has_unapplied: Callable[[], bool] = lambda: False
    #: At a member: what to add to a timeout that waits for a commit.
    disk_slack_ms: Callable[[], int] = lambda: 0
    #: The addresses in the membership that a proxy must not dial by itself.
    left_behind: Callable[[], frozenset[str]] = frozenset


class Backend(Protocol):
    """All calls come in the reactor's thread. Each `propose` returns False, with nothing done, if it takes nothing."""

    #: No other member exists: what is applied here is the newest, and no leader can be lost.
    standalone: bool
    #: Whether commands are taken now.
    writable: bool

    @property
    def cluster_id(self) -> str:
        """Whose log the commands are from."""

    @property
    def leads(self) -> bool:
        """Whether sessions are expired and nodes swept from here."""

    @property
    def term(self) -> int:
        """The leader's term, which an expiry carries."""

    @property
    def reaches_leader(self) -> bool:
        """There is a leader, and a connection to it."""

    @property
    def stall(self) -> str:
        """Why committed commands do not arrive here although there may be a leader; empty if they do."""

    @property
    def grade(self) -> int:
        """How fit the member is that this process is or follows: one of the grades of `fitness.ranking`."""

    @property
    def outstanding(self) -> int:
        """How many of the commands proposed here are not applied yet."""

    @property
    def outstanding_bytes(self) -> int:
        """Their size."""

    @property
    def applied_count(self) -> int:
        """How many of the commands proposed here were applied since the start."""

    def stop(self) -> Deferred[None]:
        """Take no more commands, finish those taken if possible, and close."""

    def drained(self) -> Deferred[None]:
        """Fires when the commands proposed here are applied, or cannot be for now."""

    def propose(self, commands: list[bytes]) -> bool:
        """Have commands committed and applied, in the order of the calls."""

    def propose_accepted(self, commands: list[bytes]) -> bool:
        """The same for commands that a proxy accepted, perhaps before it knew that the disk is full."""

    def propose_attach(self, command: bytes) -> bool:
        """The same for a session's reconnect, which may be taken when writes are not."""

    def propose_change(self, command: bytes) -> bool:
        """The same for a reconfig, which the leader decides."""

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """The same at the leader, so that every later linearizable read sees their effect."""

    def confirm_reads(self, then: Callable[[bool], None]) -> None:
        """Call `then(True)` once all that was committed before this call is applied here; False without a leader."""

    def tell_leader(self, payload: bytes) -> None:
        """Send the leader a report of the sessions heard here.

        It arrives before any read that is asked for later, or else `FrontEnd.leader_reached` is called first.
        """

    def tell_members(self, payload: bytes) -> None:
        """Send all other members, or a proxy's upstream, a report of the tenants' usage here. It may be lost."""
