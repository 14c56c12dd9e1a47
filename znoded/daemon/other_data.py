"""Finds ZooKeeper's files and other clusters' data in or next to a member's data directory."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from glob import escape, glob

from znoded.common.metrics.metric import PARENT, Metric, gauge
from znoded.config import Config
from znoded.config.zookeeper_data import IMPORT_RECORD, find_zookeeper_data
from znoded.member.empty_tree_guard import OtherData
from znoded.member.offline_tree import may_have_writes
from znoded.migrate.files.first_start import steps_to_import
from znoded.migrate.files.importer import zookeeper_may_have_writes
from znoded.net.blocking import query_disk
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import StorageError
from znoded.zab_raft.peers.bootstrap import EMPTY_THE_OTHERS
from znoded.zab_raft.replica.recovery import rejoin
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.replica.startup.neighbours import neighbours
from znoded.zab_raft.storage.directory import read_meta


def other_data(config: Config, tree: Tree, replica: Replica) -> Iterator[OtherData]:
    """Yield data on disk that the operator may have meant this member to serve: ZooKeeper's, or another cluster's."""
    if config.migrate is not None:
        return  # `Availability` has its own check for a live migration
    if found := find_zookeeper_data(config.data_dir, config.log.dir):
        has_writes = partial(zookeeper_may_have_writes, config.data_dir, config.log.dir)
        yield OtherData(" and ".join(found.directories), has_writes, steps_to_import(config))
    if replica.standalone or tree.jumps.gaps:
        return  # the server joined no cluster, or the operator chose this tree by a restore or a recovery
    data_dir = os.path.abspath(config.data_dir)
    for path in _foreign_directories(data_dir, replica):
        restore = shlex.join(["znoded", "restore", path, "--data-dir", data_dir, "--replace"])
        steps = f"stop all members, run `{restore}`, {EMPTY_THE_OTHERS}, and start all"
        yield OtherData(path, partial(may_have_writes, path), steps)


def _foreign_directories(data_dir: str, replica: Replica) -> Iterator[str]:
    """Yield directories with another cluster's data, among `data_dir`'s parent, children and set-aside copies."""
    set_aside = (
        path for each in ("unused-seed-*", f"{rejoin.FOLDER}/*") for path in glob(f"{escape(data_dir)}/{each}")
    )
    for path in (*neighbours(data_dir), *sorted(set_aside)):
        with suppress(StorageError, OSError):  # without `meta`, it may be this member's own data, which must heal
            if read_meta(path).cell != replica.cluster_id:
                yield path


def unimported_metric(config: Config, tree: Tree) -> Iterator[Metric]:
    """Yield a gauge that is 1 if this member's directories hold ZooKeeper files that were never imported.

    The files count as imported only if the cluster started from the import, which makes `tree.base` greater than 0.
    """
    try:
        is_there = query_disk(find_zookeeper_data, config.data_dir, config.log.dir or config.data_dir)
        is_ignored = is_there and not (tree.base and query_disk(os.path.exists, f"{config.data_dir}/{IMPORT_RECORD}"))
    except OSError:
        return
    text = "1 while its directories hold ZooKeeper files that were never imported"
    yield gauge("unimported_zookeeper_data", int(bool(is_ignored)), "", text, PARENT)
