"""The installer does not restart a member whose memory may be the last copy."""

from dataclasses import replace

import pytest

from znoded.deploy.installer.changes import Options, plan_changes
from znoded.deploy.installer.facts import Configuration, Data, Files, InstallError, Machine, Member, Record

FILES = Files(Configuration(members=(Member(1, "host:2888"),)))
EMPTY = Data(exists=True)
LOST = Machine("member-1", FILES, FILES, record=Record(is_restart_due=True), is_running=True)


def test_a_running_member_without_its_directory_is_restarted_only_by_force():
    with pytest.raises(InstallError, match="last copy"):
        plan_changes(LOST, Options())
    assert plan_changes(LOST, Options(force=True)).restart


@pytest.mark.parametrize(
    "facts", [{"data": EMPTY, "installed_data": EMPTY}, {"is_running": False}, {"is_peer_port_closed": True}]
)
def test_an_empty_member_a_stopped_one_and_one_in_a_crash_loop_are_restarted(facts):
    assert plan_changes(replace(LOST, **facts), Options(join=True)).restart
