"""Helix rebalances through failovers, and a resource and a job of 1,000 partitions cause no warning."""

import json
import re
from collections import Counter
from pathlib import Path

import pytest

from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.jvm import java, logging_jars, output_of
from tests.systems.consumers.processes import Processes

pytestmark = pytest.mark.tier("consumers")


HELIX = "org.apache.helix:helix-core:1.4.3"
#: A killed process is replaced only after its session's timeout. Helix's default is 30 s.
FLAGS = ("-Dzk.session.timeout=20000", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")


def test_partitions_are_rebalanced_through_failovers(service, start, tmp_path):
    with Helix(start, tmp_path, service.hosts, partitions=60, replicas=2) as helix:
        helix.add("controller", "first")
        helix.add("participant", "node_1", "node_2")
        helix.wait_until_balanced()
        helix.add("controller", "second")
        sessions = helix.sessions()
        with leader_killed(service, every_s=3) as killed:
            helix.add("participant", "node_3")
            helix.wait_until_balanced()
            helix.run_job()
            helix.wait_for(lambda: len(killed) >= 3, "three failovers")
        assert helix.sessions().items() > sessions.items()

        helix.kill("first", "node_1")
        # A new leader gives every session its full timeout, so none expires while leaders are killed.
        service.kill_leader()
        service.start()
        helix.wait_for(lambda: helix.sessions().keys() == helix.running.keys(), "both sessions to expire")
        with leader_killed(service, every_s=3):
            helix.wait_until_balanced()
        assert helix.sessions()["node_2"] == sessions["node_2"]


def test_a_thousand_partitions_cause_no_warning(znoded_cluster, start, tmp_path):
    logged = [len(member.log()) for member in znoded_cluster]
    with Helix(start, tmp_path, znoded_cluster.hosts, partitions=1000, replicas=3) as helix:
        helix.add("participant", "node_1", "node_2", "node_3")
        helix.wait_for(lambda: len(helix.children("/cluster/LIVEINSTANCES")) == 3, "the participants")
        helix.add("controller", "first")
        helix.wait_until_balanced()
        helix.run_job()
        logs = "".join(member.log()[before:] for member, before in zip(znoded_cluster, logged, strict=True))
    warnings = re.findall(r".*#(?:warn|error|critical)\].*", logs)
    assert not [line for line in warnings if "slow_log#warn" not in line]  # those depend on the machine's speed


class Helix(Processes):
    """A cluster with one resource. The names of its participants begin with `node_`."""

    def __init__(self, start, directory, hosts, partitions, replicas):
        super().__init__(start, directory, hosts)
        self._partitions, self._replicas = {f"db_{number}" for number in range(partitions)}, replicas
        self._command = [*java(logging_jars(HELIX), *FLAGS), Path(__file__).with_name("HelixRoles.java"), hosts]
        output_of([*self._command, "setup", partitions, replicas])

    def add(self, role, *names):
        for name in names:
            self.start(name, [*self._command, role, name])

    def sessions(self):
        """The sessions of the live participants and of the leading controller, by their names."""
        names = self.children("/cluster/LIVEINSTANCES")
        records = map(self._read, ["CONTROLLER/LEADER", *(f"LIVEINSTANCES/{name}" for name in names)])
        return {record["id"]: record["simpleFields"]["SESSION_ID"] for record in records}

    def wait_until_balanced(self):
        """Each partition has one leader and all replicas, in equal shares, and the participants agree with the view."""
        wanted = ["LEADER", *["STANDBY"] * (self._replicas - 1)]

        def is_balanced():
            view = self._read("EXTERNALVIEW/db")["mapFields"]
            shares = Counter(name for states in view.values() for name in states)
            return (
                view == self._states_at_participants()
                and view.keys() == self._partitions
                and all(sorted(states.values()) == wanted for states in view.values())
                and shares.keys() == set(self._participants())
                and len(set(shares.values())) == 1
            )

        self.wait_for(is_balanced, "a balanced external view")

    def run_job(self):
        output_of([*self._command, "job"])
        done = {partition for name in self._participants() for (partition,) in self.printed(name, "task")}
        assert done == self._partitions

    def _states_at_participants(self):
        states = {}
        for name in self._participants():
            for partition, state in dict(self.printed(name, "state")).items():
                if state != "DROPPED":
                    states.setdefault(partition, {})[name] = state
        return states

    def _participants(self):
        return [name for name in self.running if name.startswith("node_")]

    def _read(self, path):
        return json.loads(self.data(f"/cluster/{path}"))
