"""Data reaches a real cluster that only had a trial start: it is served, or kept by a member that names the steps."""

import json
import re
import shlex
import shutil

import pytest

from tests.migrate import zookeeper_files as files
from tests.migrate.files.clients import connected
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.command import main
from znoded.jute.ops import Op
from znoded.jute.primitives import INT

pytestmark = pytest.mark.tier("servers")


HIDES = "its empty tree would hide the data in"
WRITE, SESSION = files.create(b"/kept"), (Op.CREATE_SESSION, INT.pack(4000))
with_and_without_log_dir = pytest.mark.parametrize("cluster", [False, True], indirect=True)


def make_cluster(path, has_log_dir):
    return CellProcesses(path, lambda number: f'[log]\ndir = "{path}/member-{number}/logs"\n' * has_log_dir)


@pytest.fixture
def cluster(tmp_path, request):
    """A running cluster from which a client has read. The parameter gives each member a `log.dir`."""
    with make_cluster(tmp_path, getattr(request, "param", False)) as cluster:
        assert not serves_data(cluster[0])
        yield cluster


def serves_data(member):
    with connected(member.address) as client:
        return bool(client.exists("/kept"))


def write(member, path="/kept"):
    with connected(member.address) as client:
        client.create(path)


def put_version_2(directory, txn=WRITE):
    (directory / "version-2").mkdir(parents=True, exist_ok=True)
    (directory / "version-2/log.1").write_bytes(files.log([files.txn(1, *txn)]))


def add_version_2(member, txn=WRITE):
    logs = member.directory / "logs"
    put_version_2(logs if logs.exists() else member.data_dir, txn)


def empty(*members):
    for member in members:
        for path in (*member.data_dir.iterdir(), *member.directory.glob("logs/znoded")):
            if path.name != "version-2":
                shutil.rmtree(path) if path.is_dir() else path.unlink()


def assert_stops(member):
    wait_until(lambda: not member.running or member.serves())
    assert member.stop() == 1
    assert HIDES in member.log()
    assert "Traceback" not in member.log()


def assert_all_serve_data(cluster):
    cluster.start()
    assert all(map(serves_data, cluster))


def import_warnings(member, capsys):
    capsys.readouterr()
    main(["status", "--json", "--admin", member.admin_url])
    return [each["message"] for each in json.loads(capsys.readouterr().out)["warnings"] if each["kind"] == "import"]


@with_and_without_log_dir
@pytest.mark.parametrize("count", [1, 2, 3])
def test_no_member_serves_an_empty_tree_beside_version_2(cluster, count, capsys):
    cluster.stop()
    holders = cluster.members[-count:]
    for member in holders:
        add_version_2(member)
    for member in cluster:
        member.launch()
    wait_until(lambda: sum(not each.running for each in holders) >= min(count, 2))
    wait_until(lambda: all("To serve that data, stop all members" in each.log() for each in holders))
    cluster.stop()
    assert [each.log().count(" znodes, ") for each in holders] == [1] * count  # it served only in the trial
    empty(*cluster)
    assert_all_serve_data(cluster)
    cluster[2].restart()
    assert not import_warnings(cluster[2], capsys)


def test_in_a_rolling_restart_the_last_member_waits_and_says_why(cluster):
    for member in cluster:
        member.stop()
        add_version_2(member)
        member.launch()
        if member is not cluster[2]:
            assert_stops(member)
    wait_until(lambda: "serves no client until a leader" in cluster[2].log())
    assert not cluster[2].serves()
    cluster[2].stop()
    for member in cluster:
        shutil.rmtree(member.data_dir / "version-2")
    cluster.start()
    assert not serves_data(cluster[2])


def test_a_member_that_missed_all_writes_completes_a_quorum_and_status_warns(cluster, capsys):
    cluster[2].stop()
    write(cluster[0], "/own")
    cluster[1].stop()
    add_version_2(cluster[2])
    cluster[2].start()
    write(cluster[2], "/own/child")
    (warning,) = import_warnings(cluster[0], capsys)
    assert "at member 3 were never imported" in warning
    shutil.rmtree(cluster[2].data_dir / "version-2")
    wait_until(lambda: not import_warnings(cluster[0], capsys))


def test_status_warns_of_an_import_that_yielded_to_a_used_cluster(cluster, capsys):
    write(cluster[0], "/own")
    cluster[2].stop()
    empty(cluster[2])
    add_version_2(cluster[2])
    cluster[2].start()
    assert import_warnings(cluster[2], capsys)


def test_a_version_2_without_writes_stops_nobody(cluster):
    add_version_2(cluster[2], SESSION)
    cluster[2].restart()
    cluster[2].stop()
    empty(cluster[2])
    cluster[2].start()
    assert (cluster[2].data_dir / "unused-seed-1").exists()


def test_a_trial_that_imported_no_writes_hides_nothing(tmp_path):
    server = ServerProcess(tmp_path)
    add_version_2(server, SESSION)
    with server:
        add_version_2(server)
        server.stop()
        server.launch()
        assert_stops(server)
        empty(server)
        server.start()
        assert serves_data(server)


@with_and_without_log_dir
@pytest.mark.parametrize("way", ["first start", "import", "restore", "growth"])
def test_a_seed_does_not_yield(cluster, tmp_path, way):
    member, source = cluster[2], ServerProcess(tmp_path)
    with source:
        write(source)
    member.stop()
    if way != "restore":
        empty(member)
    if way == "first start":
        add_version_2(member)
    elif way == "import":
        put_version_2(tmp_path / "old")
        assert main(["import", str(tmp_path / "old"), "--data-dir", str(member.data_dir)]) == 0
    elif way == "restore":
        assert main(["restore", str(source.data_dir), "--data-dir", str(member.data_dir), "--replace"]) == 0
    else:
        shutil.copytree(source.data_dir, member.data_dir, dirs_exist_ok=True)
    member.launch()
    wait_until(lambda: re.search("member 3 keeps its data.* stop all members and empty the other", member.log()))
    cluster.stop()
    empty(cluster[0], cluster[1])
    assert_all_serve_data(cluster)


@pytest.mark.parametrize("place", ["data", "unused-seed-1", "replaced/first"])
def test_a_data_directory_below_a_member_stops_it(cluster, tmp_path, place):
    member, source = cluster[2], ServerProcess(tmp_path)
    with source:
        write(source)
    member.stop()
    shutil.copytree(source.data_dir, member.data_dir / place)
    member.launch()
    assert_stops(member)
    cluster.stop()
    assert main(shlex.split(re.findall("`znoded (restore .*?)`", member.log())[-1])) == 0
    empty(cluster[0], cluster[1])
    assert_all_serve_data(cluster)


@pytest.mark.parametrize("lost", ["meta", "log/*"])
def test_a_damaged_member_of_an_empty_cluster_heals(cluster, lost):
    cluster[2].stop()
    for path in cluster[2].data_dir.glob(lost):
        path.unlink()
    cluster[2].start()
    assert (cluster[2].data_dir / "replaced/first").exists()


def test_a_directory_of_another_cluster_is_kept_and_can_be_restored(cluster, tmp_path):
    member = cluster[2]
    with make_cluster(tmp_path / "other", False) as other:
        write(other[2])
    member.stop()
    empty(member)
    shutil.copytree(other[2].data_dir, member.data_dir, dirs_exist_ok=True)
    member.launch()
    wait_until(lambda: "start the others empty" in member.log())
    cluster.stop()
    copy = member.data_dir.rename(tmp_path / "copy")
    assert main(["restore", str(copy), "--data-dir", str(member.data_dir)]) == 0
    empty(cluster[0], cluster[1])
    assert_all_serve_data(cluster)
