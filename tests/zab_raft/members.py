"""A replica of a journal, started by hand, for tests."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from tests.zab_raft.journal import Journal, application_of
from tests.zab_raft.pump import PumpReactor
from znoded.config import parse
from znoded.member.replication import make_peers
from znoded.zab_raft.core.messages import EntryKind
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.replica.options import Environment, ReplicaOptions, bootstrap_table
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.options import StorageOptions
from znoded.zab_raft.storage.recovery import Recovery

NEVER_MS = 10**9


def standalone_replica(reactor: PumpReactor, storage: StorageOptions, files: Files | None = None) -> Replica:
    """The replica of a member without peers, not started."""
    options = ReplicaOptions(storage, Membership(), bootstrap_table(Membership()))
    return Replica(reactor, options, partial(make_peers, parse({}), reactor), Environment(files or Files()))


def commands_in_log(log_path: Path, checkpoint_index: int = 0, checkpoint_term: int = 0) -> list[bytes]:
    """The commands that a start would find behind such a checkpoint."""
    recovery = Recovery(str(log_path), checkpoint_index, checkpoint_term)
    recovery.read()
    return [each.data for each in recovery.entries if each.kind is EntryKind.COMMAND and each.index > checkpoint_index]


class JournalMember:
    """A replica with small segments whose checkpoints come only when the test asks. `start` first."""

    def __init__(
        self,
        data_dir: Path,
        files: Files | None = None,
        segment_bytes: int = 1 << 16,
        checkpoint_bytes: int = 1 << 40,
        checkpoint_interval_ms: int = NEVER_MS,
        member: int = 1,
    ) -> None:
        self.reactor = PumpReactor()
        self.journal = Journal()
        self.errors: list[BaseException] = []
        options = StorageOptions(str(data_dir), member, segment_bytes, checkpoint_interval_ms, checkpoint_bytes)
        self.replica = standalone_replica(self.reactor, options, files)

    def start(self) -> JournalMember:
        self.reactor.result_of(self.replica.start(application_of(self.journal, self.errors.append)))
        return self

    def write(self, *commands: bytes) -> None:
        """Propose the commands as one batch and return when it is applied."""
        assert self.replica.propose(list(commands))
        last = len(self.journal.commands) + len(commands)
        self.reactor.run_until(lambda: len(self.journal.commands) >= last)

    def checkpoint(self) -> None:
        """Have the checkpoint's interval pass and return when the checkpoint was stored, or has failed."""
        self.reactor.advance(NEVER_MS / 1000)
        self.reactor.result_of(self.replica._running.checkpointer.idle)

    def stop(self) -> None:
        self.reactor.result_of(self.replica.stop())


def commands_in(data_dir: Path) -> list[bytes]:
    """Start a member on the directory and return what it has; then stop it again."""
    member = JournalMember(data_dir).start()
    commands = list(member.journal.commands)
    member.stop()
    return commands
