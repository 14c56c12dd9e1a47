"""A tree that follows a ZooKeeper whose txns the test writes by hand."""

from __future__ import annotations

from tests.migrate import zookeeper_files as files
from tests.tree.world import SECRET, START_MS
from znoded.common.feature_level import CURRENT
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_buffer, encode_int, encode_vector
from znoded.tree.commands import ATTACH, HEAD, Command, encode_command
from znoded.tree.migration import commands
from znoded.tree.migration.apply import apply_offline, runs
from znoded.tree.migration.commands import TxnRequest
from znoded.tree.migration.state import Phase
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import attach_session, new_session, new_term
from znoded.tree.tables import digest_input, take_everything
from znoded.tree.tree import Tree

EPOCH = 3
FIRST = EPOCH << 32
OLD, NEW = 11 << 56 | 1, 1 << 56 | 1
CHECK = Op.CHECK, encode_buffer(b"/") + encode_int(-1)


def multi(*operations):
    return Op.MULTI, encode_vector(operations, lambda each: encode_int(each[0]) + encode_buffer(each[1]))


def failed(error):
    return Op.ERROR, encode_int(error)


class Following:
    """It is its own listener: `heard` has the calls, and `results` the session, error and reply of each command."""

    def __init__(self, options=TreeOptions(), is_born_following=True):
        self.tree, self.log = Tree(options), []
        self.heard, self.results, self.events = [], [], []
        self.term = self.links = self.link = 0
        self.zxid = FIRST
        if is_born_following:
            self.apply(commands.begin(START_MS, Phase.FOLLOWING, 1))
        self.begin_term()

    def __getattr__(self, name):
        return lambda *arguments: self.heard.append((name, *arguments))

    def rehearse(self, txn, change):
        """Nothing in the tree depends on it."""

    @property
    def migration(self):
        return self.tree.migration

    def apply(self, *entries):
        """Apply a batch; what came of it."""
        self.heard, self.results, self.events = [], [], []
        first_index = len(self.log) + 1
        self.log += entries
        for run, results in runs(self.tree, first_index, entries, self):
            migration = self.tree.migration
            for command in run:
                session, _, _, error, body = next(results)
                if HEAD.unpack_from(command)[4] != Command.NOTE:
                    self.results.append((session, error, body))
                self.events += [event[:2] for event in self.tree.events]
                self.tree.events.clear()
                if self.tree.migration is not migration:
                    break
        return self.results

    def calls(self, name):
        return [arguments for called, *arguments in self.heard if called == name]

    def begin_term(self):
        self.term += 1
        self.apply(new_term(START_MS, self.term, SECRET, self.tree.options, CURRENT))

    def decide(self, op, record=b""):
        return self.apply(commands.decision(START_MS, op, self.migration.generation, record))

    def cutover(self, is_forced=False):
        return self.apply(commands.cutover(START_MS, self.migration.generation, is_forced))

    def marker(self, is_forced=False):
        return self.txn(multi(CHECK), 0, TxnRequest(Command.CUTOVER, 0, True, bytes([is_forced])))

    def freeze(self):
        generation = self.migration.generation if self.migration else 0
        return self.apply(commands.begin(START_MS, Phase.FROZEN, self.term, generation))

    def begin_link(self, *pieces):
        self.links += 1
        self.link = self.term << commands.LINK_COUNT_BITS | self.links
        loads = [commands.link_command(Command.LINK_LOAD, self.link, piece) for piece in pieces]
        self.apply(commands.link_command(Command.LINK, self.link, generation=self.migration.generation), *loads)

    def link_up(self, snapshot_zxid=0, epoch=EPOCH, stray_writes=0):
        record = commands.SYNCED.pack(epoch, snapshot_zxid, stray_writes) + encode_buffer(b"servers")
        return self.apply(commands.link_command(Command.LINK_UP, self.link, record))

    def linked(self):
        """With an empty ZooKeeper at first, later by an empty DIFF."""
        self.begin_link()
        self.link_up(0 if self.migration.legacy_zxid else FIRST)
        return self

    def txn(self, change, session=OLD, request=None, attach=0, sequence=0, cxid=None, digest=b""):
        """The next txn: of a client at an old server, unless it answers `request`."""
        self.zxid += 1
        cxid = (-1 if request else 1) if cxid is None else cxid
        txn = files.txn(self.zxid, *change, session, cxid) + digest
        return self.apply(
            commands.legacy_txn(self.link, session if request else 0, attach, sequence, request or TxnRequest(), txn)
        )

    def old_session(self, session=OLD):
        return self.txn((Op.CREATE_SESSION, encode_int(10_000)), session, cxid=0)

    def new_session(self, session=NEW):
        """One that is opened at the cell, with attach 1."""
        self.apply(new_session(START_MS, session, 1, 10_000, None))
        return self.txn((Op.CREATE_SESSION, encode_int(10_000)), session, TxnRequest(Op.CREATE_SESSION), attach=1)

    def reconnect(self, session, attach, error=0):
        self.apply(attach_session(START_MS, session, attach, 6_000))
        return self.txn(multi(CHECK), session, TxnRequest(ATTACH, error, True, encode_int(6_000)), attach)

    def write(self, sequence, session=NEW, attach=1, op=Op.SET_DATA, record=None):
        record = files.set_data(b"/", b"%d" % sequence, -1)[1] if record is None else record
        return self.apply(encode_command(START_MS, session, attach, sequence, op, b"", record))

    def check_replicas(self):
        """A member that applies the log in one batch, and one that loads a checkpoint, have the same state."""
        replayed, loaded = Tree(self.tree.options), Tree(self.tree.options)
        apply_offline(replayed, 1, self.log)
        assert digest_input(replayed) == digest_input(self.tree)
        stored = take_everything(replayed)
        loaded.load(lambda table: sorted(item for item in stored.get(table, {}).items() if item[1] is not None))
        for name in (
            "migration",
            "nodes",
            "acls",
            "created",
            "kinds",
            "children_bytes",
            "keyspace_bytes",
            "quotas",
            "kept",
        ):
            assert getattr(loaded, name) == getattr(self.tree, name), name
        assert {each.id: each.ephemerals or None for each in loaded.sessions.values()} == {
            each.id: each.ephemerals or None for each in self.tree.sessions.values()
        }
