"""What a start does about ZooKeeper's files in its directories."""

import shutil
from contextlib import closing
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
from twisted.internet.error import CannotListenError
from twisted.logger import capturedLogs, formatEvent

from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import state_after
from tests.migrate.files.data_dirs import log_of, written
from tests.migrate.files.histories import body_of, digest_section, ephemeral, opened, sealed
from tests.support.inline_reactor import InlineReactor, result_of
from tests.support.naming import Naming
from tests.tree.world import only
from znoded.config import parse
from znoded.config.schema import MigrateConfig
from znoded.member.offline_tree import read_copy
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.first_start import needs_import, steps_to_import, take_over_zookeeper_data
from znoded.migrate.files.importer import Import, Source
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.directory import DataDirectory, Origin, read_meta
from znoded.zab_raft.storage.files import with_checksum

LOG = log_of(1, *map(opened, range(1, 25)), files.create(b"/a", acl=only(b"custom", b"id")), ephemeral(b"/orphan", 99))
EMPTY = {"snapshot.0": sealed(body_of(state_after())), "currentEpoch": b"3"}


class Machine(InlineReactor):
    def __init__(self, taken):
        super().__init__()
        self.taken = set(taken)

    def listenTCP(self, port, *_):
        if port in self.taken:
            raise CannotListenError("", port, "in use")
        self.taken.add(port)
        return SimpleNamespace(stopListening=partial(self.taken.remove, port))


def config_of(data, logs=None, **tables):
    return parse(
        {"data_dir": str(data), "client": {"listen": [":2181"]}, "log": {"dir": str(logs)} if logs else {}} | tables
    )


def start(config, taken=()):
    """Return what was logged."""
    with capturedLogs() as events:
        result_of(take_over_zookeeper_data(config, machine := Machine(taken)))
    assert machine.taken == set(taken)
    return [formatEvent(each) for each in events if each["log_namespace"].startswith("znoded.migrate")]


def refusal_of(*arguments):
    with pytest.raises((MigrationError, DirectoryError)) as raised:
        start(*arguments)
    return raised.value


@pytest.mark.parametrize(("has_log_dir", "has_snapshot"), [(False, True), (True, True), (True, False)])
def test_the_first_start_imports_and_later_ones_refuse_a_second_history(quick_path, has_log_dir, has_snapshot):
    data = written(quick_path / "data", EMPTY) if has_snapshot else quick_path / "data"
    logs = written(quick_path / "logs" if has_log_dir else data, LOG)
    config = config_of(data, has_log_dir and logs)
    assert needs_import(config)
    assert start(config) == [Naming(data), Naming(1), Naming("'custom'"), Naming("0x1a", "sessions", 24)]
    assert (needs_import(config), start(config), b"/a" in read_copy(str(data)).tree.nodes) == (False, [], True)
    assert steps_to_import(config) == Naming("version-2", data, *[logs] * has_log_dir, without=[None])
    written(logs, log_of(0x1B, opened(50)))
    assert refusal_of(config) == Naming(logs, "0x1b", "0x1a", steps_to_import(config))
    shutil.rmtree(logs / "version-2")
    assert start(config) == []
    written(logs, LOG)
    written(data, {"snapshot.2f": b""})
    assert refusal_of(config) == Naming("0x2f", "0x1a")
    (data / "imported").unlink()
    assert start(config) == []


def test_a_zookeeper_that_never_took_a_write_is_imported_without_a_log(quick_path):
    assert start(config_of(data := written(quick_path / "data", EMPTY)))
    assert read_meta(str(data)).seed is Origin.IMPORT


def test_nothing_is_imported_beside_a_running_zookeeper_a_live_migration_or_other_data(quick_path, pem_files):
    data = written(quick_path / "data", LOG)
    config = config_of(data, client={"listen": ["tcp:7001", "tcp:7002"], "tls": pem_files | {"listen": ["tcp:7003"]}})
    for port in (7001, 7002, 7003):
        assert refusal_of(config, [port]) == Naming(port)
    assert refusal_of(replace(config, migrate=MigrateConfig("zoo.cfg"))) == Naming(data, "[migrate]")
    Import(Source(str(data))).write(str(data / "inner"))
    assert refusal_of(config) == Naming(data / "inner")
    assert sorted(each.name for each in data.iterdir()) == ["inner", "version-2"]


def test_an_unused_directory_yields_only_to_data_that_is_due_to_be_imported(quick_path):
    data, logs = quick_path / "data", quick_path / "logs"
    config = config_of(data, logs)
    with closing(DataDirectory(str(data), 1, log_dir=str(logs))):
        meta = read_meta(str(data))
    assert start(config) == []
    written(logs, LOG)
    assert (start(replace(config, migrate=MigrateConfig("zoo.cfg"))), read_meta(str(data))) == ([], meta)
    (data / "imported").write_bytes(with_checksum(b"1a\n"))
    assert (start(config), read_meta(str(data))) == ([], meta)
    (data / "imported").unlink()
    assert start(config)
    assert read_meta(str(data)).seed is Origin.IMPORT


def test_the_first_start_waives_neither_the_logs_nor_the_digest(quick_path):
    snapshot = {"snapshot.5": sealed(body_of(state_after()), digest_section(5, 7))}
    for waiver, logs in {"--snapshot-only": {}, "--ignore-digest": log_of(6)}.items():
        data = written(quick_path / "data", snapshot | logs)
        assert (refusal_of(config_of(data)), list(data.iterdir())) == (Naming(waiver), [data / "version-2"])


def test_no_seed_is_made_without_the_record_that_detects_a_second_history(quick_path):
    data = written(quick_path / "data", LOG)
    (data / "imported").mkdir()
    with pytest.raises(IsADirectoryError):
        start(config_of(data))
    assert not (data / "meta").exists()
