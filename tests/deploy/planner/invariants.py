"""What must hold after each step of a roll-out, and at its end. Each exemption is named where it applies."""

from __future__ import annotations

from typing import NamedTuple

from tests.deploy.planner.directory import Directory, Keys, machine_of, number_of
from tests.deploy.planner.fleet import EMPTY, Cluster, Fleet
from tests.deploy.planner.playbook import Run
from znoded.deploy.planner.steps import Action, Step


class Application(NamedTuple):
    """A client with the addresses and keys that it got after the last finished roll-out."""

    hosts: tuple[str, ...]
    port: int
    keys: Keys

    def members_in(self, fleet: Fleet, cluster: Cluster) -> list[str]:
        """Return those of its hosts that are members."""
        disks = [each.disk for each in cluster.seats.values()]
        return [name for name in self.hosts if fleet.at(name).disk in disks]

    def can_connect(self, fleet: Fleet, cluster: Cluster) -> bool:
        return any(
            fleet.at(name).accepts_client(name, self.port, self.keys) for name in self.members_in(fleet, cluster)
        )


def footprint(fleet: Fleet, but: str = "") -> list[object]:
    """Return all that a roll-out can change on installed machines and in clusters, except for one owner's."""
    hosts = [each for each in fleet.hosts.values() if each.owner not in ("", but)]
    clusters = [each for each in fleet.clusters.values() if each.owner != but]
    return [
        [(each.config, each.keys, each.history, each.program, each.process, each.starts, each.disk) for each in hosts],
        [[seat.line for seat in each.seats.values()] for each in clusters],
    ]


def _is_sole_voter_moving(cluster: Cluster, step: Step) -> bool:
    """Return whether the step is on a sole voter whose seat has moved. Learners may not find it until it restarts."""
    number = cluster.leader.number
    is_sole_voter = cluster.voters == {number} == set(map(number_of, step.servers))
    return is_sole_voter and not cluster.leader.is_at(cluster.seats[number].line.peer)


class StepCheck:
    """Notes the state before a step, for `verify` to compare."""

    def __init__(self, run: Run, step: Step, application: Application | None) -> None:
        self._run, self._step, self._application = run, step, application
        self._fleet, self._directory = run.fleet, run.directory
        self._cluster = cluster = run.fleet.cluster_of(run.directory.owner)
        self._foreign = footprint(run.fleet, but=run.directory.owner)
        self._backups = set(run.directory.backups.values())
        self._connected = set(cluster.connected) if cluster else set()
        self._starts = self._count_starts()
        self._ends_move_of_sole_voter = self._connected and _is_sole_voter_moving(cluster, step)
        self._could_connect = self._connected and application and application.can_connect(run.fleet, cluster)

    def verify(self) -> None:
        self._fleet.elect()
        assert footprint(self._fleet, but=self._directory.owner) == self._foreign, "another cluster was touched"
        assert self._backups <= set(self._directory.backups.values()), "a backup was lost"
        if self._connected:
            self._verify_quorum()
        if self._could_connect:
            self._verify_application()

    def _count_starts(self) -> int:
        return sum(self._run.host(name).starts for name in self._step.servers)

    def _verify_quorum(self) -> None:
        is_restart = self._step.action is Action.RESTART and self._count_starts() > self._starts
        restarts_one_of_few_voters = is_restart and len(self._cluster.voters) < 3
        assert self._cluster.leader or restarts_one_of_few_voters, "the quorum was lost"
        if is_restart and not self._ends_move_of_sole_voter:
            others = self._cluster.seats.keys() - {number_of(*self._step.servers)}
            assert others <= self._connected, "a server was restarted while a member was down"

    def _verify_application(self) -> None:
        if not self._application.can_connect(self._fleet, self._cluster):
            staying = {machine_of(self._directory.lines[name].hosts[0]) for name in self._directory.voters}
            known = [name for name in self._application.hosts if machine_of(name) in staying]
            # Such as the rename of a sole voter, or a roll-out that replaces all machines but one.
            knows_max_one_voter = sum(bool(self._fleet.at(name).process) for name in known) <= 1
            assert knows_max_one_voter, "applications are locked out"


def verify_trees(fleet: Fleet, owner: str, empty_trees_requested: int) -> None:
    own = [each for each in fleet.clusters.values() if each.owner == owner]
    assert sum(each.origin == EMPTY for each in own) <= empty_trees_requested, "an empty tree came unasked"
    assert sum(bool(each.leader) for each in own) <= 1, "the cluster was split"


def verify_finished(fleet: Fleet, directory: Directory) -> None:
    """Check that the cluster and its machines are as the directory describes them."""
    cluster = fleet.cluster_of(directory.owner)
    assert {each.line for each in cluster.seats.values()} == set(directory.members.values()), "other members"
    assert cluster.voters == set(map(number_of, directory.voters)), "other voters"
    assert directory.deployment.cluster_id == cluster.id, "the cluster is not recorded"
    for name, bundle in directory.generated().items():
        host = fleet.at(bundle.config.hosts[0])
        if name not in directory.lines:
            assert bundle.is_retired, f"{name} is not retired"
            continue
        assert fleet.served_by(host) is cluster, f"{name} does not serve"
        assert (host.config, host.keys, host.history) == (bundle.config, bundle.keys, bundle.history), "old files"
        assert host.program == directory.program, f"{name} has another program"
        assert not host.is_venv_broken, f"{name} would not start again"
        assert host.has_deployed_record, f"{name} would bootstrap by itself"
        inherited = {} if host.number else {"operators": directory.settings.operators}
        assert host.process.settings._replace(**inherited) == directory.settings, f"{name} runs with old settings"
