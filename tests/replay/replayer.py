"""One process that replays logs: `python -m tests.replay.replayer LOGS WAY` prints a trace of each, as JSON.

A trace has a line for what each stretch of the log answered and fired, and one for each part of the state after it.
"""

import hashlib
import json
import pickle
import random
import sys
import tempfile
from collections import defaultdict
from contextlib import closing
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


class Way(NamedTuple):
    """`restart` says what the tree is loaded from now and then: "checkpoint", a proxy's "snapshot", or nothing."""

    name: str
    hash_seed: int
    batch: int = STRETCH
    restart: str = ""
    restart_odds: float = 0.0
    options: TreeOptions = TreeOptions()
    python_flags: tuple[str, ...] = ()


_STRICT = TreeOptions(False, False, True, True, True, 0, 0, children_bytes=1, acl_entries=1, keyspace_bytes=1)
WAYS = [
    Way("plain", 0),
    Way("one by one", 1, batch=1, options=_STRICT, python_flags=("-O", "-X", "int_max_str_digits=640")),
    Way("from checkpoints", 2, 7, "checkpoint", 0.3, TreeOptions(history_bytes=20_000, history_retention_ms=5000)),
    Way("from snapshots", 3, 3, "snapshot", 0.5, _STRICT, ("-X", "int_max_str_digits=0")),
]


class Listener:
    """Notes what a migration asks of its member."""

    def __init__(self, output):
        self._output = output

    def __getattr__(self, name):
        return lambda *arguments: self._output.append((name, arguments))


def trace(log, way, store):
    chance, tree, lines = random.Random(way.hash_seed), Tree(way.options), []
    for start in range(0, len(log), STRETCH):
        output, end = [], min(start + STRETCH, len(log))
        for first in range(start, end, way.batch):
            last = min(first + way.batch, end)
            _apply(tree, first + 1, log[first:last], output)
            if chance.random() < way.restart_odds:
                tree = _restarted(tree, way, store, last)
        for part, value in {"replies and events": output, **_state(tree)}.items():
            lines.append(f"{part}, entries {start + 1} to {end}: {hashlib.sha1(ascii(value).encode()).hexdigest()}")
    return lines


def _apply(tree, first_index, commands, output):
    for run, results in runs(tree, first_index, commands, Listener(output)):
        migration = tree.migration
        for _ in run:
            *head, error, body = next(results)
            output.append((*head, int(error), body, tree.zxid, [_plain(event) for event in tree.events]))
            tree.events.clear()
            if tree.migration is not migration:
                break


def _plain(event):
    kind, path, acl = event
    return int(kind), path, acl and [(int(perms), scheme, name) for perms, scheme, name in acl]


def _restarted(tree, way, store, index):
    loaded = Tree(way.options)
    if way.restart == "checkpoint":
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


def main(logs_path, way_name):
    (way,) = (way for way in WAYS if way.name == way_name)
    traces = {}
    for seed, log in pickle.loads(Path(logs_path).read_bytes()).items():
        with tempfile.TemporaryDirectory() as folder, closing(Checkpoint(folder, loose_tables=LOOSE_TABLES)) as store:
            traces[seed] = trace(log, way, store)
    print(json.dumps(traces))


if __name__ == "__main__":
    main(*sys.argv[1:])
