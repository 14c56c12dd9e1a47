"""Makes the membership changes that an operator requests with the operator's secret token, or by editing files.

They need no superuser, and work even if reconfig is disabled. Each is an ordinary reconfig in a short internal session,
under an identity that no client can have. So it is checked and applied as usual.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum, auto

from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.records import ReconfigRequest
from znoded.member.membership import check_members
from znoded.net.reactor.interface import Reactor
from znoded.server.availability import Availability
from znoded.server.connection import Host
from znoded.server.sessions.local_session import LocalSession, NotWritten, OutcomeUnknown
from znoded.server.state import ServerState
from znoded.tree.acl import SUPER, Identity
from znoded.tree.commands import encode_identities
from znoded.tree.reconfig import BY_FILES, BY_TOKEN
from znoded.zab_raft.membership import server_lines
from znoded.zab_raft.membership.file_changes import Members
from znoded.zab_raft.membership.new_address import was_replaced_by
from znoded.zab_raft.membership.server_lines import BadServers, parse_operator_line
from znoded.zab_raft.replica.replica import Replica

TIMEOUT_MS = 10_000


class Cause(Enum):
    """The reason why a membership change failed."""

    INVALID = auto()
    #: The cluster's current state does not allow the change.
    CONFLICT = auto()
    NO_LEADER = auto()
    #: The change may or may not have been made.
    UNKNOWN = auto()


class ChangeFailed(Exception):
    """A membership change failed. The message says why, and what to do."""

    def __init__(self, cause: Cause, message: str) -> None:
        super().__init__(message)
        self.cause = cause


_REFUSALS: dict[int, str] = {
    ErrorCode.RECONFIG_IN_PROGRESS: "the last change is not finished; see `znoded members`, then retry",
    ErrorCode.BAD_VERSION: "the membership changed meanwhile; see `znoded members`, then retry",
    ErrorCode.BAD_ARGUMENTS: "none of the present voters would be left; add the new members first",
    ErrorCode.NEW_CONFIG_NO_QUORUM: "the remaining voters would have no quorum: too few are connected and up to date",
}


class OperatorChanges:
    """Changes the membership through one member. The methods raise `ChangeFailed`."""

    def __init__(
        self, state: ServerState, availability: Availability, replica: Replica, server: Host, reactor: Reactor
    ) -> None:
        self._state = state
        self._availability = availability
        self._replica = replica
        self._server = server
        self._reactor = reactor

    async def by_token(self, add: Sequence[str], remove: Sequence[int], replace: Sequence[int]) -> list[str]:
        """Change the membership for an authenticated operator, and return the resulting server lines.

        `add` has new or changed server lines. A member in `replace` rejoins as a new member with an empty data
        directory, using its line in `add` or else its current line. If `cluster.auto_replace` is on and it has already
        rejoined from the new address, this only updates its line.
        """
        replica = self._replica
        if not self._availability.serving or not replica.reaches_leader:
            raise ChangeFailed(Cause.NO_LEADER, "this member reaches no leader; a change needs a quorum of the voters")
        membership = replica.membership
        members = membership.by_number
        if unknown := sorted({*remove, *replace} - members.keys()):
            raise ChangeFailed(Cause.INVALID, f"there is no member {unknown[0]}")
        running = {status.number for status in replica.members() if status.number in replace and status.connected}
        try:
            lines = _parse_lines(add)
            for number in sorted(running):
                is_done = number in lines and was_replaced_by(lines[number], membership)
                if not (is_done and self._state.config.cluster.auto_replace):
                    raise ChangeFailed(Cause.CONFLICT, f"member {number} is running with its data; stop it first")
            leaving = sorted({*remove, *replace} - running)
            joining = {number: members[number] for number in replace} | lines
            after = membership.joined_by(joining.values(), leaving, replica.configuration.highest_id)
            check_members(after)
        except BadServers as error:
            raise ChangeFailed(Cause.INVALID, str(error)) from None
        numbers = ",".join(map(str, leaving)).encode()
        version = self._state.tree.config_version
        await self._reconfig(ReconfigRequest(_join_lines(joining.values()), numbers, None, version), BY_TOKEN)
        return after.text.splitlines()

    async def by_files(self, members: Members, version: int) -> None:
        """Set the membership to `members` from edited configuration files. Fails unless it is still at `version`."""
        replica = self._replica
        try:
            after = replica.membership.after(members.values(), replica.configuration.highest_id)
            check_members(after)
        except BadServers as error:
            raise ChangeFailed(Cause.INVALID, str(error)) from None
        await self._reconfig(ReconfigRequest(None, None, _join_lines(members.values()), version), BY_FILES)

    async def _reconfig(self, request: ReconfigRequest, identity: Identity) -> None:
        session = LocalSession(self._state, self._availability, self._server, self._reactor, TIMEOUT_MS)
        session.start()
        try:
            written = await session.write(request.encode(), encode_identities([SUPER, identity]), Op.RECONFIG)
        except NotWritten:
            raise ChangeFailed(Cause.NO_LEADER, "no leader answered; nothing was changed") from None
        except OutcomeUnknown:
            message = "no answer came, but the change may have been made; run `znoded members` at another member"
            raise ChangeFailed(Cause.UNKNOWN, message) from None
        finally:
            session.write(b"", b"", Op.CLOSE_SESSION).addBoth(lambda _: self._reactor.callLater(0, session.stop))
        if written.error:
            raise ChangeFailed(Cause.CONFLICT, _REFUSALS.get(written.error, f"refused with error {written.error}"))


def _parse_lines(lines: Sequence[str]) -> dict[int, server_lines.Member]:
    """Parse server lines into members by number. Raises BadServers for an invalid or duplicate line."""
    members: dict[int, server_lines.Member] = {}
    for member in map(parse_operator_line, lines):
        if members.setdefault(member.number, member) is not member:
            raise BadServers(f"server.{member.number} is given twice")
    return members


def _join_lines(members: Iterable[server_lines.Member]) -> bytes:
    return ",".join(member.line for member in members).encode()
