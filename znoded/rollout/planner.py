"""Turns the state of the machines and the cluster into the steps of a roll-out, or a refusal.

Any step may be the last. So keys come first, then servers that are down, then the membership, and restarts last: each
while the cluster is healthy. A plan rests on facts alone, never on what an earlier run meant to do.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from znoded.installer.changes import FORCE, Changes, Options, is_older, plan_changes, takes_back_settings
from znoded.installer.facts import VOTER, Deployment, InstallError, Machine
from znoded.rollout import identity, membership, rounds
from znoded.rollout.state import Server, State, is_quorum
from znoded.rollout.steps import Action, Plan, Step, step_for

_NEED_SUPERUSER = (Action.BACKUP, Action.ADD, Action.REPLACE, Action.REMOVE)


def plan(state: State) -> Plan:
    """Return the steps that bring the cluster to what cluster.toml describes. Raises InstallError for a refusal."""
    for server in state.servers:
        if server.machine is None and server.is_selected and not server.is_deleted:
            raise InstallError(f"{server.name} has not answered. Repair or replace it, or --limit '!{server.name}'.")
        if server.machine and server.machine.claim.is_active and server.machine.claim.run != state.run:
            raise InstallError(f"Another roll-out is under way on {server.name}. Run this again when it has ended.")
    return _Planner(state).plan()


class _Planner:
    """Holds what the parts of one plan share."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._cluster_id = identity.find_cluster(state)
        self._has_leader = self._cluster_id in state.clusters
        self._live = state.clusters[self._cluster_id] if self._has_leader else membership.forecast(state)
        self._start = identity.start_options(state, self._cluster_id)
        self._servers = {each.name: each for each in state.listed if each.machine}
        self._machines = {each.name: each.machine for each in state.listed if each.machine}
        self._serving = [each for each in self._servers.values() if not self._is_down(each)]
        self._options: dict[str, Options] = {}
        self._changes: dict[str, Changes] = {}
        for name, machine in self._machines.items():
            self._plan_machine(name, machine)
        self._deleted = [each for each in state.servers if each.is_deleted and each.is_selected]
        self._uninstalled = [each for each in self._deleted if identity.is_in_cluster(each, state, self._cluster_id)]

    def plan(self) -> Plan:
        state = self._state
        started = [name for name in self._servers if self._needs_start(name)]
        moving = [each.name for each in self._serving if self._moves(each)]
        self._check_deleted()
        if self._has_leader:
            membership.check_hand_changes(state, self._live)
        member_steps, voters = membership.change_members(state, self._live, started, moving)
        self._check_rounds(voters)
        steps = [
            *self._prepare(),
            *self._install_keys_and_start(started),
            *member_steps,
            *step_for(Action.UNINSTALL, (each.name for each in self._uninstalled)),
            *step_for(Action.RETIRE, (each.name for each in self._deleted)),
            *step_for(Action.WAIT_SERVING, started),
            *self._update_serving(moving),
        ]
        if all(each.machine for each in state.members):
            steps.append(Step(Action.WAIT_HEALTHY, tuple(each.name for each in state.members)))
        operator, notes = self._operator(steps), tuple(self._notes())
        return Plan(tuple(self._with_claims(steps)), self._cluster_id, operator, self._options, self._changes, notes)

    # ---- the servers

    def _is_down(self, server: Server) -> bool:
        """Return whether it is certain that no quorum needs this server now, so that it may restart at any time."""
        machine = self._machines[server.name]
        if server.serves:
            return False
        if not machine.is_running or machine.is_peer_port_closed:
            return True
        if not server.is_member:
            return False
        if not machine.installed_data.cluster_id:
            return True
        if not self._has_leader:
            return False
        voters = [each for each in self._live.values() if each.line.role == VOTER and each.has_role]
        is_up = server.number in self._live and self._live[server.number].is_up
        return not is_up and is_quorum(sum(each.is_up for each in voters), len(voters))

    def _plan_machine(self, name: str, machine: Machine) -> None:
        """Decide as the machine's installer will. The one server that a setting broke may get the bundle before it."""
        options = self._start
        is_only_revert = [each for each, other in self._machines.items() if takes_back_settings(other)] == [name]
        if is_only_revert and not self._servers[name].serves and machine.installed:
            machine = replace(machine, installed=replace(machine.installed, history=machine.bundle.history))
            options = replace(options, force=True)
        try:
            self._options[name], self._changes[name] = options, plan_changes(machine, self._start)
        except InstallError as error:
            raise InstallError(f"{name}: {error}") from error

    def _needs_start(self, name: str) -> bool:
        changes = self._changes[name]
        has_work = bool(changes.names or changes.mark) or not self._machines[name].is_running
        return has_work and self._servers[name] not in self._serving

    def _moves(self, server: Server) -> bool:
        member = self._live.get(server.number)
        return bool(server.line and member and member.line.peer != server.line.peer)

    # ---- refusals and notes

    def _check_deleted(self) -> None:
        for server in self._uninstalled:
            machine = server.machine
            if machine and machine.installed and is_older(machine.bundle, machine.installed) and not self._state.force:
                raise InstallError(f"{server.name} has a newer bundle. Use the current directory. {FORCE}")

    def _check_rounds(self, voters: set[int]) -> None:
        members = [each for each in self._serving if each.is_member and each.installed.peer]
        rounds.check_names(members, voters)
        rounds.check_ports(members)
        rounds.check_secret(members, self._live)
        if not self._state.force:
            rounds.check_trust(members, self._live)

    def _operator(self, steps: list[Step]) -> str:
        """Return the first operator who does not become a superuser only by this roll-out."""
        coming: set[str] = set()
        for server in self._serving:
            coming |= set(server.wanted.superusers) - set(server.installed.superusers)
        present = [name for name in self._state.operators if f"x509:CN={name}" not in coming]
        if not present and any(each.action in _NEED_SUPERUSER for each in steps):
            raise InstallError(
                "This change needs a superuser, and none of these operators is one yet. Keep a present operator in "
                "cluster.toml, and delete that name in the next roll-out."
            )
        return (present or self._state.operators)[0]

    def _notes(self) -> Iterator[str]:
        for server in self._deleted:
            where = f"{server.name} at {server.hosts[0]}"
            if server.machine is None:
                yield f"{where} has not answered. If it comes back, run there: systemctl disable --now znoded"
            elif server.machine.installed and server not in self._uninstalled:
                yield f"{where} is not of this cluster, and is left alone."
        if left_out := [each.name for each in self._state.servers if not each.is_selected]:
            yield f"--limit leaves out {', '.join(left_out)}."

    # ---- the steps

    def _with_claims(self, steps: list[Step]) -> Iterator[Step]:
        """Claim one machine first, so that of two runs that begin together, one gets all machines.

        The installer checks the claim at each of its steps. Before a change of membership, a further claim does that.
        """
        servers = [*self._servers.values(), *self._uninstalled]
        unclaimed = [each.name for each in servers if each.machine and each.machine.claim.run != self._state.run]
        yield from step_for(Action.CLAIM, unclaimed[:1]) + step_for(Action.CLAIM, unclaimed[1:])
        for step in steps:
            if step.action in (Action.ADD, Action.REPLACE, Action.REMOVE):
                yield from step_for(Action.CLAIM, self._servers)
            yield step

    def _prepare(self) -> Iterator[Step]:
        """Do what changes no server. A download may take minutes, in which the facts go out of date."""
        state = self._state
        programs = {name: machine.program for name, machine in self._machines.items()}
        build = step_for(Action.BUILD, (name for name, each in programs.items() if each.changes and not each.is_built))
        generate = [Step(Action.GENERATE)] if state.is_preview else []
        if build or generate:
            yield from (*build, *generate, Step(Action.REPLAN))
        is_replaced = state.deployment is not None and not self._start.join
        if (self._cluster_id or is_replaced) and state.deployment != Deployment(self._cluster_id, state.peers):
            yield Step(Action.RECORD)

    def _install_keys_and_start(self, started: list[str]) -> Iterator[Step]:
        """Keys need no leader: expired or revoked ones may be why there is none."""
        yield from step_for(Action.KEYS, (each.name for each in self._serving if self._takes_keys(each)))
        programs = [self._machines[each.name].program for each in self._serving if each.is_member]
        is_upgrade = programs and all(each.wanted not in ("", each.installed) for each in programs)
        backup = [Step(Action.BACKUP)] if is_upgrade else []
        if self._has_leader:
            yield from backup + step_for(Action.START, started)
            return
        restored = [name for name in started if self._changes[name].restore]
        yield from step_for(Action.STOP, (name for name in restored if self._machines[name].installed))
        yield from step_for(Action.START, started)
        yield from (Step(Action.WAIT_LEADER), Step(Action.REPLAN), *backup)

    def _takes_keys(self, server: Server) -> bool:
        """Return whether it gets new keys while it runs. Otherwise they come with its restart."""
        machine = self._machines[server.name]
        is_checked = machine.program.works and not machine.program.config_error
        return machine.has_new_keys and is_checked and not rounds.loses_name(server)

    def _update_serving(self, moving: list[str]) -> Iterator[Step]:
        """Restart one server at a time, and none while another that may have the same fault does not answer."""
        pending = [each for each in self._serving if self._changes[each.name].restart or each.name in moving]
        pending.sort(key=lambda each: (each.is_member, each.name not in moving, bool(each.serves)))
        members = [each.name for each in self._state.members if each.machine or each.number in self._live]
        proxies = [each.name for each in self._servers.values() if not each.is_member and each not in pending]
        for server in pending:
            others = [name for name in members if name != server.name] + ([] if server.is_member else proxies)
            if others:
                yield Step(Action.WAIT_HEALTHY, tuple(others))
            if server.name in moving:
                yield Step(Action.ADD, (server.name,))
            yield from (Step(Action.RESTART, (server.name,)), Step(Action.WAIT_SERVING, (server.name,)))
        rest = [each.name for each in self._serving if each not in pending and self._changes[each.name].names]
        yield from step_for(Action.INSTALL, rest)
