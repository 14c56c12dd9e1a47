"""`znoded recover`: what one member has after a loss of quorum, and a new cluster out of it if that is wanted.

It works on the data directory of a member that is stopped. What it does there is in `zab_raft.replica.quorum_loss`.

First it checks that the lost members answer neither at their peer address nor at their client address.
"""

from __future__ import annotations

import os
import pwd
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime

import click

from znoded import __version__
from znoded.addresses import Address
from znoded.member.offline_tree import OfflineTree
from znoded.tree.commands import HEAD, HEAD_BYTES
from znoded.word_client import ask_word, mode_in
from znoded.zab_raft.errors import DirectoryError, StorageError
from znoded.zab_raft.membership.server_lines import Member
from znoded.zab_raft.replica.recovery.quorum_loss import By, QuorumLossRecovery
from znoded.zab_raft.replica.recovery.records import Renewal
from znoded.zab_raft.replica.recovery.repair import read_repair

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


MS_PER_S = 1000


class RecoveryRefused(Exception):
    """Nothing was done; the message says why."""


@click.command()
@click.argument("path", metavar="DATA_DIR")
@click.option(
    "--give-up",
    metavar="NUMBERS",
    help="The numbers of all other members, such as 1,2: start a new cluster without them. They can never rejoin it.",
)
def recover(path: str, give_up: str | None) -> int:
    """After the loss of a quorum: show what a stopped member has, or go on with it alone."""
    tree = OfflineTree()
    try:
        _check_owner(path)
        with closing(QuorumLossRecovery(path, tree)) as survivor:
            if give_up is None:
                print("\n".join(_shown(survivor, tree)))
            else:
                print("\n".join(_done(_new_cell(survivor, give_up))))
    except (RecoveryRefused, StorageError, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    return 0


def _new_cell(survivor: QuorumLossRecovery, give_up: str) -> Renewal:
    """Raises RecoveryRefused, StorageError or OSError."""
    if not survivor.unfinished:
        _check(survivor, give_up)
    now = datetime.now(UTC)
    by = By(now.isoformat(timespec="seconds"), socket.gethostname(), _user(), __version__)
    return survivor.begin_new_cell(by)


def _check(survivor: QuorumLossRecovery, give_up: str) -> None:
    """Raise RecoveryRefused unless it needs others, exactly all of them are given up, and none of them answers."""
    if not survivor.needs_others:
        raise RecoveryRefused(f"member {survivor.meta.member} is the only voter and needs no recovery; start it")
    others = _others(survivor)
    numbers = ",".join(str(member.number) for member in others)
    if sorted(give_up.replace(" ", "").split(",")) != sorted(numbers.split(",")):
        raise RecoveryRefused(f"--give-up must list exactly the other members: {numbers}, not {give_up}")
    if signs := _signs(others):
        raise RecoveryRefused("\n".join(_still_there(signs)))


def _signs(others: list[Member]) -> list[Sign]:
    return [sign for member in others if (sign := look_for(member)) is not None]


def _still_there(signs: list[Sign]) -> Iterator[str]:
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
    yield "znoded members. Otherwise, first stop the running members permanently."


def _shown(survivor: QuorumLossRecovery, tree: OfflineTree) -> Iterator[str]:
    meta, state = survivor.meta, survivor.hard_state
    yield f"{survivor.directory.path}: member {meta.member}, raft id {meta.raft_id}, of cluster {meta.cell}"
    yield f"term           {state.term}"
    yield f"last entry     index {survivor.last_index} of term {survivor.last_term}"
    yield f"committed      up to index {state.commit}, as known to this member"
    yield f"last command   {_age(survivor.last_command)}"
    yield f"resulting tree {len(tree.tree.nodes)} znodes, {len(tree.tree.sessions)} sessions, and these members:"
    for member in sorted(survivor.membership.members.values(), key=lambda member: member.number):
        yield f"  {member.line}"
    yield ""
    if repair := read_repair(survivor.directory):
        yield f"Prefer another survivor: this one may lack writes or have wrong data. It stopped with: {repair.reason}"
        yield ""
    if survivor.unfinished:
        yield "An earlier recovery was interrupted: run this command again with the same --give-up."
        return
    others = _others(survivor)
    if signs := _signs(others):
        yield from _still_there(signs)
        return
    yield "No other member is reachable from here."
    numbers = ",".join(str(member.number) for member in others)
    yield (
        "If several members survived, recover the one whose last entry has the highest term, and then the highest "
        "index."
    )
    yield "Read docs/operate/disaster-recovery.md. To continue with this member alone and drop the others permanently:"
    yield f"  znoded recover {survivor.directory.path} --give-up {numbers}"


def _done(record: Renewal) -> Iterator[str]:
    yield (
        f"Member {record.member} is now the only voter of a new cluster, {record.new_cell}, with all of its data. "
        "Start it."
    )
    yield (
        "Empty the data directories of all other members before they restart, then add them one at a time with "
        "`znoded members add`."
    )


def _others(survivor: QuorumLossRecovery) -> list[Member]:
    return sorted(survivor.others.values(), key=lambda member: member.number)


def _age(command: bytes) -> str:
    """When the command was proposed."""
    if len(command) < HEAD_BYTES:
        return "not in the log any more"
    time_s = HEAD.unpack_from(command)[0] / MS_PER_S
    hours, seconds = divmod(max(0, round(time.time() - time_s)), 3600)
    age = f"{hours} h {seconds // 60} min {seconds % 60} s"
    return f"{datetime.fromtimestamp(time_s, UTC).isoformat(sep=' ', timespec='seconds')}, {age} ago"


def _check_owner(path: str) -> None:
    """Raise unless whoever runs the member can read what is written here."""
    owner = os.stat(path).st_uid if os.path.isdir(path) else os.geteuid()
    if owner != os.geteuid():
        raise DirectoryError(f"{path} belongs to user {_name(owner)}: run this command as that user")


def _user() -> str:
    """Who runs this, and in whose place."""
    real = os.environ.get("SUDO_USER")
    return _name(os.geteuid()) + (f" (sudo by {real})" if real else "")


def _name(user_id: int) -> str:
    try:
        return pwd.getpwuid(user_id).pw_name
    except KeyError:
        return str(user_id)
