"""Reads the cluster's membership from the configuration or the tree, and plans reconfig requests.

A change must be planned on the state that it will be applied to, so all earlier proposals must be applied first.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from typing import cast

from twisted.logger import Logger

from znoded.config import Config
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import JuteError
from znoded.net.rate_limited_log import printable
from znoded.net.reactor.interface import wall_ms
from znoded.status.rows import MemberList, MemberRow, NoMemberList
from znoded.tree.proposals import accepted_reconfig, new_membership, refused_reconfig
from znoded.tree.reconfig import BY_FILES, CheckedReconfig, check_request, check_rights, original
from znoded.tree.tree import Tree
from znoded.zab_raft.core import errors as core_errors
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.membership.changes import MemberStatus, change
from znoded.zab_raft.membership.members import MAX_NUMBER, Membership
from znoded.zab_raft.membership.server_lines import (
    BadServers,
    Member,
    NoNumber,
    Role,
    parse_joining,
    parse_leaving,
    parse_members,
)
from znoded.zab_raft.replica.machine import Plan, Refusal
from znoded.zab_raft.replica.replica import Replica

log = Logger()

_CODES = {
    Refusal.PENDING: ErrorCode.RECONFIG_IN_PROGRESS,
    Refusal.NO_QUORUM: ErrorCode.NEW_CONFIG_NO_QUORUM,
    Refusal.IMPOSSIBLE: ErrorCode.BAD_ARGUMENTS,
}


def configured_membership(config: Config) -> Membership:
    """Return the initial membership of a cluster bootstrapped from `config`. Raises BadServers."""
    roles = {"voter": Role.VOTER, "learner": Role.LEARNER}
    members = config.cluster.members.items()
    return Membership.initial(Member(number, each.peer, each.client, roles[each.role]) for number, each in members)


class ReconfigPlanner:
    """Turns ZooKeeper reconfig requests into Raft membership changes. `may_log` limits the logging of refusals."""

    original = staticmethod(original)

    def __init__(self, tree: Tree, configuration: Callable[[], Configuration], may_log: Callable[[], bool]) -> None:
        self._tree = tree
        self._configuration = configuration
        self._may_log = may_log
        self._encoded = b""
        self._membership = Membership()

    def bootstrap(self, membership: Membership) -> None:
        """Store the cluster's initial membership in the tree. A snapshot loaded later may replace it."""
        self._tree.membership = membership.encode()

    @property
    def membership(self) -> Membership:
        """The members as of the last applied command. Raises JuteError."""
        if self._tree.membership is not self._encoded:
            self._membership = Membership.decode(self._tree.membership)
            self._encoded = self._tree.membership
        return self._membership

    def plan_change(self, command: bytes) -> Plan | bytes:
        """Return the membership change for a reconfig command, or a rejection command to propose instead.

        The change carries the client's command, extended by the new membership. The replica, which knows who is
        connected, checks that a quorum remains. Raises JuteError if `command` is malformed.
        """
        tree, configuration, may_log = self._tree, self._configuration(), self._may_log
        try:
            wanted = check_request(tree, command, is_pending=configuration.joint or not tree.membership)
            membership = _wanted_membership(tree, wanted, configuration.highest_id, may_log)
            check_rights(tree, wanted.identities)
            _check_numbers_last(membership, may_log)
        except Refused as refused:
            return refused_reconfig(command, refused.err)
        except (NoNumber, JuteError):
            return refused_reconfig(command, ErrorCode.MARSHALLING_ERROR)
        except BadServers:
            return refused_reconfig(command, ErrorCode.BAD_ARGUMENTS)
        context = accepted_reconfig(command, membership.encode(), membership.text.encode())
        return Plan(change(membership, configuration, context), membership, has_moved=wanted.operator == BY_FILES)

    def refused_change(self, command: bytes, refusal: Refusal) -> bytes:
        """Return the command to propose in place of the reconfig `command`, to fail it with the code for `refusal`."""
        return refused_reconfig(command, _CODES[refusal])


def check_members(membership: Membership) -> None:
    """Raise BadServers if `membership` has no voter, or a member number that is out of range."""
    if not membership.voters:
        raise BadServers("no participant would be left")
    for member in membership.members.values():
        if not 0 <= member.number <= MAX_NUMBER:
            raise BadServers(f"server.{member.number} has no number from 0 to {MAX_NUMBER}")


def show_membership_command(tree: Tree, time_ms: int) -> bytes:
    """Return the command with which a new leader publishes the current membership in /zookeeper/config."""
    return new_membership(time_ms, tree.membership, Membership.decode(tree.membership).text.encode())


def membership_command(tree: Tree, membership: Membership, term: int) -> bytes | None:
    """Return a command that sets `membership`, or None if the tree has not yet applied the first entry of `term`.

    A new leader first republishes the membership. That entry would undo a command that was built any earlier.
    """
    return new_membership(wall_ms(), membership.encode(), membership.text.encode()) if tree.term == term else None


def members_report(config: Config, cluster: Replica) -> MemberList | NoMemberList:
    """Return this member's view of the members, the leader and the term, for the admin listener."""
    try:
        members = [_member_row(status, config) for status in cluster.members()]
    except core_errors.Refused as refused:
        return {"error": f"{refused}; its log names the members that it is waiting for"}
    report: MemberList = {"member": config.member, "leader": cluster.leader, "term": cluster.term, "members": members}
    return report | {"files_lost": True} if cluster.lost_files else report


def _member_row(status: MemberStatus, config: Config) -> MemberRow:
    return cast(MemberRow, {**asdict(status), "zone": _zone_of(status, config)})


def _zone_of(status: MemberStatus, config: Config) -> str:
    """Return the zone that a member reported or, if it has not reported, its zone in the local configuration."""
    listed = config.cluster.members.get(status.number)
    return listed.zone if listed and status.priority is None else status.zone


def _wanted_membership(tree: Tree, wanted: CheckedReconfig, highest_id: int, may_log: Callable[[], bool]) -> Membership:
    """Return the membership that a reconfig requests. Raises BadServers, and logs why if the client may reconfigure."""
    membership = Membership.decode(tree.membership)
    request = wanted.request
    try:
        if request.new_members is None:
            leaving = parse_leaving(_text(request.leaving))
            parse = parse_members if wanted.operator else parse_joining  # an operator may omit client addresses
            membership = membership.joined_by(parse(_text(request.joining)), leaving, highest_id)
        else:
            membership = membership.after(parse_members(_text(request.new_members)), highest_id)
        if not membership.voters:
            raise BadServers("no participant would be left")
    except BadServers as error:
        with suppress(Refused):
            check_rights(tree, wanted.identities)  # otherwise any client could flood the log
            _log_refusal(error, may_log)
        raise
    return membership


def _check_numbers_last(membership: Membership, may_log: Callable[[], bool]) -> None:
    """Raise BadServers, and log it, if `membership` has no voter, or an unsupported member number.

    Call this last, after the permission check. ZooKeeper accepts any server id, so an unauthorized client expects a
    permission error even if its member number is too high.
    """
    try:
        check_members(membership)
    except BadServers as error:
        _log_refusal(error, may_log)
        raise


def _log_refusal(error: BadServers, may_log: Callable[[], bool]) -> None:
    if may_log():
        log.info("reconfig refused: {error}", error=printable(error))


def _text(value: bytes | None) -> str:
    """Decode UTF-8, treating None as empty. Raises BadServers if it is invalid."""
    try:
        return (value or b"").decode()
    except UnicodeDecodeError as error:
        raise BadServers(f"not UTF-8: {error}") from None
