"""What a proxy has proposed stays open until that very command is applied."""

from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind
from znoded.proxy.proposals import MIN_WINDOW_BYTES, WINDOW_BYTES, Proposals
from znoded.tree.commands import encode_command, with_time
from znoded.tree.moves.commands import end_sessions
from znoded.tree.receipts import receipts_command

ENDS = [*end_sessions(1, [7]), *end_sessions(1, [8])]
RECEIPTS = receipts_command(1, {7: 5})


def write(sequence, size_bytes=0):
    return encode_command(1, 7, 1, sequence, 5, b"", bytes(size_bytes))


def taken(proposals):
    return [command for frame in proposals.take() for command in wire.decode_list(wire.decode(frame[4:])[1])]


def test_commands_without_a_session_are_not_taken_for_each_other():
    proposals = Proposals(len)
    proposals.add(Kind.PROPOSE, [*ENDS, RECEIPTS])
    taken(proposals)
    proposals.applied([receipts_command(2, {9: 5}), *with_time(ENDS[1:], 99)])
    proposals.resend()
    assert taken(proposals) == [ENDS[0], RECEIPTS]
    proposals.applied(with_time([ENDS[0], RECEIPTS], 99))
    assert (len(proposals), proposals.size_bytes) == (0, 0)


def test_they_stay_open_when_a_snapshot_closes_all_connections():
    proposals = Proposals(len)
    proposals.add(Kind.PROPOSE, [write(1), ENDS[0]])
    taken(proposals)
    proposals.add(Kind.PROPOSE, [ENDS[1], write(2)])
    proposals.drop_session_proposals()
    assert taken(proposals) == ENDS
    proposals.applied(ENDS)
    assert (len(proposals), proposals.size_bytes) == (0, 0)


def test_the_window_follows_the_link_within_its_limits():
    proposals, size_bytes = Proposals(len), 1 << 16
    proposals.add(Kind.PROPOSE, [write(sequence, size_bytes) for sequence in range(1, 200)])
    for adapt, window_bytes in (proposals.widen_window, WINDOW_BYTES), (proposals.narrow_window, MIN_WINDOW_BYTES):
        for _ in range(20):
            adapt()
        commands = taken(proposals)
        assert len(commands) == window_bytes // size_bytes
        proposals.applied(commands)


def test_a_session_that_writes_little_passes_a_flood_which_keeps_its_order():
    proposals = Proposals(len)
    flood = [write(sequence, 1 << 16) for sequence in range(1, 100)]
    small = encode_command(1, 8, 2, 1, 5, b"", b"")
    for command in *flood, small, write(100):
        proposals.add(Kind.PROPOSE, [command])
    given = taken(proposals)
    assert small in given
    proposals.resend()
    assert taken(proposals) == given
    commands = given[:]
    while commands:
        proposals.applied(commands)
        given += (commands := taken(proposals))
    assert [each for each in given if each != small] == [*flood, write(100)]
    assert (len(proposals), proposals.size_bytes) == (0, 0)
