"""What a start finds in its directories: ZooKeeper's data, or its own."""

import os

import pytest

from tests.config.files import written
from tests.config.messages import mentions
from znoded.config import data_warnings, parse
from znoded.config.znoded_data import holds_its_log, is_cluster_directory
from znoded.config.zookeeper_data import ZooKeeperData, find_zookeeper_data

pytestmark = pytest.mark.usefixtures("workdir")
OLD = {"data/version-2/snapshot.1a": "", "wal/version-2/log.1b": ""}


def test_only_snapshots_and_logs_are_data():
    data = "snapshot.0", "snapshot.a.gz", "snapshot.f1.snappy", "log.100000001"
    for name in *data, "log.", "snapshot.1.tmp", "acceptedEpoch":
        with written({f"data/version-2/{name}": "", "data/version-2/currentEpoch": ""}):
            assert find_zookeeper_data("data", "data") == (
                ZooKeeperData(("data/version-2",), False) if name in data else None
            )


def test_a_directory_that_cannot_be_listed_may_have_data(monkeypatch):
    def denied(path):
        raise PermissionError(path)

    with written({"wal/version-2/x": ""}), monkeypatch.context() as patch:
        patch.setattr(os, "listdir", denied)
        assert find_zookeeper_data("data", "wal") == ZooKeeperData(("wal/version-2",), False)


def test_a_warning_says_what_happens_to_zookeepers_data(workdir):
    migrating = {"migrate.zoo_cfg": "zoo.cfg"}
    ignored = [f"{name}/version-2 ignored {workdir}/data" for name in ("data", "wal")]
    for files, keys, expected in [
        ({}, migrating, []),
        (OLD, {}, ["data/version-2 wal/version-2 imported"]),
        (OLD, migrating, ["[migrate] data/version-2"]),
        (OLD | {"data/meta": ""}, {}, ignored),
        (OLD | {"data/meta": ""}, migrating, ignored),
        (OLD | {"data/meta": "", "data/imported": ""}, {}, []),
    ]:
        with written(files | {"zoo.cfg": "server.7=a:1:2"}):
            found = data_warnings(parse({"data_dir": "data", "log": {"dir": "wal"}}, keys))
        assert all(mentions(*pair) for pair in zip(found, expected, strict=True)), found


def test_what_a_data_directory_of_znoded_holds():
    for files, expected in [
        ({}, (False, False)),
        ({"data/meta": "member 1\n", "data/log/segment": ""}, (False, True)),
        ({"data/meta": "member 1\nincarnation 7\n", "data/log/lost+found": ""}, (True, False)),
    ]:
        with written(files):
            assert (is_cluster_directory("data"), holds_its_log("data")) == expected
