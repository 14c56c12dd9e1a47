"""Probes and monitors get ZooKeeper's answers: the same zoo.cfg runs on ZooKeeper and on znoded."""

import json
import re
import sys
from dataclasses import dataclass

import pytest

from bench.zookeeper import server_jars
from tests.support.server_process import TWISTD
from tests.systems.interop.java_programs import QUICK_JVM
from tests.systems.interop.monitoring_survey import UNKNOWN, Seen, new_nodes, survey
from znoded.status.commands import BY_NAME, COMMANDS

pytestmark = pytest.mark.tier("interop")


SERVING = ("standalone", "leader", "follower")
NOT_SERVING = ("new", "no quorum")
#: znoded does not serve these: four-letter words, `znoded backup` and `znoded restore` take their place.
WRITING_COMMANDS = {
    "connection_stat_reset", "observer_connection_stat_reset", "set_trace_mask", "stat_reset", "snapshot", "restore",
}  # fmt: skip
#: What collectors read of `monitor`. Most of its other keys are about ZooKeeper's request processors.
MONITOR_KEYS = (
    r"version|(server|peer)_state|(avg|min|max)_latency|packets_\w+|num_alive_connections|outstanding_requests|uptime"
    r"|(znode|watch|ephemerals|auth_failed|looking|\w+_file_descriptor)_count|approximate_data_size|global_sessions"
    r"|synced_\w+|pending_syncs|learners|quorum_size|leader_uptime|\w+_proposal_size|ensemble_auth_\w+"
    r"|[a-z0-9]+_(fsynctime|election_time|snapshottime|readlatency|updatelatency|quorum_ack_latency)"
)
#: The keys that znoded may lack. Each pattern matches a path like `stats.connections.0.interest_ops`.
MAY_LACK = (
    rf"monitor\.(?!(status|command|error|{MONITOR_KEYS})$).*",
    r"environment\.java\..*",
    r"system_properties\..*\..*",
)
#: The values that differ between two runs of one program, so that only their types are compared.
VARYING = (
    r".*(latency|uptime|zxid|version)",
    r".*\.(remote_socket_address|established|last_response_time|zab_counter)",
    r"(monitor|.*\.server_stats)\.packets_\w+",
    r"monitor\.\w*(fsynctime|election_time|snapshottime|file_descriptor_count|(bytes_received|diff|snap)_count)",
    r"environment\.os\.memory\.\w+",
)
#: The values that differ on purpose. docs/reference/compatibility.md lists each.
DIFFERENT = (
    r"configuration\.data_(log_)?dir|dirs\.\w+_size|.*\.(data|log)_dir_size",
    r"(environment|system_properties)\.(os\.arch|host\.name)",
    r"initial_configuration\.initial_configuration",
    r"last_snapshot\.(timestamp|zxid)",
    r".*\.client_response(_stats)?\.\w+",
    r".*\.proposal_stats\.\w+|monitor\.\w+_proposal_size",
    r"monitor\.(approximate_data_size|(commit|proposal|looking)_count|\w+_per_namespace)",
    r"(voting_view|zabstate)\..*election_address.*",
    r"zabstate\.zab_epoch",
)


@dataclass
class Surveys:
    zookeeper: dict[str, Seen]
    znoded: dict[str, Seen]


@pytest.fixture(scope="module")
def surveys(parts, tmp_path_factory):
    script = parts.file("/usr/share/zookeeper/bin/zkServer.sh", "zookeeper")
    parts.program("mvn", "maven")
    java = [parts.program("java", "default-jdk-headless"), "-Xmx96m", *QUICK_JVM]
    zookeeper = [*java, "-cp", f"{server_jars()}/*", "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
    znoded = [sys.executable, "-c", TWISTD, "--nodaemon", "--pidfile=", "znoded", "--zoo-cfg"]
    nodes = new_nodes(tmp_path_factory.mktemp("servers"))
    return Surveys(survey(zookeeper, nodes, script), survey(znoded, nodes, script))


def leaves(value, path, sessions):
    """Yields each path with its value. A session id becomes its place in `sessions`, and lists are sorted."""
    if path.endswith(".expiry_time_to_session_ids"):  # by the time of expiry, which varies
        assert all(key.isdecimal() for key in value)
        value = [each for bucket in value.values() for each in bucket]
    if isinstance(value, dict) and value:
        for key, each in value.items():
            name = sessions.index(int(key)) if key in map(str, sessions) else key
            yield from leaves(each, f"{path}.{name}", sessions)
    elif isinstance(value, list) and value and isinstance(value[0], dict):
        for place, each in enumerate(sorted(value, key=lambda connection: connection["packets_received"])):
            yield from leaves(each, f"{path}.{place}", sessions)
    elif isinstance(value, list):
        yield path, sorted(sessions.index(each) if each in sessions else each for each in value)
    else:
        yield path, sessions.index(value) if value in sessions else value


def matches(patterns, path):
    return any(re.fullmatch(pattern, path) for pattern in patterns)


def differences(theirs, ours):
    """Where `ours` lacks a key of `theirs`, or has another type or value."""
    for path, value in theirs.items():
        if path not in ours:
            if not matches(MAY_LACK, path):
                yield f"{path} is missing"
        elif type(value) is not type(ours[path]) or (value != ours[path] and not matches(VARYING + DIFFERENT, path)):
            yield f"{path}: {value!r} there, {ours[path]!r} here"


@pytest.mark.parametrize("state", SERVING + NOT_SERVING)
def test_zkserver_status_gives_the_same_verdict(surveys, state):
    verdict = surveys.znoded[state].verdict
    assert verdict == surveys.zookeeper[state].verdict
    assert verdict == (0, f"Mode: {state}") if state in SERVING else verdict[0] == 1


@pytest.mark.parametrize("state", NOT_SERVING)
def test_without_a_quorum_the_words_are_the_same(surveys, state):
    assert surveys.znoded[state].words == surveys.zookeeper[state].words


def test_every_read_only_command_is_there(surveys):
    listed = set(re.findall(r">(\w+)</a>", surveys.zookeeper["standalone"].index))
    assert listed - WRITING_COMMANDS == {command.names[0] for command in COMMANDS}
    assert json.loads(surveys.znoded["standalone"].index) == {"commands": list(BY_NAME)}


def test_an_unknown_command_is_an_error_with_status_404_in_place_of_200(surveys):
    theirs, ours = (each["standalone"].commands[UNKNOWN] for each in (surveys.zookeeper, surveys.znoded))
    assert (theirs["status"], ours["status"]) == (200, 404)
    assert ours["command"] == theirs["command"]
    assert ours["error"].startswith(theirs["error"])


@pytest.mark.parametrize("state", SERVING + NOT_SERVING)
def test_the_commands_have_zookeeper_s_keys_types_and_values(surveys, state):
    found = []
    for command in COMMANDS:
        for name in command.names:
            theirs, ours = (
                dict(leaves(seen.commands[name], command.names[0], seen.sessions))
                for seen in (surveys.zookeeper[state], surveys.znoded[state])
            )
            if state in NOT_SERVING and "monitor" in command.names:
                assert (theirs["monitor.status"], ours["monitor.status"]) == (500, 200)
                continue
            if state == "follower" and name == "dump":
                expiry = "dump.expiry_time_to_session_ids"
                assert (theirs.pop(expiry), ours[expiry]) == ([], [0, 1, 2])
            found += [f"{name}: {each}" for each in differences(theirs, ours)]
    assert found == []


@pytest.mark.parametrize("state", SERVING)
def test_sessions_ephemerals_and_watches_are_counted(surveys, state):
    ours, theirs = (each[state].commands["monitor"] for each in (surveys.znoded, surveys.zookeeper))
    assert (ours["global_sessions"], ours["ephemerals_count"], ours["watch_count"]) == (3, 2, 7)
    assert ours["approximate_data_size"] == theirs["approximate_data_size"] + 1  # the second byte of "é"
