"""The backups of a member with a real checkpoint, whose role, quorum and time the test sets."""

import errno
import os
import shutil
from types import SimpleNamespace

from twisted.logger import formatEvent

from tests.support.inline_reactor import InlineReactor
from znoded.member.backup.backups import Backups
from znoded.tree.tables import META
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import BackupExists
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.files import Files

CLUSTER_ID, ZXID, INDEX, TERM = "0123abcd" + "e" * 24, 0x7A1, 31, 4
START_S = 1_800_000_000


class Member:
    """It is its own replica. `is_current` is what the quorum says; None if that is silent."""

    cluster_id, term, applied_index = CLUSTER_ID, TERM, INDEX
    has_joined = leads = is_current = True
    error = read_only = None

    def __init__(self, path, events):
        self.path, self.events, self.clock, self.tree = path, events, InlineReactor(), Tree()
        (path / "state").mkdir(parents=True)
        self.directory = SimpleNamespace(
            path=str(path), state_path=str(path / "state"), files=Files(), meta=SimpleNamespace(cell=CLUSTER_ID)
        )
        self.checkpoint = Checkpoint(self.directory.state_path)
        self.checkpoint.write({META: {b"zxid": ZXID.to_bytes(8)}, b"table": {b"key": b"value" * 30_000}}, INDEX, TERM)
        self.tree.zxid, self.unconfirmed = ZXID, []
        self.backups = Backups(self.clock, self, self.tree)

    def time(self):
        return START_S + self.clock.seconds()

    def metrics(self):
        return {metric.name: metric.value for metric in self.backups.metrics()}

    def logged(self, level):
        return [
            formatEvent(each)
            for each in self.events
            if (each["log_level"].name, each["log_namespace"][:20]) == (level, "znoded.member.backup")
        ]

    def confirm_reads(self, then):
        if self.is_current is None:
            self.unconfirmed.append(then)
        else:
            then(self.is_current)

    async def backup_source(self):
        if self.error:
            raise self.error
        return self.checkpoint.source()

    async def backup(self, path):
        if self.read_only and os.path.dirname(path) == str(self.path.parent):
            raise OSError(self.read_only, errno.errorcode[self.read_only])
        if self.error or os.path.exists(path):
            raise self.error or BackupExists(path)
        os.mkdir(path)
        shutil.copytree(self.directory.state_path, os.path.join(path, "state"))
