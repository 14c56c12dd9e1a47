"""Real members that lose their data, or find other files, and come back with no operator."""

import shutil

import pytest
from kazoo.exceptions import ConnectionLoss

from tests.cli.running import Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until
from znoded.common.volume import CATCHING_UP_FILE

pytestmark = pytest.mark.tier("servers")


FAST = "[cluster]\nheartbeat_ms = 50\nelection_ms = 500\n"


def write(cell):
    Znoded(cell[0].address).ok("create", "/kept", "value")


def assert_back(member):
    wait_until(lambda: member.probe("/readyz") == 200)
    assert member.mode() in ("leader", "follower")
    assert Znoded(member.address).ok("get", "/kept") == "value"
    wait_until(lambda: not (member.data_dir / CATCHING_UP_FILE).exists())


@pytest.mark.tier("test", page="operate/healing.md")
def test_a_wiped_member_votes_again_and_a_lock_is_kept(tmp_path):
    with CellProcesses(tmp_path, lambda _number: "") as cell, connected(cell[0].address) as client:
        write(cell)
        client.Lock("/lock", "holder").acquire()
        cell[1].kill()
        shutil.rmtree(cell[1].data_dir)
        cell[1].launch()
        assert_back(cell[1])
        cell[2].kill()  # the quorum now needs the vote of the wiped member
        wait_until(lambda: client.set("/kept", b"later"), ignoring=ConnectionLoss)
        assert wait_until(client.Lock("/lock").contenders, ignoring=ConnectionLoss) == ["holder"]


def test_a_volume_is_unmounted_while_the_others_are_wiped_and_returns_under_the_running_member(tmp_path):
    with CellProcesses(tmp_path, lambda _number: FAST) as cell:
        write(cell)
        cell[0].stop()
        volume = cell[0].data_dir.rename(tmp_path / "volume")
        meta = (volume / "meta").read_bytes()
        for member in cell:
            member.kill()
            shutil.rmtree(member.data_dir, ignore_errors=True)
            member.launch()
            assert_back(member)
        cell[0].pause()
        cell[0].data_dir.rename(tmp_path / "hidden")
        volume.rename(cell[0].data_dir)
        cell[0].resume()
        kept = cell[0].data_dir / "replaced" / "first" / "meta"
        wait_until(kept.exists)
        assert_back(cell[0])
        assert kept.read_bytes() == meta


def test_either_volume_of_a_member_with_a_separate_log_may_be_lost_or_late(tmp_path):
    logs = {number: tmp_path / f"log-{number}" for number in (1, 2, 3)}
    with CellProcesses(tmp_path, lambda number: f'{FAST}[log]\ndir = "{logs[number]}"\n') as cell:
        write(cell)
        for member, lost in ((cell[1], logs[2]), (cell[2], cell[2].data_dir)):
            member.kill()
            shutil.rmtree(lost)
            member.launch()
            assert_back(member)
        assert list(logs[3].glob("znoded/replaced/first/log/*.log"))
        for member, log in zip(cell, logs.values(), strict=True):
            member.kill()
            log.rename(log.with_suffix(".unmounted"))
        for member in cell:
            member.launch()
        wait_until(lambda: "a cluster was known to member 1, member 2, member 3" in cell[0].log())
        for log in logs.values():
            log.with_suffix(".unmounted").rename(log)
        for member in cell:
            assert_back(member)
        assert not (cell[0].data_dir / "replaced").exists()


def test_without_auto_replace_a_wiped_member_waits_unhealthy_and_never_bootstraps(tmp_path):
    with CellProcesses(tmp_path, lambda _number: FAST + "auto_replace = false\n") as cell:
        write(cell)
        for member in cell[2], cell[1], cell[0]:
            member.kill()
            shutil.rmtree(member.data_dir)
            if member is cell[0]:
                cell[2].kill()
                cell[2].launch()  # it remembers
            member.launch()
            if member is not cell[0]:
                wait_until((member.data_dir / "standing").exists)
                assert (member.data_dir / CATCHING_UP_FILE).exists()
                wait_until(
                    lambda: (
                        "it runs without this cluster's data"
                        in Znoded(cell[0].address)("members", "--admin", cell[0].admin_url).out
                    )
                )
        wait_until(lambda: "a cluster was known to member 2, member 3" in cell[0].log())
        assert cell[0].probe("/readyz") == 503
        for member in cell:
            member.kill()
            shutil.rmtree(member.data_dir)
        cell.start()


def test_a_member_without_a_quorum_counts_as_healthy(tmp_path):
    with CellProcesses(tmp_path, lambda _number: FAST) as cell:
        cell.stop()
        cell[0].launch()
        wait_until(lambda: cell[0].probe("/readyz") == 503)
        wait_until(lambda: not (cell[0].data_dir / CATCHING_UP_FILE).exists())
