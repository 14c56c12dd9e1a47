"""Real members with the files that the installer leaves."""

from contextlib import closing

from tests.support.cluster_processes import CellProcesses
from tests.support.waiting import wait_until
from znoded.command import main
from znoded.common.bootstrap_marks import DEPLOYED_RECORD


def installed_cluster(path, size=3):
    """Return a context manager with members that have the record, and are not started."""
    cluster = CellProcesses(path, lambda _number: "", size)
    for member in cluster:
        record = member.directory / DEPLOYED_RECORD
        record.parent.mkdir()
        record.touch()
    return closing(cluster)


def mark(name, *members):
    for member in members:
        member.data_dir.mkdir(exist_ok=True)
        (member.data_dir / name).touch()


def launch(*members):
    for member in members:
        member.launch()


def wait_until_all_serve(cluster):
    for member in cluster:
        member.wait_until_it_serves()


def lose_data(cluster):
    """Stop all members, and move each one's data to `lost` in its directory."""
    for member in cluster:
        member.kill()
        member.data_dir.rename(member.directory / "lost")


def assert_waits(member):
    wait_until(lambda: "no empty cluster is bootstrapped" in member.log())
    assert member.running
    assert not member.serves()


def restore(member, *options):
    """Restore what `lose_data` took from a stopped member."""
    assert main(["restore", str(member.directory / "lost"), "--data-dir", str(member.data_dir), *options]) == 0
