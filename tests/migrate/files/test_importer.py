"""What an import takes, says and writes, and what in the data would not work at a member."""

from contextlib import nullcontext

import pytest

from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import state_after
from tests.migrate.files.data_dirs import log_of, written
from tests.migrate.files.histories import body_of, container, digest_section, dump, ephemeral, opened, sealed, timed
from tests.support.naming import Naming
from tests.tree.world import only
from znoded.config import parse
from znoded.member.offline_tree import read_copy
from znoded.migrate.checks.named import Check
from znoded.migrate.errors import MigrationError
from znoded.migrate.files import importer
from znoded.migrate.files.convert import to_tree
from znoded.migrate.files.findings import findings
from znoded.migrate.files.importer import Import, Source, is_within, zookeeper_may_have_writes
from znoded.tree import memory
from znoded.zab_raft.storage.directory import read_meta

WRITES = [
    *(opened(number, number * 5_000) for number in range(1, 7)),
    *(ephemeral(b"/lock%d" % number, 1 + number % 2) for number in range(5)),
    *(container(b"/container%d" % number) for number in range(3)),
    *(timed(b"/ttl%d" % number, 9) for number in range(4)),
    *(files.create(b"/zookeeper/quota/" + name) for name in (b"a", b"a/zookeeper_limits", b"b", b"b/zookeeper_limits")),
]


def test_the_summary_counts_each_kind_and_the_seed_ranks_by_the_epoch(quick_path):
    contents = {"snapshot.7": dump(state_after(*WRITES[:7])), "currentEpoch": b"3"} | log_of(1, *WRITES)
    imported = Import(Source(str(written(quick_path / "old", contents))))
    assert dict(imported.summary()) == {
        "source": Naming("snapshot.7", 15),
        "last zxid": "0x16",
        "znodes": Naming(20, 5, 3, 4, imported.tree.keyspace_bytes),
        "sessions": "6",
        "quotas": "2",
        "digest": Naming("not"),
    }
    imported.write(seed := str(quick_path / "new"), member=8)
    tree = read_copy(seed).tree
    assert (tree.zxid, tree.nodes, read_meta(seed).member, imported.notes) == (3 << 32, imported.tree.nodes, 8, [])


def test_policies_are_counted_after_the_other_notes(quick_path):
    creates = [files.create(b"/zookeeper/tenants" + name) for name in (b"", b"/a", b"/b")]
    written(quick_path, log_of(1, ephemeral(b"/orphan", 5), *creates))
    assert Import(Source(str(quick_path))).notes == [Naming(1), Naming(2, "/zookeeper/tenants")]


def test_each_waiver_passes_only_its_own_check(quick_path):
    data = str(written(quick_path, {"snapshot.5": sealed(body_of(state_after()), digest_section(5, 7))}))
    for waiver, other in (("snapshot_only", "--ignore-digest"), ("ignore_digest", "--snapshot-only")):
        with pytest.raises(MigrationError, match=other):
            Import(Source(data, **{waiver: True}))
    assert Import(Source(data, None, True, True)).last_zxid == 5


def test_a_write_to_the_log_directory_during_the_import_is_noticed(quick_path):
    data, logs = (
        written(quick_path / "data", {"currentEpoch": b"3"}),
        written(quick_path / "logs", log_of(1, opened(1))),
    )
    with pytest.raises(MigrationError, match=str(logs)):
        Import(Source(str(data), str(logs)), lambda *_: nullcontext(lambda _: written(logs, log_of(2, opened(2)))))


def test_zookeeper_may_have_writes_unless_its_files_show_that_it_has_none(quick_path, monkeypatch):
    empty = sealed(body_of(state_after()))
    data = written(quick_path / "data", {"snapshot.0": empty})
    for contents, expected in ((log_of(1, opened(1)), False), (log_of(1, *WRITES), True), ({"log.1": b"junk"}, True)):
        assert zookeeper_may_have_writes(str(data), str(written(quick_path / "logs", contents))) is expected
    for max_bytes, expected in ((len(empty) - 1, True), (len(empty), False)):
        monkeypatch.setattr(importer, "MAX_EMPTY_SNAPSHOT_BYTES", max_bytes)
        assert zookeeper_may_have_writes(str(data)) is expected
    (data / "version-2/currentEpoch").mkdir()
    assert zookeeper_may_have_writes(str(data))


def test_a_path_is_within_a_directory_by_its_real_components(quick_path):
    (quick_path / "link").symlink_to("zk")
    for path, expected in {"zk": True, "link/a/b": True, "zk2": False, "zk/..": False}.items():
        assert [is_within(f"{quick_path}/{path}", f"{quick_path}/{each}") for each in ("zk", "link")] == [expected] * 2


def test_each_limit_is_named_from_the_value_at_which_it_would_refuse():
    acl, names = only(b"ip", b"::1") * 3, (b"/y", b"/x")
    large = [files.create(name, bytes(2000), acl=acl) for name in names]
    tree = to_tree(state_after(*WRITES, *large, files.create(b"/y/" + b"n" * 1500)))
    listed_bytes, total_bytes = tree.children_bytes[b"/y"], tree.keyspace_bytes
    for key, passes, fails, check, *named in [
        ("limits.frame_bytes", 2002, 2001, Check.LIMITS, 2, "'/x'"),
        ("limits.children_bytes", listed_bytes + 1, listed_bytes, Check.LIMITS, 1, "'/y'"),
        ("limits.acl_entries", 3, 2, Check.LIMITS, 2, "'/x'"),
        ("limits.keyspace_bytes", total_bytes + 1, total_bytes, Check.LIMITS, total_bytes),
        ("limits.keyspace_bytes", 0, 4096, Check.LIMITS, total_bytes),
        ("limits.sessions", 7, 6, Check.LIMITS, 6),
        ("limits.sessions", 7, 2, Check.LIMITS, 6),
        ("tree.ttl_nodes", True, False, Check.TTL_NODES, 4, "'/ttl0'"),
        ("limits.session_timeout_min_ms", 5000, 10_001, Check.SESSION_TIMEOUTS, 2, 5000, 10_000, 10_001, 40_000),
        ("limits.session_timeout_max_ms", 30_000, 19_999, Check.SESSION_TIMEOUTS, 3, 20_000, 30_000, 4000, 19_999),
    ]:
        assert findings(tree, parse({}, {key: passes})) == []
        assert findings(tree, parse({}, {key: fails})) == [(check, Naming(*named, key))]
    for free_bytes, expected in ((1, []), (0, [(Check.LIMITS, Naming("memory"))])):
        tree.memory_limit_bytes = memory.estimate(tree) + free_bytes
        assert findings(tree, parse({})) == expected
    assert findings(to_tree(state_after(container(b"/a"))), parse({"tree": {"ttl_nodes": False}})) == []


def test_a_scheme_is_named_unless_a_client_of_the_zookeeper_protocol_can_log_in_with_it(pem_files):
    schemes = {b"/d": b"x509", b"/c": b"sasl", b"/b": b"sasl", b"/a": b"custom", b"/e": None, b"/f": b"digest"}
    tree = to_tree(state_after(*(files.create(path, acl=only(each, b"id") * 2) for path, each in schemes.items())))
    sasl, x509 = Naming(2, "'sasl'", "'/b'", "auth.sasl_users"), Naming(1, "'x509'", "'/d'", "client.tls.client_ca")
    tls, api = pem_files | {"listen": ["tcp:2281"]}, {"api": {"listen": "tcp:2379", "tls": pem_files}}
    for table, *named in [
        ({}, sasl, x509),
        ({"auth": {"sasl_users": {"a": "x"}}}, x509),
        ({"client": {"tls": tls}}, sasl),
        (api, sasl, x509),
        (api | {"client": {"tls": {key: tls[key] for key in tls.keys() - {"client_ca"}}}}, sasl, x509),
    ]:
        texts = Naming(1, "''", "'/e'"), Naming(1, "'custom'", "'/a'"), *named
        assert findings(tree, parse(table)) == [(Check.ACL_SCHEMES, each) for each in texts]
