"""Which sets of snapshots and logs make a whole history, and what the operator is told about the others."""

import itertools
from contextlib import nullcontext

import pytest

from tests.jute.factory import i4, i8
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import SECRET_ACL, shift, state_after
from tests.migrate.files.data_dirs import load, log_of, written
from tests.migrate.files.histories import body_of, digest_section, dump, ephemeral, opened, sealed
from tests.support.naming import Naming
from tests.tree.following import failed
from znoded.config.zookeeper_data import FENCE
from znoded.migrate.errors import MigrationError
from znoded.migrate.files import data_dir
from znoded.migrate.files.data_dir import ZooKeeperDirectory

WRITES = [files.create(b"/%d" % zxid) for zxid in range(1, 13)]
EPOCH_2, IN_ENSEMBLE, JUNK = 2 << 32, {"currentEpoch": b" 2\n"}, b"not a file of ZooKeeper's"


def at(zxid):
    return state_after(*WRITES[:zxid])


def snapshot(zxid, *trailers, state=None):
    return {f"snapshot.{zxid:x}": sealed(body_of(state or at(zxid)), *trailers)}


def digest(zxid):
    return digest_section(zxid, at(zxid).digest())


def log(first, last, has_digests=False):
    ends = {zxid: (i4(2) + i8(at(zxid).digest())) * has_digests for zxid in range(first, last + 1)}
    return log_of(first, *((WRITES[zxid - 1][0], WRITES[zxid - 1][1] + end) for zxid, end in ends.items()))


@pytest.fixture
def new(quick_path):
    numbers = itertools.count()
    return lambda contents: written(quick_path / f"zk{next(numbers)}", contents)


def refusal_of(*directories, **options):
    with pytest.raises(MigrationError) as raised:
        load(*directories, **options)
    return str(raised.value)


def test_the_newest_valid_snapshot_and_only_the_logs_behind_it_are_read(new):
    whole, other_names = log(4, 5)["log.4"], dict.fromkeys(("snapshot.9.tmp", "log.6.gz", "log." + "8" * 16), JUNK)
    # The files; the snapshot that is used, the last zxid, the count of txns, whether the digest is verified; notes.
    for contents, *expected in [
        (log(1, 5) | other_names, None, 5, 5, False),
        (snapshot(2) | snapshot(3) | log(1, 9) | log(10, 12, True), "snapshot.3", 12, 9, True),
        (snapshot(3) | {"log.1": JUNK} | log(4, 5), "snapshot.3", 5, 2, False),
        (snapshot(3) | log(2, 4) | log(5, 6), "snapshot.3", 6, 3, False),
        (snapshot(3, digest(3)) | log(1, 3), "snapshot.3", 3, 0, True),
        (snapshot(3, digest(3)) | log(4, 5), "snapshot.3", 5, 2, False),
        (snapshot(3, digest(2)) | log(1, 3), "snapshot.3", 3, 0, False),
        (snapshot(3, digest(3)) | log_of(4, failed(-101)), "snapshot.3", 4, 1, True),
        (snapshot(3) | log_of(4), "snapshot.3", 3, 0, False),
        (snapshot(3) | log(1, 2) | IN_ENSEMBLE, "snapshot.3", 3, 0, False),
        ({"snapshot.3": dump(at(3))}, "snapshot.3", 3, 0, True),
        (snapshot(2) | {"snapshot.4": JUNK} | log(1, 5), "snapshot.2", 5, 3, False, Naming("snapshot.4", 0)),
        ({"snapshot.200000000": JUNK} | log(1, 5), None, 5, 5, False, Naming("snapshot.200000000", 0)),
        (log(1, 3) | {"log.4": whole + b"torn"}, None, 5, 5, False, Naming("log.4", len(whole))),
    ]:
        loaded = load(new(contents))
        name, zxid = loaded.snapshot and loaded.snapshot.name, loaded.state.zxid
        assert [name, zxid, loaded.transactions, loaded.is_digest_verified, *loaded.notes] == expected
        assert loaded.rank == (EPOCH_2 if "currentEpoch" in contents else zxid)


def test_a_refusal_names_the_file_and_the_zxids(new):
    for contents, *named in [
        ({}, "version-2", "dataDir"),
        (log(2, 5), "version-2"),
        ({"snapshot.2": JUNK, "snapshot.4": JUNK}, "snapshot.4", 0),
        (snapshot(3) | log(5, 6) | log(7, 8), "log.5", "0x5", 16, "0x3"),
        (snapshot(3) | log(1, 1), "snapshot.3", "--log-dir"),
        (snapshot(2) | snapshot(3), "snapshot.3", "--log-dir"),
        (snapshot(3, digest(3)), "snapshot.3", "--log-dir"),
        (snapshot(0), "snapshot.0", "--log-dir"),
        (snapshot(3, digest(6)) | log(4, 5), "snapshot.3", "0x6", "0x5"),
        ({"snapshot.6": JUNK} | log(1, 5), "snapshot.6", "0x6", "0x5", "snapshot.6", 0),
        (snapshot(3, state=at(2)) | log(4, 5, True), "0x5", "--ignore-digest"),
        (snapshot(3, digest_section(3, 0)) | log(1, 3), "0x3", "--ignore-digest"),
        (log_of(1, (99, b"")), "log.1", 16, 99),
        (log_of(1, files.create(b"/a\0")), "log.1", 16, r"'/a\x00'"),
        (log(1, 2, True) | log_of(EPOCH_2 + 1, files.set_data(b"/1", b"", 5)), "0x200000001", 16, "'/1'"),
        (log(1, 2) | {"currentEpoch": b"2x"}, "currentEpoch"),
    ]:
        directory = new(contents)
        assert refusal_of(directory) == Naming(directory, *named), list(contents)


def test_a_refusal_names_the_one_of_two_directories_that_is_at_fault(new):
    for of_data, of_logs, order in [
        ({}, {}, "d"),
        ({}, log(2, 3), "d"),
        (log(1, 2), log(3, 4), "dl"),
        (snapshot(3, digest(3)), {}, "l"),
        (snapshot(3, digest(6)), log(4, 5), "dl"),
        (snapshot(3, state=at(2)), log(4, 5, True), "d"),
        (snapshot(3), {FENCE: b""} | log(4, 5), "l"),
        (snapshot(3, state=at(0)) | IN_ENSEMBLE, {}, "l"),
        (snapshot(EPOCH_2, state=at(1)) | IN_ENSEMBLE, {}, "l"),
        (snapshot(EPOCH_2, state=state_after(opened(5))) | IN_ENSEMBLE, {}, "l"),
    ]:
        paths = {"d": new(of_data), "l": new(of_logs)}
        assert refusal_of(*paths.values()) == Naming(*map(paths.get, order)), (list(of_data), list(of_logs))


def test_a_retired_zookeeper_is_not_loaded_but_a_copy_of_its_files_is(new):
    data, logs = new(snapshot(3)), new(log(1, 5))
    (data / "myid.before-znoded").touch()
    assert refusal_of(data, logs) == refusal_of(data / "version-2", logs) == Naming(data / "myid.before-znoded")
    assert load((data / "version-2").rename(data / "copy"), logs).state.nodes == at(5).nodes


def test_a_link_to_the_data_directory_is_no_second_place_and_a_folder_is_no_log(new):
    data = new(log(1, 5))
    (data / "link").symlink_to(data)
    (data / "version-2/log.6").mkdir()
    assert load(data, data / "link").state.nodes == at(5).nodes


def test_separate_logs_are_in_doubt_unless_a_shared_write_or_a_digest_ties_them_to_the_snapshot(new):
    with_usage = at(3)
    shift(with_usage, b"/zookeeper/quota", mzxid=2, mtime=7)
    shift(with_usage, b"/2", mzxid=-1)
    for of_data, of_logs, is_in_doubt in [
        (snapshot(3), log(4, 5), True),
        (snapshot(3), log(4, 5, True), False),
        (snapshot(3), {"log.1": JUNK} | log(3, 5), False),
        (snapshot(3), log(2, 4) | log(5, 6), False),
        (snapshot(3), {"log.1": JUNK} | log(4, 5), True),
        (snapshot(3), log_of(3, (99, b"")) | log(4, 5), True),
        (snapshot(3, digest(3)), log_of(4), True),
        (snapshot(3, state=at(1)), log(2, 5), True),
        (snapshot(3, state=with_usage), log(2, 5), False),
        (snapshot(0), log(1, 5), False),
        ({"snapshot.3": dump(at(3))}, {}, False),
    ]:
        data, logs = new(of_data), new(of_logs)
        assert load(data, logs).notes == [Naming(logs)] * is_in_doubt, (list(of_data), list(of_logs))
        assert load(data, logs, check_digest=False).notes == []
    shift(foreign := at(3), b"/2", mtime=1)
    assert refusal_of(new(snapshot(3, state=foreign)), new(log(2, 5))) == Naming("snapshot.3", "log.2", "0x2")
    assert load(new(snapshot(0)), logs).notes == [Naming(logs, "dataLogDir")]


def test_a_version_may_jump_within_the_snapshots_epoch_or_under_a_digest(new):
    op, record = jump = files.set_data(b"/1", b"", 5)
    assert load(new(snapshot(EPOCH_2, state=at(1)) | log_of(EPOCH_2 + 1, jump) | IN_ENSEMBLE)).rank == EPOCH_2 + 1
    assert load(new(log(1, 1) | log_of(EPOCH_2 + 1, (op, record + i4(2) + i8(7)), WRITES[1]))).transactions == 3


def test_an_acl_that_the_snapshot_lacks_has_to_come_with_the_logs(new):
    state = state_after(*(files.create(path, acl=SECRET_ACL) for path in (b"/a", b"/b", b"/c")))
    lacking = {"snapshot.3": sealed(body_of(state).replace(i8(1) + i4(1) + i4(31), i8(9) + i4(1) + i4(31)))}
    changes = files.set_acl(b"/a", SECRET_ACL, 1), files.delete(b"/b"), files.create(b"/c")
    assert refusal_of(new(lacking | log_of(4, changes[0]))) == Naming("snapshot.3", "'/b'")
    assert load(new(lacking | log_of(4, *changes))).state.acls == {b"/a": SECRET_ACL}


def test_ephemerals_without_a_session_are_dropped_and_counted(new):
    loaded = load(new(log_of(1, *(ephemeral(b"/%d" % number, 5) for number in range(3)))))
    assert (loaded.state.nodes.keys(), loaded.notes) == (at(0).nodes.keys(), [Naming(3)])


def test_a_snapshot_that_exhausts_the_memory_is_refused(new, monkeypatch):
    def exhaust(_chunks):
        raise MemoryError

    monkeypatch.setattr(data_dir, "read_snapshot", exhaust)
    assert refusal_of(new(snapshot(3) | log(1, 5))) == Naming("snapshot.3", "memory")


def test_the_last_zxid_is_that_of_a_write_in_any_file(new):
    for contents, zxid in [
        ({}, 0),
        ({"log.1": JUNK} | log(3, 5) | log_of(6) | snapshot(4) | snapshot(EPOCH_2), 5),
        (log(1, 5) | snapshot(7), 7),
        (snapshot(2) | snapshot(7), 7),
    ]:
        assert ZooKeeperDirectory(str(new(contents))).last_zxid() == zxid


def test_progress_is_reported_by_file(new):
    contents, bars = snapshot(3, state=state_after(files.create(b"/a", bytes(1_500_000)))) | log(4, 5), {}
    ZooKeeperDirectory(str(new(contents)), progress=lambda *bar: nullcontext(bars.setdefault(bar, []).append)).load()
    assert list(bars) == [(name, len(content)) for name, content in contents.items()]
    assert [sum(steps) for steps in bars.values()] == [len(content) for content in contents.values()]
    assert bars["snapshot.3", len(contents["snapshot.3"])][0] == 1 << 20


def test_the_rank_is_by_the_current_epoch_in_decimal_and_not_by_the_accepted_one(new):
    assert load(new({"currentEpoch": b"12", "acceptedEpoch": b"13"}), new(log(1, 2))).rank == 12 << 32


def test_no_waiver_accepts_a_hole_or_leaves_a_log_out(new):
    waivers = {"snapshot_only": True, "check_digest": False}
    assert load(new(snapshot(3) | log(4, 5)), **waivers).state.nodes == at(5).nodes
    for contents, named in [
        (snapshot(3) | log(5, 6), "log.5"),
        (log(1, 2) | log_of(EPOCH_2 + 2, WRITES[2]), "log.200000002"),
        (snapshot(3, digest(6)) | log(4, 5), "0x6"),
        (log(1, 2) | {"log.3": JUNK}, "log.3"),
        (log(1, 2) | {FENCE: b""}, FENCE),
    ]:
        assert refusal_of(new(contents), **waivers) == Naming(named)
