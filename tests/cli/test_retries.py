"""No failure makes a command send requests in a tight loop."""

import json
from itertools import pairwise
from types import SimpleNamespace
from unittest.mock import Mock

import click
import pytest
from kazoo.exceptions import ConnectionDropped, ConnectionLoss, NoNodeError
from kazoo.retry import ForceRetryError

from tests.cli.in_memory import ALWAYS, WRITES
from tests.cli.running import Znoded
from znoded.cli.backup.replacement import when_unlocked
from znoded.cli.cluster import top
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.discovery import Discovery
from znoded.cli.connection.kazoo_handler import Reconnects
from znoded.cli.connection.repeats import wait_for_reconnect
from znoded.cli.connection.servers import Server, parse_server
from znoded.cli.connection.zk_client import Connection
from znoded.cli.retries import Retrier
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.znodes.source_directory import read_directory
from znoded.cli.znodes.watch import Watcher
from znoded.common.addresses import Address
from znoded.jute.ops import Op
from znoded.zab_raft.errors import DirectoryLocked


@pytest.fixture
def pauses_ms(memory_network, monkeypatch):
    """The pauses of the commands, as they are made."""
    pauses, sleep = [], memory_network.clock.sleep
    monkeypatch.setattr(memory_network.clock, "sleep", lambda s: (pauses.append(round(s * 1000)), sleep(s)))
    return pauses


def test_the_pauses_double_until_the_count_or_the_timeout_is_reached(pauses_ms):
    for limit, expected in ({"count": 6}, [50, 100, 200, 400, 500, 500]), ({"timeout_s": 0.25}, [50, 100, 100]):
        pauses_ms.clear()
        retrier = Retrier(**limit)
        assert [retrier.pause() for _ in range(8)] == [number < len(expected) for number in range(8)]
        assert pauses_ms == expected


def test_a_lasting_attempt_shortens_the_pause_and_only_progress_renews_the_count(memory_network, pauses_ms):
    retrier = Retrier(count=3)
    assert [retrier.pause(), retrier.pause()] == [True, True]
    memory_network.clock.now_ms += 1001
    assert [retrier.pause(), retrier.pause()] == [True, False]
    retrier.reset()
    assert retrier.pause()
    assert pauses_ms == [50, 100, 50, 50]


def test_no_attempt_follows_one_that_outlasted_the_timeout(memory_network):
    retrier = Retrier(timeout_s=1)
    memory_network.clock.now_ms += 1000
    assert not retrier.pause()


def test_the_pause_that_reaches_the_timeout_is_the_last_even_if_it_ends_early(memory_network, monkeypatch):
    monkeypatch.setattr(memory_network.clock, "sleep", sleep := Mock())
    retrier = Retrier(timeout_s=0.25)
    memory_network.clock.now_ms += 220
    assert [retrier.pause(), retrier.pause()] == [True, False]
    sleep.assert_called_once_with(pytest.approx(0.03, abs=0.001))


def test_a_late_reconnect_is_noticed_at_once(pauses_ms):
    with pytest.raises(ConnectionLoss):
        wait_for_reconnect(Connection(timeout_s=2), SimpleNamespace(connected=False, client_state="CONNECTING"))
    assert max(pauses_ms) == 20


@pytest.mark.parametrize("is_back", [False, True])
def test_a_failed_command_waits_briefly_to_tell_an_outage_from_one_lost_connection(memory_server, pauses_ms, is_back):
    def fail():
        with Connection(memory_server.address).open():
            if not is_back:
                memory_server.network.disconnect_commands()
            raise ConnectionLoss

    with pytest.raises(click.ClickException):
        fail()
    assert (max(pauses_ms, default=0), sum(pauses_ms)) == ((0, 0) if is_back else (20, 1000 * DIAGNOSIS_TIMEOUT_S))


def test_a_directory_that_always_changes_is_read_ten_times(pauses_ms, monkeypatch):
    reader = Mock(**{"is_current.return_value": False})
    monkeypatch.setattr("znoded.cli.znodes.source_directory._Reader", lambda *_: reader)
    with pytest.raises(Refusal, match="^<directory> "):
        read_directory("<directory>", "/", None, tracked_only=False, assume_complete=False)
    assert (reader.read.call_count, pauses_ms) == (10, [50] * 9)


def test_a_directory_is_taken_soon_after_its_lock_is_free(pauses_ms):
    assert when_unlocked(Mock(side_effect=[*[DirectoryLocked("in use")] * 5, "taken"])) == "taken"
    assert pauses_ms == [50] * 5


def test_top_asks_a_failing_cluster_every_second(pauses_ms):
    source = Mock(fetch=Mock(side_effect=[click.ClickException("down")] * 6 + [KeyboardInterrupt]))
    with pytest.raises(KeyboardInterrupt):
        top._Source.poll_forever(source)
    assert pauses_ms == [1000, 1000, 1000]


def test_a_handshake_is_no_progress_but_an_answered_request_is(memory_server, pauses_ms, monkeypatch):
    monkeypatch.setattr("random.random", lambda: 1)

    def dropped(reconnects, has_request):
        reconnects.reset()  # as Kazoo does after a handshake
        if has_request:
            client.exists("/")
        raise ForceRetryError

    with Connection(memory_server.address).open() as client:
        reconnects = client._connection.retry_sleeper.copy()
        assert isinstance(reconnects, Reconnects)
        for has_request in *[False] * 5, True, False:
            assert reconnects(dropped, reconnects, has_request) is None
        assert reconnects(lambda: "stop") == "stop"
    assert pauses_ms == [35, 70, 140, 280, 350, 35, 70]


@pytest.mark.parametrize(
    ("command", "op", "error"),
    [
        ("get /a", Op.GET_DATA, ConnectionDropped),
        ("create --parents /b/c", WRITES, ConnectionDropped),
        ("rm -r /a", Op.DELETE, ConnectionDropped),
        ("find / --name a --delete", Op.DELETE, ConnectionDropped),
        ("cp /a /b", WRITES, ConnectionDropped),
        ("drill --probe --count 1 --listen 127.0.0.1:0", Op.CREATE, NoNodeError),
    ],
)
def test_a_request_that_always_fails_is_repeated_a_few_times_with_pauses(
    memory_server, command, op, error, monkeypatch
):
    monkeypatch.setattr("znoded.cli.cluster.probe.start_http_server", Mock())
    monkeypatch.setattr("random.random", lambda: 1)
    znoded, sent_ms = Znoded(memory_server.address), []
    znoded.ok("create", "/a")
    containing = "rlock" if error is NoNodeError else ""
    memory_server.before(
        op, lambda: sent_ms.append(memory_server.network.clock.now_ms) or error(), containing=containing, times=ALWAYS
    )
    assert znoded(*command.split()).status == 1
    gaps_ms = [later - earlier for earlier, later in pairwise(sorted(set(sent_ms)))]
    assert gaps_ms[:4] == pytest.approx([25, 50, 100, 200] if containing else [50, 100, 200, 400], abs=2)
    assert len(gaps_ms) == (4 if command.startswith("drill") else 5)


def test_rm_sends_the_deletions_of_a_lost_transaction_one_by_one(scene, pauses_ms):
    scene.fill("/a", 30)
    scene.server.before(Op.MULTI, ConnectionDropped, times=ALWAYS)
    assert scene.znoded.json("rm", "-r", "/a") == {"deleted": 31}
    assert (pauses_ms, len(scene.server.sent(Op.MULTI))) == ([50] * 4, 4)


@pytest.mark.parametrize("op", [Op.GET_CHILDREN, Op.SYNC])
def test_a_watch_whose_reads_lose_the_connection_reads_ever_more_slowly(memory_server, pauses_ms, op):
    connection = Connection(memory_server.address)
    with connection.open() as client:
        watcher = Watcher(connection, client, "/a", recursive=False)
        watcher.begin()
        memory_server.before(op, ConnectionDropped, times=4)
        Znoded(memory_server.address).ok("create", "/a")
        assert next(watcher.newest_states(1) if op is Op.SYNC else watcher.changes()).path == "/a"
    assert pauses_ms == [50, 100, 200, 400]


def test_no_session_is_opened_at_a_server_that_could_join_any_cluster_after_its_check(monkeypatch):
    def described(**fields):
        entry = {"cluster_id": "", "member": 1, "has_leader": False, "is_migrating": False}
        return parse_server(json.dumps(entry | fields).encode(), "host")

    cluster = Discovery([address := Address("host", 1)], lambda: None, 1, "")
    cluster.add(str(address), described(cluster_id="ab"))
    answers = SimpleNamespace(server=None)
    monkeypatch.setattr("znoded.cli.connection.discovery.query_server", lambda *_: answers.server)
    for answers.server in described(), described(member=None):
        with pytest.raises(ConnectionResetError):
            cluster.verify(address, None, None)
    for answers.server in (
        described(cluster_id="ab"),
        described(has_leader=True),
        Server(is_znoded=True, has_leader=False),
    ):
        cluster.verify(address, None, None)
