"""Models one run of the playbook: it collects facts, calls the real planner, and carries out the steps."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from random import Random

from tests.deploy.planner.directory import Directory, number_of
from tests.deploy.planner.fleet import Cluster, Fleet, Host, Seat, StepFailed
from tests.deploy.planner.installer import install, read_facts, uninstall
from znoded.deploy.installer.changes import Mode, Options
from znoded.deploy.installer.facts import VOTER, Claim, Deployment, Peek
from znoded.deploy.planner.backups import LATEST, kept_name
from znoded.deploy.planner.planner import plan
from znoded.deploy.planner.state import LiveMember, Membership, Server, State
from znoded.deploy.planner.steps import Action, Step

MAX_PLANS = 6
WAITS = (Action.WAIT_LEADER, Action.WAIT_ROLE, Action.WAIT_SERVING, Action.WAIT_HEALTHY)
INSTALLS = (Action.START, Action.RESTART, Action.INSTALL)
ON_MACHINES = (Action.CLAIM, Action.BUILD, Action.STOP, Action.KEYS, Action.UNINSTALL, *INSTALLS)


@dataclass
class Flags:
    restore: bool = False
    bootstrap: bool = False
    force: bool = False
    #: The servers that --limit leaves out.
    without: Collection[str] = ()
    #: Those of them that the operator cannot log in to.
    no_access: Collection[str] = ()


class Run:
    def __init__(self, fleet: Fleet, directory: Directory, flags: Flags, random: Random) -> None:
        self.fleet, self.directory, self.flags = fleet, directory, flags
        self._id, self._random = fleet.unique("run"), random

    def steps(self) -> Iterator[Step]:
        """Yield what to `execute` next: a step on several machines in parts, in any order. Raises a refusal."""
        for _ in range(MAX_PLANS):
            self._state = self.collect()
            self._plan = plan(self._state)
            for step in self._plan.steps:
                if step.action is Action.REPLAN:
                    break
                if step.action in ON_MACHINES:
                    names = self._random.sample(step.servers, len(step.servers))
                    yield from (Step(step.action, (name,)) for name in names)
                else:
                    yield step
            else:
                return
        raise AssertionError("the roll-out plans for ever")

    def execute(self, step: Step) -> None:
        """Raises StepFailed."""
        self.fleet.log.append((self._id, step.action.name, *step.servers))
        if step.action in WAITS:
            self.fleet.elapse()
            if not self._has_ended(step):
                raise StepFailed(f"in vain: {step}")
        elif step.action in ON_MACHINES:
            self._on_machine(step.action, *step.servers)
        elif step.action in (Action.ADD, Action.REPLACE, Action.REMOVE):
            self._change_member(step.action, *step.servers)
        else:
            self._in_directory(step)

    def release(self) -> None:
        for host in self.fleet.hosts.values():
            if host.claim.run == self._id:
                host.claim = Claim(self._id)

    def host(self, name: str) -> Host:
        return self.fleet.at(self._bundles[name].config.hosts[0])

    def collect(self) -> State:
        directory, flags = self.directory, self.flags
        self._bundles, members = directory.generated(), directory.members
        servers = []
        for name, bundle in self._bundles.items():
            if bundle.is_retired:
                continue
            is_selected, machine = name not in flags.without, None
            if is_selected and not self.host(name).is_dead:
                machine = read_facts(self.fleet, bundle, directory.program, restore=flags.restore)
            is_deleted, serves = name not in directory.lines, self._probe(name)
            servers.append(Server(name, bundle.keys.names, members.get(name), is_deleted, is_selected, machine, serves))
        return State(
            tuple(servers),
            {key: _report(self.fleet.clusters[key]) for key in {each.serves for each in servers} if key},
            directory.settings.operators,
            directory.deployment,
            is_preview=self._bundles != directory.bundles,
            run=self._id,
            restore=flags.restore,
            bootstrap=flags.bootstrap,
            force=flags.force,
            peeks=tuple(self._peeks(servers)),
        )

    def _peeks(self, servers: list[Server]) -> Iterator[Peek]:
        for name in (each.name for each in servers if each.is_member and not each.is_selected):
            host = self.host(name)
            if name in self.directory.bundles and not host.is_dead and name not in self.flags.no_access:
                yield Peek(name, host.disk.cluster_id if host.config and host.config.name == name else "", host.claim)

    def _probe(self, name: str) -> str:
        """Return the id of the cluster that answers at a server's wanted address, or at its installed one if known."""
        host = self.host(name)
        if cluster := self.fleet.served_by(host):
            for config in [self._bundles[name].config] + [host.config] * (name not in self.flags.without):
                if host.accepts_client(config.hosts[0], config.settings.ports[0], self.directory.keys):
                    return cluster.id
        return ""

    def _connect(self) -> tuple[Cluster, Host]:
        for server in self._state.servers:
            found = server.is_member and self._probe(server.name)
            if found and (found == self._plan.cluster_id or not (self._plan.cluster_id or server.is_deleted)):
                return self.fleet.clusters[found], self.host(server.name)
        raise StepFailed("no member answers")

    def _connect_as_superuser(self) -> Cluster:
        cluster, host = self._connect()
        if self._plan.operator not in host.process.settings.operators:
            raise StepFailed("NoAuth")
        return cluster

    def _has_ended(self, wait: Step) -> bool:
        if wait.action is Action.WAIT_SERVING:
            return all(map(self._probe, wait.servers))
        cluster, _ = self._connect()
        if wait.action is Action.WAIT_HEALTHY:
            return cluster.connected.keys() == cluster.seats.keys() and all(map(self._probe, wait.servers))
        return all(number_of(name) in cluster.connected for name in wait.servers)

    def _on_machine(self, action: Action, name: str) -> None:
        host = self.host(name)
        assert action is Action.CLAIM or name not in self.flags.without, "a machine outside the limit is changed"
        if host.is_dead:
            raise StepFailed(f"{name} is unreachable")
        if host.claim.run != self._id:
            answers = [*(each.machine for each in self._state.servers if each.machine), *self._state.peeks]
            seen = next(each.claim for each in answers if each.name == name)
            if action is not Action.CLAIM or host.claim != Claim(seen.run):
                raise StepFailed(f"another run has claimed {name}")
        host.claim = Claim(self._id, is_active=True)
        if action is Action.BUILD:
            host.built = self.directory.program
        elif action is Action.STOP:
            host.stop()
        elif action is Action.UNINSTALL:
            uninstall(host)
        elif action is not Action.CLAIM:
            assert not self._state.is_preview, "a trial bundle is installed"
            keys_only = Options(Mode.KEYS, self.flags.force, join=True)
            options = keys_only if action is Action.KEYS else self._plan.options[name]
            install(self.fleet, self.directory, self._bundles[name], options)

    def _change_member(self, action: Action, name: str) -> None:
        cluster, number = self._connect_as_superuser(), number_of(name)
        line, old = self.directory.members.get(name), cluster.seats.get(number)
        if action is Action.REMOVE:
            cluster.change(number, None)
        elif action is Action.REPLACE or old is None:
            cluster.change(number, Seat(line))
        else:
            cluster.change(number, Seat(line, old.disk, old.votes and line.role == VOTER))

    def _in_directory(self, step: Step) -> None:
        directory = self.directory
        if step.action is Action.GENERATE:
            directory.bundles = directory.generated()
        elif step.action is Action.RECORD:
            directory.record(Deployment(self._plan.cluster_id, self._state.peers))
        elif step.action is Action.RETIRE:
            directory.bundles |= {name: directory.bundles[name]._replace(is_retired=True) for name in step.servers}
        else:
            assert step.action is Action.BACKUP
            self._connect_as_superuser()
            if LATEST in directory.backups:
                directory.backups[kept_name(directory.backups, "today")] = directory.backups[LATEST]
            directory.backups[LATEST] = self.fleet.unique("backup")


def _report(cluster: Cluster) -> Membership:
    releases = {number: host.program for number, host in cluster.connected.items()}
    return {
        number: LiveMember(
            seat.line, seat.votes == (seat.line.role == VOTER), number in releases, release=releases.get(number, "")
        )
        for number, seat in cluster.seats.items()
    }
