"""A member of a cell and its clients, while the leader is there, cannot be reached, or is another."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.jute.factory import frame, i8, request, string, strings
from tests.member.counters import COUNTERS
from tests.member.follower import TICK_MS, FollowerHarness
from tests.server.harness import Client, close, create, exists, ping
from znoded.common.metrics.metric import monitor_values
from znoded.common.session_reports import Activity
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import EventType, Op
from znoded.jute.primitives import encode_buffer
from znoded.jute.records import ConnectRequest
from znoded.jute.stat import STAT
from znoded.member.membership import configured_membership
from znoded.net.reactor.batch_policy import BatchPolicy
from znoded.server.monitors.readiness import PROBE_TIMEOUT_S
from znoded.server.requests import read_coalescing as moderation
from znoded.server.requests.read_coalescing import BURST_CONNECTIONS
from znoded.tree.commands import encode_command
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import new_term
from znoded.tree.sessions import session_password
from znoded.tree.tree import Tree

TIMEOUT_MS = 3_000


@pytest.fixture
def server() -> FollowerHarness:
    return FollowerHarness()


@pytest.fixture
def client(server: FollowerHarness) -> Client:
    return server.client()


def test_a_short_tick_makes_no_report_in_each_turn_of_the_reactor(server: FollowerHarness) -> None:
    short = FollowerHarness(tick_ms=1)
    short.replica.read_requests.clear()
    for _ in range(100):
        short.clock.advance(0.001)
    assert 3 <= len(short.replica.read_requests) <= 4


def test_a_member_that_hears_a_leader_and_does_not_reach_it_sends_its_clients_away(
    server: FollowerHarness, client: Client
) -> None:
    server.replica.reaches_leader = False
    server.pass_time(0)
    server.pass_time(TIMEOUT_MS)
    assert not client.transport.aborted
    server.pass_time(1)
    assert client.transport.aborted
    assert server.member.availability.rejects_clients


def read_only_client(server: FollowerHarness, session_id: int = 0, password: bytes = bytes(16)) -> Client:
    """One that comes, with the read-only flag, when the member is cut off."""
    server.replica.reaches_leader, server.replica.confirms = False, None
    server.pass_time(0)
    server.pass_time(TIMEOUT_MS + 1)
    client = server.connect()
    client.send(frame(ConnectRequest(0, 0, 10_000, session_id, password, True).encode()))
    if not client.transport.aborted:
        client.established()
    return client


def test_a_read_only_client_is_refused_a_sync_and_served_on(server: FollowerHarness) -> None:
    client = read_only_client(server)
    client.send(request(1, Op.SYNC, string(b"/")), exists(2, b"/"))
    assert client.replies() == [(1, ErrorCode.NOT_READ_ONLY), (2, ErrorCode.OK)]


def test_a_member_that_is_cut_off_calls_only_those_sessions_expired_that_it_saw_end(server: FollowerHarness) -> None:
    server.replica.propose([server.member.backend.application.leader.new_term()])
    living, ended = server.client(), server.client()
    ended.send(close(1))
    server.replica.commit()
    newer_id = ended.session_id + 1
    newer_password = session_password(server.member.tree.cell_secret, newer_id)
    assert read_only_client(server, living.session_id, living.password).session_id == living.session_id
    assert read_only_client(server, newer_id, newer_password).session_id == newer_id
    assert read_only_client(server, newer_id, living.password).session_id == 0
    assert read_only_client(server, ended.session_id, ended.password).session_id == 0


def test_a_member_that_has_applied_nothing_judges_no_session(server: FollowerHarness) -> None:
    assert read_only_client(server, 7).transport.aborted


def test_a_write_that_waited_until_the_member_stops_is_left_open_and_is_no_error(
    server: FollowerHarness, client: Client
) -> None:
    server.replica.confirms = None
    client.send(exists(1, b"/"), create(2, b"/a"), exists(3, b"/"))
    server.member.availability.serving = server.replica.writable = False
    server.replica.read_requests.pop()(True)
    assert client.replies() == [(1, ErrorCode.OK)]
    assert client.is_closed


def test_all_watches_fire_that_were_set_before_a_majority_was_lost(server: FollowerHarness, client: Client) -> None:
    lost_zxid = server.member.state.zxid + 5
    tree = server.member.tree
    first_zxid, tree.jumps = tree.jumps.after_loss(tree.zxid, 1 << 50)
    tree.move_zxid(first_zxid)
    server.client()
    root = strings(b"/")
    client.send(request(-8, Op.SET_WATCHES, i8(lost_zxid), root, strings(), root))
    assert client.replies() == [(-1, EventType.NODE_DATA_CHANGED), (-1, EventType.NODE_CHILDREN_CHANGED), (-8, 0)]
    client.send(request(-8, Op.SET_WATCHES, i8(server.member.state.zxid), root, strings(), root))
    assert client.replies() == [(-8, 0)]


def test_it_takes_clients_again_when_it_reaches_the_same_leader(server: FollowerHarness) -> None:
    server.replica.reaches_leader = False
    server.pass_time(0)
    server.pass_time(TIMEOUT_MS + 1)
    server.replica.reaches_leader = True
    server.pass_time(0)
    server.client()


def test_the_leader_is_told_who_reads_before_it_confirms_the_read(
    server: FollowerHarness, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client may take its session for good from the moment at which it asked."""
    sent_before: list[list[bytes]] = []

    def confirm(then: Callable[[bool], None]) -> None:
        sent_before.append(list(server.replica.sent_to_leader))
        then(True)

    monkeypatch.setattr(server.member.gate, "confirm", confirm)
    client.send(exists(1, b"/"))
    assert [[Activity.decode(each)[0] for each in payloads] for payloads in sent_before] == [[(client.session_id,)]]


@pytest.mark.parametrize("uptime_ms", [1_000, 16_594_564])
def test_a_client_that_pings_behind_a_read_that_waits_is_heard(uptime_ms: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The leader may confirm nothing for longer than a session timeout, and lead on."""
    monkeypatch.setattr("time.monotonic_ns", lambda: uptime_ms * 1_000_000)
    server = FollowerHarness()
    server.share_clock(monkeypatch)
    client = server.client()
    monkeypatch.setattr(server.member.gate, "confirm", lambda then: None)
    client.send(exists(1, b"/"))
    live = server.member.sessions.get(client.session_id)
    assert live is not None
    for _ in range(3):
        server.pass_time(3_000)
        client.send(ping())
        assert live.contact_ms == server.now_ms


def test_a_snapshot_leaves_nobody_waiting_for_a_session(server: FollowerHarness) -> None:
    waiting = server.connect()
    waiting.shake()
    server.member.load(lambda _table: ())
    assert waiting.transport.aborted
    assert not server.member.handshake._opening


def test_a_state_that_was_read_ahead_is_the_one_that_is_loaded(server: FollowerHarness) -> None:
    other = Tree(TreeOptions())
    other.apply(1, new_term(1_000, 1, b"s" * 32, TreeOptions()))
    for number in range(3):
        data = encode_buffer(b"%d" % number) + STAT.pack(*[number] * len(STAT.unpack(bytes(STAT.size))))
        other.nodes[b"/%d" % number] = other.dirty.nodes[b"/%d" % number] = data
    tables = other.take_changes()

    read_table = server.member.backend.application.machine.read_ahead(
        lambda table: (item for item in tables.get(table, {}).items() if item[1] is not None)
    )  # type: ignore[arg-type]
    server.member.load(read_table)
    tree = server.member.tree
    assert tree.nodes == other.nodes
    assert tree.zxid == 1
    assert {b"/0", b"/1", b"/2", b"/zookeeper"} == set(tree.children[b"/"])


# ---- its metrics


def test_a_leader_counts_who_is_there_and_a_follower_the_voters_alone(server: FollowerHarness) -> None:
    assert counters(server).keys() & COUNTERS == {"quorum_size"}
    server.replica.leads, server.replica.mode = True, "leader"
    values = counters(server)
    assert values.keys() >= COUNTERS | {"peer_state"}
    assert (values["learners"], values["synced_followers"], values["pending_syncs"]) == (2, 2, 0)


# ---- what a probe is told


def readiness(server: FollowerHarness) -> list[str]:
    """What is missing, once it is said."""
    responses: list[str] = []
    server.member.role.readiness().addCallback(responses.append)
    return responses


def test_a_member_that_confirms_a_read_is_ready(server: FollowerHarness) -> None:
    assert readiness(server) == [""]


def test_a_member_that_knows_no_leader_says_whom_it_reaches(server: FollowerHarness) -> None:
    server.replica.confirms = server.replica.has_leader = server.replica.reaches_leader = False
    (missing,) = readiness(server)
    assert "no leader is known" in missing
    assert "a quorum needs 2 of 3 voters; reachable: member 1, member 3" in missing


def test_a_member_that_was_removed_says_so(server: FollowerHarness) -> None:
    """It heard of its removal, and of no leader any more."""
    server.replica.confirms = server.replica.has_leader = server.replica.reaches_leader = False
    server.replica.numbers = (2, 3)
    (missing,) = readiness(server)
    assert "member 1 was removed from the cluster; stop this process" in missing


def test_a_member_that_confirms_no_read_in_time_is_not_ready(server: FollowerHarness) -> None:
    """Its leader may have lost the others and not know it yet, or it has yet to catch up."""
    server.replica.confirms = None
    responses = readiness(server)
    server.clock.advance(PROBE_TIMEOUT_S - 0.01)
    assert responses == []
    server.clock.advance(0.01)
    (missing,) = responses
    assert "member 2 is the leader, but no read was confirmed within 750 ms" in missing


def test_a_member_that_cannot_reach_its_leader_is_not_ready(server: FollowerHarness) -> None:
    server.replica.confirms, server.replica.reaches_leader = None, False
    responses = readiness(server)
    server.clock.advance(PROBE_TIMEOUT_S)
    assert responses == ["the leader, member 2, is unreachable, so reads and writes are blocked"]


def test_a_member_that_sends_its_clients_away_is_not_ready(server: FollowerHarness) -> None:
    server.replica.reaches_leader = False
    server.pass_time(0)
    server.pass_time(TIMEOUT_MS + 1)
    server.replica.read_requests.clear()
    assert readiness(server) == ["the leader, member 2, is unreachable, so reads and writes are blocked"]
    assert server.replica.read_requests == []
    server.replica.reaches_leader = True
    server.pass_time(0)
    assert readiness(server) == [""]


def test_probes_wait_for_one_read_together(server: FollowerHarness) -> None:
    """Also for one that an earlier probe did not wait for to the end: reads that nobody confirms do not pile up."""
    server.member._ticking.stop()  # whose reads renew the leases
    server.replica.confirms = None
    first = readiness(server)
    server.clock.advance(PROBE_TIMEOUT_S)
    assert len(first) == 1
    second, third = readiness(server), readiness(server)
    (read,) = server.replica.read_requests
    read(True)
    assert second == third == [""]
    server.clock.advance(PROBE_TIMEOUT_S)
    readiness(server)
    assert len(server.replica.read_requests) == 2


def test_a_member_that_stops_is_not_ready(server: FollowerHarness) -> None:
    server.member.stop()
    (missing,) = readiness(server)
    assert missing.startswith("the member is starting or stopping")


# ---- what the words tell of the cell


def counters(server: FollowerHarness) -> dict[str, int | float | str]:
    return monitor_values(server.member.words.server.metrics())


def test_a_follower_tells_whether_it_has_a_leader(server: FollowerHarness) -> None:
    server.member.backend.application.planner.bootstrap(configured_membership(server.member.config))
    assert counters(server).items() >= {"peer_state": "following - broadcast", "quorum_size": 3}.items()
    assert "leader_uptime" not in counters(server)
    server.replica.reaches_leader = False
    assert counters(server)["peer_state"] == "looking - election"


def test_a_leader_tells_since_when_and_how_large_its_proposals_were(server: FollowerHarness, client: Client) -> None:
    server.member.backend.application.planner.bootstrap(configured_membership(server.member.config))
    server.replica.leads, server.replica.mode = True, "leader"
    server.member.backend.application.leader.lead(2)
    for _ in range(5):
        server.pass_time(1_000)
    values = counters(server)
    assert (values["peer_state"], values["leader_uptime"]) == ("leading - broadcast", 5_000)
    assert proposal_sizes(server) == [-1, -1, -1]
    for each, data_bytes in enumerate((100, 0, 50)):
        client.send(create(each, b"/%d" % each, bytes(data_bytes)))
        server.replica.commit()
    last, smallest, largest = proposal_sizes(server)
    assert (last - smallest, largest - smallest) == (50, 100)


def proposal_sizes(server: FollowerHarness) -> list[int]:
    return [int(counters(server)[f"{which}_proposal_size"]) for which in ("last", "min", "max")]


def test_it_is_scheduled_as_a_batch_while_a_crowd_asks(
    server: FollowerHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    switched: list[bool] = []
    monkeypatch.setattr(BatchPolicy, "switch", lambda _policy, on: switched.append(on))
    server.member.poller._serve([(server.client().connection, ping()) for _ in range(BURST_CONNECTIONS)])
    assert switched == [True]
    monkeypatch.setattr(moderation, "BURST_END_S", -1.0)
    server.clock.advance(TICK_MS / 1000)
    assert switched == [True, False]


def test_its_clients_are_counted_by_session(server: FollowerHarness) -> None:
    commands = [encode_command(number, 7 + number % 2, number, number, Op.SET_DATA, b"", b"") for number in range(5)]
    assert server.member.backend.application.leader.count_clients(commands) == 2
