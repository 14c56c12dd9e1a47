"""`znoded recover`: reports on a stopped server's data and, on request, makes a new cluster from it.

`QuorumLossRecovery` recovers a member's intact files in place. If files are damaged, or a repair has moved them aside,
the intact part is copied and recovered, and the copy replaces them. If the data cannot be tied to a member of a
cluster, it becomes a data directory from which a new cluster bootstraps.
"""

from __future__ import annotations

import os
import shutil
import socket
import sys
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import NamedTuple

import click

from znoded import __version__
from znoded.cli.backup.file_sets import file_sets, is_server_directory, meta_if_intact, original_of
from znoded.cli.backup.other_members import probe_members, still_running_lines
from znoded.cli.backup.replacement import Replacement, check_owner, user_name, when_unlocked
from znoded.cli.backup.usable_data import UsableData, accept_loss_option, age, copy_usable, print_lines, tree_report
from znoded.cli.signals import interrupted_by_sigterm
from znoded.common.feature_level import UpgradeNeeded
from znoded.member.offline_tree import OfflineTree, read_copy
from znoded.tree.commands import HEAD, HEAD_BYTES
from znoded.zab_raft.errors import CheckpointDamaged, FileDamaged, LogDamaged, StorageError
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member
from znoded.zab_raft.membership.standing import read_standing
from znoded.zab_raft.replica.recovery import records
from znoded.zab_raft.replica.recovery.quorum_loss import Initiator, NoSurvivor, QuorumLossRecovery
from znoded.zab_raft.storage.directory import Meta, Origin, empty_member
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.options import StorageOptions


class RecoveryRefused(Exception):
    """The recovery was refused, and nothing was changed. The message says why."""


class Request(NamedTuple):
    """The arguments of `znoded recover`."""

    path: str
    give_up: str | None
    accepts_loss: bool
    log_dir: str | None

    @property
    def is_dry_run(self) -> bool:
        return self.give_up is None and not self.accepts_loss

    def command(self, others: Iterable[Member] = (), accepts_loss: bool = True) -> str:
        """Return the `znoded recover` command line with which the operator can drop the members `others`."""
        shows, numbers = StorageOptions(self.path, log_dir=self.log_dir).recover_command, _numbers(others)
        return f"  {shows}{numbers and f' --give-up {numbers}'}{' --accept-loss' if accepts_loss else ''}"


@click.command()
@click.argument("path", metavar="DATA_DIR")
@click.option(
    "--give-up",
    metavar="NUMBERS",
    help="The numbers of all other members, such as 1,2: start a new cluster without them. They can never rejoin it.",
)
@accept_loss_option
@click.option("--log-dir", metavar="DIR", help="The server's log.dir. [default: the one that DATA_DIR records]")
def recover(path: str, give_up: str | None, accept_loss: bool, log_dir: str | None) -> int:
    """After quorum loss or damage: report on a stopped server's data, or start a new cluster from that data alone."""
    request = Request(os.path.abspath(path), give_up, accept_loss, log_dir and os.path.abspath(log_dir))
    try:
        check_owner(path)
        with interrupted_by_sigterm():
            _recover(request)
    except (RecoveryRefused, StorageError, UpgradeNeeded, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    return 0


def _recover(request: Request) -> None:
    path, tree = request.path, OfflineTree()
    if request.log_dir and (original := original_of(path, request.log_dir)):
        raise RecoveryRefused(f"the log in {request.log_dir} belongs to {original}; `znoded restore` reads a copy")
    if is_server_directory(path) and not os.path.exists(os.path.join(path, "meta")):
        return _recover_copy(request, FileDamaged(f"{path}/meta is missing"))
    try:
        survivor = when_unlocked(lambda: QuorumLossRecovery(path, tree, log_dir=request.log_dir))
    except (NoSurvivor, FileDamaged, LogDamaged, CheckpointDamaged) as error:
        del tree  # free the memory of a large tree
        return _recover_copy(request, error.with_traceback(None))
    with closing(survivor):
        if request.is_dry_run:
            print_lines(_summary_lines(request, survivor, tree))
            print_lines(_other_sets(request, path))
        return print_lines(_recover_alone(request, survivor, has_loss=False))


def _recover_copy(request: Request, cause: StorageError) -> None:
    """Recover a copy of the intact data and replace the original with it. A dry run only reports what it would do."""
    with closing(Replacement(request.path, request.log_dir)) as replacement:
        if not replacement.is_interrupted:
            replacement.begin()
            outcome = _make_draft(request, replacement.draft, cause)
        elif request.is_dry_run:
            outcome = ["An earlier recovery or restore was interrupted. To finish it:", request.command()]
        else:
            outcome = ["The recovery or restore that was interrupted is finished. Start the server."]
        places = [] if request.is_dry_run else replacement.install()
    print_lines(outcome)
    print_lines(f"The old files are kept in {place}." for place in places)


def _make_draft(request: Request, draft: str, cause: StorageError) -> list[str]:
    """Copy the server's intact data to `draft`, and recover it there except in a dry run. Return lines to print."""
    data = copy_usable(request.path, file_sets(request.path, request.log_dir), draft, "recover")
    if not data.faults and not isinstance(cause, NoSurvivor):
        data.faults.append(str(cause))
    home = data.source.home
    stored = read_copy(draft)
    membership, report = stored.membership, list(tree_report(stored.tree))
    del stored
    meta = meta_if_intact(home) or _rebuild_meta(home, membership)
    own = meta_if_intact(request.path)
    if meta is None or meta.raft_id not in membership.members or (own and own.cell not in ("", meta.cell)):
        origin = Origin.IMPORT if meta and meta.seed is Origin.IMPORT else Origin.RESTORE
        _write_meta(draft, Meta("", meta.member if meta else 1, initialised=False, seed=origin))
        print_lines([*data.report(), *report, *_other_sets(request, data.source.place)])
        if meta is None and (running := probe_members(list(membership.members.values()))):
            return _advise_or_refuse(request, list(still_running_lines(running)))
        return _recover_as_seed(request, draft, data, cause)
    _write_meta(draft, meta)
    with suppress(FileDamaged, FileNotFoundError):
        records.Renewals(home)  # loading verifies the file
        shutil.copy(os.path.join(home, records.FILE_NAME), draft)
    tree = OfflineTree()
    with closing(QuorumLossRecovery(draft, tree)) as survivor:
        print_lines(
            [*_summary_lines(request, survivor, tree), *data.report(), *_other_sets(request, data.source.place)]
        )
        return _recover_alone(request, survivor, has_loss=bool(data.faults))


def _rebuild_meta(home: str, membership: Membership) -> Meta | None:
    """Rebuild the lost `meta` file of the data directory `home`, or return None if its member's id is ambiguous.

    Another file, `standing`, lists the other voters, so this member must be the one voter that is not listed there.
    """
    standing = read_standing(home, None)
    if not standing or not standing.cell or len(own := membership.voters - set(standing.other_voters)) != 1:
        return None
    (raft_id,) = own
    return replace(empty_member(membership.members[raft_id].number), cell=standing.cell, raft_id=raft_id)


def _write_meta(path: str, meta: Meta) -> None:
    Files().replace(os.path.join(path, "meta"), meta.encode())


# ---- recovering; each function returns the lines to print, or raises RecoveryRefused


def _recover_as_seed(request: Request, draft: str, data: UsableData, cause: StorageError) -> list[str]:
    if request.accepts_loss:
        read_copy(draft, stores_log=True)
        return [
            "",
            "Start the server: it begins a new cluster with this data, and with zxids above all earlier ones.",
            "If its configuration lists other members, start those with new data directories.",
        ]
    if not data.faults and not data.source.is_set_aside:
        raise RecoveryRefused(f"{cause} and needs no recovery; start it. If it refuses:\n{request.command()}")
    return _advise_or_refuse(request, ["To go on with this data; the old files are kept:", request.command()])


def _recover_alone(request: Request, survivor: QuorumLossRecovery, has_loss: bool) -> list[str]:
    if survivor.unfinished and request.is_dry_run:
        return ["", "An earlier recovery was interrupted: run this command again with the same options."]
    if not survivor.unfinished and (advice := _advice(request, survivor, has_loss)):
        return _advise_or_refuse(request, advice)
    by = Initiator(datetime.now(UTC).isoformat(timespec="seconds"), socket.gethostname(), _user(), __version__)
    record = survivor.begin_new_cluster(by)
    what = "what is left" if has_loss else "all"
    return [
        f"Member {record.member} is now the only voter of a new cluster, {record.new_cell}, with {what} of its data.",
        "Start it. Then add any other members one at a time with `znoded members add`, and start each of them.",
    ]


def _advise_or_refuse(request: Request, advice: list[str]) -> list[str]:
    if not request.is_dry_run:
        raise RecoveryRefused("\n".join(advice))
    return ["", *advice]


def _advice(request: Request, survivor: QuorumLossRecovery, has_loss: bool) -> list[str]:
    """Return lines that tell the operator why `znoded recover` cannot proceed yet, and what to do.

    The list is empty if --give-up names exactly the other members, none responds, and any data loss is accepted.
    """
    others = sorted(survivor.others.values(), key=lambda member: member.number)
    if not (survivor.needs_others or has_loss or request.accepts_loss):
        alone = f"member {survivor.meta.member} is the only voter and needs no recovery; start it. If it refuses:"
        return [alone, request.command(others)]
    command, numbers = request.command(others, has_loss or request.accepts_loss), _numbers(others)
    is_named = sorted((request.give_up or "").replace(" ", "").split(",")) == sorted(numbers.split(","))
    if request.give_up is not None and not is_named:
        return [f"--give-up must list exactly the other members: {numbers or 'none'}, not {request.give_up}", command]
    if running := probe_members(others):
        return list(still_running_lines(running))
    if is_named and not request.is_dry_run and (request.accepts_loss or not has_loss):
        return []
    if not others:
        return ["To go on with this data; the old files are kept:", command]
    return [
        "No other member is reachable from here.",
        "If several members survived, recover the one whose last entry has the highest term, then the highest index.",
        "Read docs/operate/disaster-recovery.md. To continue with this member alone and drop the others permanently:",
        command,
    ]


# ---- texts


def _summary_lines(request: Request, survivor: QuorumLossRecovery, tree: OfflineTree) -> Iterator[str]:
    meta, state, command = survivor.meta, survivor.hard_state, survivor.last_command
    yield f"{request.path}: member {meta.member}, raft id {meta.raft_id}, of cluster {meta.cell}"
    yield f"term           {state.term}"
    yield f"last entry     index {survivor.last_index} of term {survivor.last_term}"
    yield f"committed      up to index {state.commit}, as known to this member"
    yield f"last command   {age(HEAD.unpack_from(command)[0] if len(command) >= HEAD_BYTES else tree.tree.time_ms)}"
    yield f"resulting tree {len(tree.tree.nodes)} znodes, {len(tree.tree.sessions)} sessions, and these members:"
    for member in sorted(survivor.membership.members.values(), key=lambda member: member.number):
        yield f"  {member.line}"
    if repair := survivor.repair:
        yield ""
        yield f"Prefer another survivor: this one may lack writes or have wrong data. It stopped with: {repair.reason}"


def _other_sets(request: Request, used: str) -> Iterator[str]:
    for each in file_sets(request.path, request.log_dir):
        if each.is_set_aside and each.place != used:
            yield f"also set aside {each.place}, which `znoded restore` reads"


def _numbers(members: Iterable[Member]) -> str:
    return ",".join(str(member.number) for member in members)


def _user() -> str:
    """Return the current user's name and, under sudo, also the invoking user's."""
    real = os.environ.get("SUDO_USER")
    return user_name(os.geteuid()) + (f" (sudo by {real})" if real else "")
