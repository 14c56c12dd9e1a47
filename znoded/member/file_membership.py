"""Keeps a member's configuration file and the cluster's membership in step, and logs where they disagree.

Every member reports its file to the leader, which makes the change that `file_changes.decide` asks for. In the other
direction, a member rewrites ZooKeeper's dynamic configuration file after a change.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from znoded.common.addresses import Address, is_wildcard, with_port
from znoded.config.dynamic_file import DynamicFile
from znoded.member.membership import configured_membership
from znoded.member.operator_changes import ChangeFailed, OperatorChanges
from znoded.net.blocking import STOP_GRACE_S, BlockingCall
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.server.state import ServerState
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.membership import server_lines
from znoded.zab_raft.membership.file_changes import FileReport, Members, decide, describes, differences
from znoded.zab_raft.membership.file_record import FileRecord, decode_report, encode_report, next_report
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files

log = Logger()

TICK_S = 1.0
RETRY_S = 3.0
#: After this long without a leader, a member whose file differs from the membership logs why it is not applied.
NO_LEADER_S = 5.0

_STALE = (
    "the file was not edited since the last membership change, so it is ignored. Update it to match `znoded members`, "
    "or change the cluster with `znoded members add` and `znoded members remove`"
)
_EDITED = (
    "the membership changes when a majority of the voters has restarted with the same edit. To remove more than half "
    "of the voters, shrink in steps (5, 3, 2, 1) or use `znoded members remove`"
)
_MOVES_ONLY = (
    "reconfig is enabled, so files change only addresses, after the members have restarted there. For other changes "
    "use reconfig or `znoded members`"
)
_NO_QUORUM = (
    "a change needs a quorum of the present voters, and there is no leader. Start them until the change is made; if "
    "they are lost, use `znoded recover`"
)


class FileMembership:
    """Keeps a member's configuration file and the membership in step, both ways. `zoo_cfg` is None for a TOML file."""

    def __init__(
        self,
        state: ServerState,
        replica: Replica,
        changes: OperatorChanges,
        reactor: Reactor,
        zoo_cfg: str | None,
        files: Files | None = None,
    ) -> None:
        config = state.config
        self._state = state
        self._replica = replica
        self._changes = changes
        self._reactor = reactor
        self._file: Members = configured_membership(config).by_number
        self._record = FileRecord(config.data_dir, files)
        self._dynamic = DynamicFile(zoo_cfg if config.tree.reconfig else None, config.cluster.dynamic_file)
        self._writing = BlockingCall(self._dynamic.path, self._write)
        self._rewriting: Deferred[None] | None = None
        self._report: FileReport | None = None
        self._version = 0  # the membership version that the file was last compared with
        self._is_confirming = False
        self._is_changing = False
        self._is_rewriting = False
        self._retry_s = 0.0
        self._started_s = 0.0
        self._last_warning = ""
        self._timer = Periodic(reactor, self._tick)

    def start(self) -> None:
        """Start the timer that compares the configured members with the membership, and reports them to the leader."""
        self._started_s = self._reactor.seconds()
        if not self._record.exists():
            self._store(FileReport(self._file, frozenset(), 0))  # now, in case of a restart before there is a leader
        self._timer.start(TICK_S)

    def stop(self) -> Deferred[None] | None:
        """Stop the timer, and give a running rewrite of the file a moment to finish."""
        self._timer.stop()
        if not (self._rewriting and self._is_rewriting):
            return None
        return self._rewriting.addTimeout(STOP_GRACE_S, self._reactor, lambda _result, _timeout_s: None)

    def _tick(self) -> None:
        if not self._replica.reaches_leader:
            is_late = self._report is None and self._reactor.seconds() - self._started_s > NO_LEADER_S
            if is_late and not self._replica.placement.avoided:  # never advise a copy of a member to recover
                self._warn_of_differences(_NO_QUORUM)
            return
        if self._version != self._state.tree.config_version and not (self._is_confirming or self._is_rewriting):
            self._is_confirming = True
            self._replica.confirm_reads(self._read_confirmed)  # catch up first: log replay shows old memberships
        if self._report is None:
            return
        if self._replica.leads:
            self._decide(self._report)
        else:
            self._replica.bus.send(FrameKind.CONFIGURED, encode_report(self._report))

    # ---- this member's file

    def _read_confirmed(self, is_confirmed: bool) -> None:
        self._is_confirming = False
        if is_confirmed:
            self._reactor.callLater(0, self._compare)

    def _compare(self) -> None:
        if not self._timer.running or self._is_rewriting:
            return
        version = self._state.tree.config_version
        report = self._report or next_report(self._last_report(), self._file, version)
        if self._report is None and not self._store(report):
            return
        self._report = report
        self._version = version
        members = self._replica.membership.by_number
        if not differences(self._file, members):
            return
        if report.version == version and report.edited & set(differences(self._file, members)):
            self._warn_of_differences(_MOVES_ONLY if self._state.tree.options.reconfig else _EDITED)
        elif self._dynamic.path and self._state.config.member in members and not self._replica.placement.avoided:
            self._rewriting = Deferred.fromCoroutine(self._rewrite(members, version))
        else:
            self._warn_of_differences(_STALE)

    def _last_report(self) -> FileReport | None:
        """Return the configuration file's member list as it was last saved on disk, or None if that is unknown."""
        try:
            return self._record.read()
        except (DirectoryError, OSError) as error:
            log.warn("{error}; the configuration file counts as not edited", error=error)
            return None

    def _store(self, report: FileReport) -> bool:
        """Persist the member list of the configuration file, and return whether that succeeded.

        An edit of the file must not take effect until it is saved, or the next start would take it for a new edit.
        """
        try:
            self._record.write(report)
        except OSError as error:
            self._warn(
                f"cannot record the configured members, so edits of this member's file do not count yet: {error}"
            )
            return False
        return True

    async def _rewrite(self, members: Members, version: int) -> None:
        """Update the dynamic configuration file in a thread, and record its new content."""
        self._is_rewriting = True
        try:
            self._file = await self._writing.deferred(members, version)
        except (OSError, ValueError, CancelledError) as error:
            why = str(error) or "the member is stopping"
            log.warn("cannot rewrite the dynamic configuration {path}: {error}", path=self._dynamic.path, error=why)
            self._warn_of_differences(_STALE)
            return
        finally:
            self._is_rewriting = False
        log.info("membership version {version:x} written to {path}", version=version, path=self._dynamic.path)
        self._report = FileReport(self._file, frozenset(), version)
        self._store(self._report)

    def _write(self, members: Members, version: int) -> Members:
        """Write `members` to the dynamic configuration file, and return its new lines. Raises OSError or ValueError."""
        own, written = self._state.config.member, self._dynamic.server_lines()
        lines = {number: _updated_line(written.get(number, ""), member) for number, member in sorted(members.items())}
        own_changed = not describes(self._file[own], members[own])
        if own_changed and is_wildcard(self._file[own].peer):
            peer = with_port(self._file[own].peer, Address.parse(members[own].peer).port)
            lines[own] = replace(members[own], peer=peer)
        text = "".join(f"{line.line}\n" for line in lines.values())
        self._dynamic.write(text, version, drop_client_port=own_changed and bool(lines[own].client))
        return lines

    def _warn_of_differences(self, advice: str) -> None:
        members = self._replica.membership.by_number
        if members and (numbers := differences(self._file, members)):
            found = "; ".join(_difference(self._file.get(number), members.get(number)) for number in numbers)
            self._warn(f"the configuration file differs from the cluster's membership ({found}): {advice}")

    def _warn(self, text: str) -> None:
        if text != self._last_warning:
            self._last_warning = text
            log.warn("{text}", text=text)

    # ---- at the leader

    def _decide(self, own: FileReport) -> None:
        if self._is_changing or self._reactor.seconds() < self._retry_s:
            return
        reports = {self._state.config.member: own}
        for number, text in self._replica.file_reports().items():
            with suppress(ValueError):  # skip a report in a later release's format
                reports[number] = decode_report(text)
        membership, tree = self._replica.membership, self._state.tree
        voters = {
            each.number for raft_id, each in membership.members.items() if raft_id in self._replica.configuration.voters
        }
        wanted = decide(membership.by_number, voters, tree.config_version, reports, tree.options.reconfig)
        if wanted is not None:
            self._is_changing = True
            Deferred.fromCoroutine(self._change(wanted, tree.config_version))

    async def _change(self, members: Members, version: int) -> None:
        lines = ", ".join(member.line for _, member in sorted(members.items()))
        try:
            await self._changes.by_files(members, version)
        except ChangeFailed as error:
            self._retry_s = self._reactor.seconds() + RETRY_S
            self._warn(f"the edited configuration files are not applied yet ({lines}): {error}")
        else:
            log.info("membership changed by edited configuration files: {lines}", lines=lines)
        finally:
            self._is_changing = False


def _updated_line(written: str, member: server_lines.Member) -> server_lines.Member:
    """Return the `server.N` line to write for `member`: the existing line, `written`, if that still describes it.

    Reusing it preserves wildcard listen addresses. If `member` has no client address, the one in `written` is kept.
    """
    with suppress(server_lines.BadServers):
        line = server_lines.parse_server(member.number, written)
        if describes(line, member):
            return line
        return replace(member, client=member.client or line.client)
    return member


def _difference(line: server_lines.Member | None, member: server_lines.Member | None) -> str:
    if line is not None and member is not None:
        return f"the file has {line.line}, the cluster {member.line}"
    return f"only the file has {line.line}" if line else f"only the cluster has {member and member.line}"
