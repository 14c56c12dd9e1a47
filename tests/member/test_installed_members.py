"""Real members with the installer's record bootstrap an empty cluster only at their first start, or on request."""

import shutil

import pytest

from tests.member.installed import (
    assert_waits,
    installed_cluster,
    launch,
    lose_data,
    mark,
    restore,
    wait_until_all_serve,
)
from tests.migrate.files.clients import connected
from znoded.command import main
from znoded.common.bootstrap_marks import BOOTSTRAP, FIRST_START
from znoded.zab_raft.storage.marks import marks_in

pytestmark = pytest.mark.tier("servers")


one_and_three = pytest.mark.parametrize("cluster", [1, 3], indirect=True)


@pytest.fixture
def cluster(tmp_path, request):
    with installed_cluster(tmp_path, getattr(request, "param", 3)) as cluster:
        mark(FIRST_START, *cluster)
        launch(*cluster)
        wait_until_all_serve(cluster)
        with connected(cluster[-1].address) as client:
            client.create("/kept")
        yield cluster


def assert_serves(cluster, has_data):
    wait_until_all_serve(cluster)
    assert not any(marks_in(member.data_dir) for member in cluster)
    with connected(cluster[0].address) as client:
        assert bool(client.exists("/kept")) == has_data


@one_and_three
@pytest.mark.parametrize("restores", [True, False])
def test_after_a_total_loss_members_wait_for_a_restore_or_a_request_at_one_voter(cluster, restores, capsys):
    lose_data(cluster)
    launch(*cluster)
    for member in cluster:
        assert_waits(member)
    assert main(["status", "--admin", cluster[0].admin_url]) != 0
    status = " ".join("".join(capsys.readouterr()).split())
    assert "install.sh --restore" in status
    assert "install.sh --bootstrap" in status
    cluster[-1].stop()
    if restores:
        restore(cluster[-1], "--replace")
    else:
        mark(BOOTSTRAP, cluster[-1])
    cluster[-1].launch()
    assert_serves(cluster, has_data=restores)


def test_a_rebuilt_founder_waits_and_a_directory_with_only_marks_takes_a_restore(cluster):
    lose_data(cluster)
    mark(FIRST_START, cluster[0], cluster[2])
    launch(cluster[0], cluster[1])
    assert_waits(cluster[0])
    mark(BOOTSTRAP, cluster[2])
    restore(cluster[2])
    cluster[2].launch()
    assert_serves(cluster, has_data=True)


def test_a_wiped_member_joins_and_a_start_with_data_removes_the_marks(cluster):
    mark(BOOTSTRAP, cluster[1])
    cluster[1].restart()
    cluster[0].stop()
    shutil.rmtree(cluster[0].data_dir)
    cluster[0].launch()
    assert_serves(cluster, has_data=True)
