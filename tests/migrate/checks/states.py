"""ZooKeeper states and replies that the tests of the checks share, and the names of the checks that refuse a step."""

from __future__ import annotations

import pytest

from tests.migrate import zookeeper_files as files
from tests.migrate.scripted import Migrating
from znoded.jute.records import Acl
from znoded.jute.txns import decode_txn
from znoded.migrate.files.state import STAT_AT, STORED_STAT, ZooKeeperState
from znoded.migrate.live.control import StepRefused

QUEUE, SECRET_ACL = b"/queue", (Acl(31, b"digest", b"user:hash"),)
_FIELDS = ("czxid", "mzxid", "ctime", "mtime", "version", "creates", "aversion", "owner", "pzxid")
ZOOKEEPER = b"Zookeeper version: 3.8.4-9316c2a7, built on 2024-02-12 22:16 UTC\nZxid: 0x100000002\nMode: %s\n"
FOLLOWER = ZOOKEEPER % b"follower"


def state_after(*changes, first_zxid=1):
    """A new ZooKeeper's state after these changes. Each is an op, a record and perhaps a session."""
    state = ZooKeeperState.new()
    for zxid, change in enumerate(changes, first_zxid):
        state.replay(decode_txn(files.txn(zxid, *change)))
    return state


def shift(state, path, **by):
    """Change a znode of ZooKeeper's without a txn."""
    node = state.nodes[path]
    stat = [value + by.get(name, 0) for name, value in zip(_FIELDS, STORED_STAT.unpack(node[STAT_AT:]), strict=True)]
    state.nodes[path] = node[:STAT_AT] + STORED_STAT.pack(*stat)


def item(number, name=b"item-"):
    """The create that ZooKeeper makes when its counter is at this number."""
    return files.create(b"%s/%s%010d" % (QUEUE, name, number), parent_cversion=number + 1)


def with_queue():
    """Of three items, the first is left."""
    cell = Migrating().snap()
    for change in (files.create(QUEUE), item(0), item(1), item(2)):
        cell.inform(change)
    for number in (1, 2):
        cell.inform(files.delete(QUEUE + b"/item-%010d" % number))
    return cell


def failed_checks(cluster, step):
    """The names of the checks that refuse a step. It must have changed nothing."""
    before = cluster.migration.phase, cluster.migration.generation
    with pytest.raises(StepRefused) as refused:
        cluster.step(step, cluster.answer)
    assert (cluster.migration.phase, cluster.migration.generation) == before
    return set(refused.value.failed_checks)
