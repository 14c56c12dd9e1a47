"""ZooKeeper's admin commands.

tests/systems/interop/test_monitoring.py compares them with a running ZooKeeper.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from tests.status.fakes import ENSEMBLE, PEERS, Connection, Live, Server
from znoded.status.commands import BY_NAME, COMMANDS
from znoded.status.four_letter_words import Words
from znoded.status.reports import NOT_SERVING


@pytest.fixture
def server() -> Server:
    return Server(mode="follower", members=ENSEMBLE, zxid=0x3_0000_0007)


def run(server: Server, name: str) -> dict[str, Any]:
    answer: dict[str, Any] = json.loads(json.dumps(BY_NAME[name].run(Words(server, ["*"]))))
    return answer


def test_the_leader_is_named_with_its_host(server: Server) -> None:
    assert run(server, "leader") == {"error": None, "is_leader": False, "leader_id": 2, "leader_ip": "::2"}
    assert run(Server(), "leader") == {"error": "server is not initialized"}


def test_the_voting_view_leaves_observers_out(server: Server) -> None:
    view = run(server, "voting_view")["current_config"]
    assert list(view) == ["1", "2"]
    assert view["1"]["election_addresses"] == ["10.0.0.1:3888"]
    assert view["2"]["client_address"] == ""
    assert run(server, "observers")["observers"] == [{"remote_socket_address": "zk-3:2888", "sid": 3}]


def test_zabstate_splits_the_zxid(server: Server) -> None:
    state = run(server, "zabstate")
    assert (state["last_zxid"], state["zab_epoch"], state["zab_counter"]) == ("0x300000007", 3, 7)


def test_the_last_snapshot_is_the_last_checkpoint(server: Server) -> None:
    assert run(server, "lsnp") == {"error": None, "zxid": "ffffffffffffffff", "timestamp": -1}
    server.last_checkpoint = (255, 1_700_000_000)
    assert run(server, "lsnp") == {"error": None, "zxid": "ff", "timestamp": 1_700_000_000}


def test_zookeeper_s_keys_stand_beside_those_of_the_word(server: Server) -> None:
    stats = run(server, "srvr")
    assert stats["server_stats"]["server_state"] == stats["Mode"] == "follower"
    settings = run(server, "conf")
    assert settings["client_port"] == settings["clientPort"] == 2181
    assert (settings["server.1"], settings["version"]) == ("10.0.0.1:2888:3888:participant;10.0.0.1:2181", 0)


def test_connections_are_listed_by_listener(server: Server) -> None:
    server.connected = [Connection(port=1), Connection(host="::1", port=2, session_id=9, live=Live(), has_tls=True)]
    answer = run(server, "cons")
    assert [each["remote_socket_address"] for each in answer["connections"]] == ["127.0.0.1:1"]
    (secure,) = answer["secure_connections"]
    assert (secure["remote_socket_address"], secure["session_id"], secure["session_timeout"]) == ("[::1]:2", 9, 10_000)


def test_paths_are_listed_as_text_whatever_their_bytes(server: Server) -> None:
    server.watches.add_data(b"/\xff", Connection(session_id=17))
    server.owned = [(17, ["/né".encode()])]
    assert run(server, "watches")["session_id_to_watched_paths"] == {"17": ["/\ufffd"]}
    assert run(server, "watches_by_path")["path_to_session_ids"] == {"/\ufffd": [17]}
    assert run(server, "dump")["session_id_to_ephemeral_paths"] == {"17": ["/né"]}


def test_a_command_that_shows_paths_needs_its_word_allowed(server: Server) -> None:
    words = Words(server, ["wchc"])
    assert [each.names[0] for each in COMMANDS if not each.is_allowed(words)] == ["dump", "watches_by_path"]


@pytest.mark.parametrize("has_started", [True, False])
def test_without_a_quorum_the_error_is_zookeeper_s(server: Server, has_started: bool) -> None:
    server.has_leader, server.serving = False, has_started
    errors = {each.names[0]: run(server, each.names[0])["error"] for each in COMMANDS}
    assert set(errors.values()) == {None, NOT_SERVING}
    answered = [name for name, error in errors.items() if error is None]
    assert answered == ["environment", "get_trace_mask", "system_properties", "zabstate"]
    assert run(server, "srvr") == {"error": NOT_SERVING}
    assert run(server, "ruok")["lines"] == ["imok"]


def test_each_member_tells_its_own_role(server: Server) -> None:
    for own in PEERS:
        server.members = replace(ENSEMBLE, own=own)
        state = run(server, "zabstate")
        assert state["is_leader"] == run(server, "leader")["is_leader"] == (own.number == 2)
        assert state["voting"] == (run(server, "conf")["peerType"] == 0) == (own.number != 3)
        assert (state["myid"], state["zabstate"]) == (own.number, "broadcast")
    server.is_syncing = True
    assert run(server, "zabstate")["zabstate"] == "synchronization"
    server.has_leader = False
    assert run(server, "zabstate") == {"error": None, "voting": False, "zabstate": ""}


def test_a_proxy_is_an_observer_without_a_number_and_never_leads() -> None:
    proxy = Server(is_proxy=True)
    assert [run(proxy, "conf")[key] for key in ("serverId", "peerType", "proxy")] == [-1, 1, "true"]
    assert run(proxy, "leader") == {"error": None, "is_leader": False, "leader_id": -1, "leader_ip": ""}
    assert run(proxy, "icfg")["initial_configuration"] is None
    assert "clientPort=2181" in run(Server(), "icfg")["initial_configuration"]


def test_each_count_is_under_its_own_key(server: Server) -> None:
    server.stats.answered(3, 10.0)
    server.stats.answered(1, 30.0)
    server.stats.packets_received, server.proposal_sizes = 9, (60, 50, 70)
    server.connected = [Connection(stats=server.stats)]
    counts = {"packets_sent": 4, "packets_received": 9, "min_latency": 10, "avg_latency": 15, "max_latency": 30}
    sizes = {"data_dir_size": 4096, "log_dir_size": 67_109_358, "num_alive_client_connections": 1, "uptime": 3_555}
    stats = run(server, "srvr")
    assert (counts | sizes).items() <= stats["server_stats"].items()
    assert counts.items() <= run(server, "cons")["connections"][0].items()
    assert stats["proposal_stats"] == {"last_buffer_size": 60, "min_buffer_size": 50, "max_buffer_size": 70}
