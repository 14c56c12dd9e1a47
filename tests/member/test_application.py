"""Which queue of the write throttle a command waits in."""

from znoded.jute.ops import Op
from znoded.member.application import flow_of
from znoded.tree.commands import Command, encode_command


def flows_of_two_sessions(op):
    return {flow_of(encode_command(0, session, 1, 1, op, b"", b"")) for session in (7, 8)}


def test_each_connection_has_its_own_queue():
    assert len(flows_of_two_sessions(Op.SET_DATA)) == 2


def test_zookeepers_transactions_share_one_queue_which_keeps_their_order():
    (flow,) = flows_of_two_sessions(Command.LEGACY_TXN)
    assert flow.is_write
