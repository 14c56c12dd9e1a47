"""A process proposes its alarm until the alarm is in the log."""

from tests.server.harness import ServerHarness
from znoded.server.monitors.alarms import RETRY_S
from znoded.tree.alarms import clear_command


def test_a_lost_alarm_is_proposed_again_but_not_one_that_was_cleared_at_another_process():
    server = ServerHarness()
    alarms, replica = server.member.alarms, server.replica
    replica.reaches_leader = True
    alarms.report_divergence("proxy a", 9)
    replica.collected.clear()
    server.clock.advance(RETRY_S)
    replica.commit()
    assert list(server.member.tree.alarms) == [b"proxy a"]

    replica.propose([clear_command(0, alarms.raised)])
    replica.commit()
    server.clock.advance(RETRY_S)
    replica.commit()
    assert alarms.raised == []
