"""One process that replays logs: `python -m tests.methods.replay.replayer LOGS WAY` prints a trace of each, as JSON.

A trace has hashes by part and number: of each reply with its events and its command, and of each part of the state
after each stretch of the log. With two more arguments, a part and a number, it has that value in full.

This also runs with the package `znoded` of revisions from the last release on, so it imports only what they all have.
"""

import hashlib
import json
import pickle
import random
import sys
import tempfile
from collections import defaultdict
from contextlib import closing
from itertools import count
from pathlib import Path
from typing import NamedTuple

from znoded.tree import tables
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.tree.migration.apply import runs
from znoded.tree.options import TreeOptions
from znoded.tree.rows import copy_rows
from znoded.tree.tree import Tree
from znoded.zab_raft.storage.checkpoint import Checkpoint

#: The state is compared after every so many entries.
STRETCH = 20
ANSWER = "reply and events"
#: The clock ends the retention, and it is not in the log.
_ALL_HISTORY = TreeOptions(history_retention_ms=sys.maxsize)


class Way(NamedTuple):
    """`restart` says what the tree is loaded from now and then: "checkpoint", a proxy's "snapshot", or nothing.

    With a `batch` of 0, the commands go through `Tree.apply` and not `Tree.apply_batch`.
    """

    name: str
    hash_seed: int
    batch: int = STRETCH
    restart: str = ""
    restart_odds: float = 0.0
    options: TreeOptions = _ALL_HISTORY
    python_flags: tuple[str, ...] = ()
    #: In place of the size from which a command defers the copy of a parent.
    large_bytes: int | None = None

    @property
    def keeps_everything(self):
        """Whether it can be compared in what a restart or a local setting changes, too."""
        return not self.restart and self.options == _ALL_HISTORY


_STRICT = TreeOptions(False, False, True, True, True, 0, 0, children_bytes=1, acl_entries=1, keyspace_bytes=1)
WAYS = [
    Way("plain", 0),
    Way("without batches", 4, batch=0, large_bytes=0),
    Way("one by one", 1, batch=1, options=_STRICT, python_flags=("-O", "-X", "int_max_str_digits=640")),
    Way(
        "from checkpoints",
        2,
        7,
        "checkpoint",
        0.3,
        TreeOptions(history_bytes=20_000, history_retention_ms=5000),
        large_bytes=73,
    ),
    Way("from snapshots", 3, 3, "snapshot", 0.5, _STRICT, ("-X", "int_max_str_digits=0")),
]


class Listener:
    """Notes what a migration asks of its member."""

    def __init__(self, output):
        self._output = output

    def __getattr__(self, name):
        name = "note_received" if name == "noted" else name  # its name up to release 0.7
        return lambda *arguments: self._output.append((name, arguments))


def trace(log, way, store):
    """Each part, the number of the reply or of the last entry, and its value."""
    chance, tree, stored = random.Random(way.hash_seed), Tree(way.options), defaultdict(dict)
    answers = count(1)
    if not way.batch:
        tree.apply_batch = lambda first, commands: (tree.apply(*each) for each in enumerate(commands, first))
    for start in range(0, len(log), STRETCH):
        end, zxid = min(start + STRETCH, len(log)), tree.zxid
        for first in range(start, end, way.batch or STRETCH):
            last = min(first + (way.batch or STRETCH), end)
            for answer in _apply(tree, first + 1, log[first:last]):
                yield ANSWER, next(answers), answer
            if chance.random() < way.restart_odds:
                tree = _restarted(tree, way, store, last)
        state = _state(tree) | (_local_state(tree, zxid, stored) if way.keeps_everything else {})
        yield from ((part, end, value) for part, value in state.items())


def _apply(tree, index, commands):
    observed = []
    for run, results in runs(tree, index, commands, Listener(observed)):
        migration = tree.migration
        for command in run:
            *head, error, body = next(results)
            events = [(int(kind), path, _plain(acl)) for kind, path, acl in tree.events]
            observed.append((*head, int(error), body, tree.zxid, events, command))
            tree.events.clear()
            if tree.migration is not migration:
                break
    return observed


def _plain(acl):
    return acl and [(int(perms), scheme, name) for perms, scheme, name in acl]


def _restarted(tree, way, store, index):
    loaded = Tree(way.options)
    if way.restart == "checkpoint":
        tree.history.expire(tree.time_ms, tree.zxid)
        store.write(tree.take_changes(), index, 1)
        with store.reading() as read_table:
            loaded.load(read_table)
    else:
        rows = defaultdict(dict)
        for table, key, value in copy_rows(tree, way.options.history_bytes):
            rows[table][key] = value
        loaded.load(lambda table: sorted(rows[table].items(), reverse=table == tables.NODES))
    return loaded


def _state(tree):
    """What is stored, and what a process derives from it. Quotas and tenants are derived after a whole snapshot."""
    stored = defaultdict(dict)
    for table, key, value in copy_rows(tree, 0):
        stored[table.decode()][key] = value
    del stored["meta"][tables.HISTORY_OLDEST]
    stored["meta"].pop(b"history_time", None)  # how much history is kept is each member's own choice
    state = {
        table: sorted(stored[table].items()) for table in ("nodes", "created", "acls", "kinds", "sessions", "meta")
    }
    state["children"] = sorted(
        (path, sorted(paths), tree.children_bytes[path]) for path, paths in tree.children.items()
    )
    state["ephemerals"] = sorted((each.id, sorted(each.ephemerals or ())) for each in tree.sessions.values())
    state["kept"], state["keyspace"] = sorted(tree.kept.items()), tree.keyspace_bytes
    state["memory"] = tree.overhead_bytes, tree.memory_limit_bytes
    if not (tree.migration and tree.migration.is_loading):
        state["quotas"] = sorted(tree.quotas.items())
        tenants = tree.tenants.by_name.values() if tree.tenants else ()
        state["tenants"] = sorted(
            (each.name, each.znodes, each.data_bytes, each.overhead_bytes, each.policy.limits) for each in tenants
        )
    return state


def _local_state(tree, zxid, stored):
    """The history after `zxid`, what a checkpoint holds (kept in `stored`), the order of children, and metrics."""
    history, after = tree.history, max(zxid, tree.history.oldest)
    changes = history.changes(after, tree.zxid, 1 << 30) if after < tree.zxid else []
    state = {
        "history": [(each[0], int(each.kind), *each[2:-1], _plain(each.acl)) for each in changes],
        "time": tree.time_ms,
        "last change of an ACL": history.last_acl_revision,
        "order of children": sorted((path, list(paths)) for path, paths in tree.children.items()),
        "bytes since the checkpoint": tree.dirty_bytes,
        "refusals": (tree.keyspace_refusals, sorted((+tree.refusals).items()), sorted((+tree.quota_refusals).items())),
    }
    if tree.tenants:
        tenants = sorted((each.name, each.quota_refusals, each.secrets_found) for each in tree.tenants.by_name.values())
        state["refusals of tenants"] = tenants, list(map(tuple, tree.tenants.findings))
    for table, changed in tree.take_changes().items():
        if table in (*tables.COMPARED, tables.META):
            changed = stored[table] = {
                key: value for key, value in (stored[table] | changed).items() if value is not None
            }
        state[f"stored {table.decode()}"] = sorted((key, value and bytes(value)) for key, value in changed.items())
    return state


def main(logs_path, way_name, *shown):
    (way,) = (way for way in WAYS if way.name == way_name)
    if way.large_bytes is not None:
        for name, module in sys.modules.items():
            if name.startswith("znoded.") and hasattr(module, "LARGE_BYTES"):
                module.LARGE_BYTES = way.large_bytes
    traces = {}
    for name, log in pickle.loads(Path(logs_path).read_bytes()).items():
        parts = traces[name] = defaultdict(dict)
        with tempfile.TemporaryDirectory() as folder, closing(Checkpoint(folder, loose_tables=LOOSE_TABLES)) as store:
            for part, index, value in trace(log, way, store):
                is_shown = (part, str(index)) == shown
                parts[part][index] = ascii(value) if is_shown else hashlib.sha1(ascii(value).encode()).hexdigest()[:12]
    print(json.dumps(traces))


if __name__ == "__main__":
    main(*sys.argv[1:])
