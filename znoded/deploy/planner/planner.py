"""Computes the steps of a roll-out from the state of the machines and the cluster, or rejects an unsafe roll-out.

A roll-out may be interrupted after any step. So it installs keys first, then starts servers that are down, changes the
membership, and restarts servers last, each while the cluster is healthy. A plan depends only on observed facts, never
on what an earlier run intended.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from znoded.deploy.installer.changes import FORCE, Changes, Options, is_older, plan_changes, reverts_settings
from znoded.deploy.installer.facts import VOTER, Deployment, InstallError, Machine
from znoded.deploy.planner import claims, identity, membership, rounds
from znoded.deploy.planner.state import LiveMember, OrderError, Server, State, is_quorum, voters_of
from znoded.deploy.planner.steps import Action, Plan, Step, step_for

_NEED_SUPERUSER = (Action.BACKUP, Action.ADD, Action.REPLACE, Action.REMOVE)


def plan(state: State) -> Plan:
    """Return the steps that bring the cluster to what cluster.toml describes. Raises InstallError if that is unsafe."""
    for server in state.servers:
        if server.machine is None and server.is_selected and not server.is_deleted:
            raise InstallError(f"{server.name} has not answered. Repair or replace it, or --limit '!{server.name}'.")
        if server.machine:
            claims.check_free(server.name, server.machine.claim, state.run)
    return _Planner(state).plan()


class _RestartOrder(NamedTuple):
    """The sort key of the rolling restart. In each field, lower values and False go first."""

    group: int
    serves: bool = True
    has_new_port_open: bool = False
    keeps_address: bool = False
    will_not_vote: bool = False
    is_voter_now: bool = False


class _Planner:
    """Builds one roll-out plan, and holds the intermediate results."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._cluster_id = identity.find_cluster(state)
        self._outside = claims.outside_limit(state, self._cluster_id)
        self._has_leader = self._cluster_id in state.clusters
        self._live = state.clusters[self._cluster_id] if self._has_leader else membership.forecast(state)
        rounds.check_releases(self._live)
        if state.selects_a_member:
            identity.check_lost_files(self._live)
        self._start = identity.start_options(state, self._cluster_id)
        identity.check_servers_without_data(state, self._cluster_id)
        self._servers = {each.name: each for each in state.listed if each.machine}
        self._machines = {each.name: each.machine for each in state.listed if each.machine}
        self._serving = [each for each in self._servers.values() if not self._is_down(each)]
        self._serving_members = [each for each in self._serving if each.installed.peer]
        self._with_data = [each for each in self._servers.values() if each.has_tree and each.installed.peer]
        self._options: dict[str, Options] = {}
        self._changes: dict[str, Changes] = {}
        for name, machine in self._machines.items():
            self._plan_machine(name, machine)
        self._deleted = [each for each in state.servers if each.is_deleted and each.is_selected]
        self._uninstalled = [each for each in self._deleted if identity.is_in_cluster(each, state, self._cluster_id)]
        self._leaving = [each for each in self._uninstalled if each.is_member and each.serves]

    def plan(self) -> Plan:
        state = self._state
        started = [name for name in self._servers if self._needs_start(name)]
        moving = [each.name for each in self._serving if self._moves(each)]
        self._check_deleted()
        if self._has_leader:
            membership.check_manual_changes(state, self._live)
        self._check_rounds()
        restarted_first: list[Server] = []
        try:
            member_steps = self._change_members(started, moving)
        except OrderError:
            if not self._can_move_first(moving):
                raise
            rounds.check_names(self._with_data, voters_of(self._live), moving)
            restarted_first = [each for each in self._to_restart(moving) if each in self._serving_members]
            moved = {each.number: LiveMember(each.line) for each in state.members if each.line and each.name in moving}
            member_steps, _ = membership.change_members(state, {**self._live, **moved}, started, ())
        steps = [
            *self._prepare(),
            *self._install_keys_and_start(started),
            *self._restart(restarted_first, moving, [each.name for each in self._serving_members], []),
            *member_steps,
            *step_for(Action.UNINSTALL, (each.name for each in self._uninstalled)),
            *step_for(Action.RETIRE, (each.name for each in self._deleted)),
            *self._update_serving(started, moving, restarted_first),
        ]
        if all(each.machine for each in state.members):
            steps.append(Step(Action.WAIT_HEALTHY, tuple(each.name for each in state.members)))
        operator, notes = self._operator(steps), tuple(self._notes())
        if self._has_leader:  # without one, the steps before the next plan take no vote away
            claims.check_quorum(state, self._live, self._outside, steps)
        own = {each.name: each.machine.claim for each in (*self._servers.values(), *self._uninstalled) if each.machine}
        steps = list(claims.with_claims(state, own | self._outside, steps))
        return Plan(tuple(steps), self._cluster_id, operator, self._options, self._changes, notes)

    # ---- the servers

    def _is_down(self, server: Server) -> bool:
        """Return whether the server is certainly not contributing to a quorum, so that it may restart at any time."""
        machine = self._machines[server.name]
        if server.is_member and not machine.installed_data.cluster_id:
            return True  # an empty member may serve, but only as a proxy until it is added
        if server.serves:
            return False
        if not machine.is_running or machine.is_peer_port_closed:
            return True
        if not server.is_member:
            return self._is_stranded(server)
        if not self._has_leader:
            return False
        voters = [self._live[number] for number in voters_of(self._live)]
        is_up = server.number in self._live and self._live[server.number].is_up
        return not is_up and is_quorum(sum(each.is_up for each in voters), len(voters))

    def _is_stranded(self, server: Server) -> bool:
        """Return whether a proxy or a member without data needs a restart, since its member list is out of date."""
        machine, old = self._machines[server.name], set(server.installed.other_peers)
        if machine.cluster_id or server.serves or not (machine.is_running and old):
            return False
        if server.is_member:
            return server.installed.members != server.wanted.members
        is_new_cluster = not self._start.join
        return is_new_cluster or old.isdisjoint((*server.wanted.other_peers, *machine.running_peers))

    def _plan_machine(self, name: str, machine: Machine) -> None:
        """Compute the installer's options and changes for one machine, as the installer itself will.

        The installer refuses a configuration older than the installed one. That check is overridden to undo a bad
        change of settings: if only this server is rolled back, only by its last update, and it is not serving.
        """
        options = self._start
        is_only_revert = [each for each, other in self._machines.items() if reverts_settings(other)] == [name]
        if is_only_revert and not self._servers[name].serves and machine.installed:
            machine = replace(machine, installed=replace(machine.installed, history=machine.bundle.history))
            options = replace(options, force=True)
        try:
            self._options[name], self._changes[name] = options, plan_changes(machine, self._start)
        except InstallError as error:
            raise InstallError(f"{name}: {error}") from error

    def _needs_start(self, name: str) -> bool:
        server, changes = self._servers[name], self._changes[name]
        has_work = bool(changes.names or changes.mark) or not self._machines[name].is_running
        return (has_work or self._is_stranded(server)) and server not in self._serving

    def _moves(self, server: Server) -> bool:
        """Return whether an existing member gets a new peer address without being replaced."""
        member = self._live.get(server.number)
        if server.line is None or member is None:
            return False
        return member.line.peer != server.line.peer and not membership.is_other_machine(server, member)

    # ---- the members

    def _change_members(self, started: list[str], moving: list[str]) -> list[Step]:
        """Return the changes of membership that come before the `moving` members move. Raises OrderError."""
        rounds.check_joins(self._state.members, self._serving_members)
        steps, voters = membership.change_members(self._state, self._live, started, moving)
        if any(each.installed.members != each.wanted.members for each in self._serving_members):
            rounds.check_names(self._with_data, voters, moving)
        return steps

    def _can_move_first(self, moving: list[str]) -> bool:
        """Return whether members can get their new addresses before the other changes, if they cannot afterwards."""
        movers = [each for each in self._serving_members if each.name in moving or each.has_new_address]
        are_up = all(each.is_up and each.has_role for each in self._live.values())
        return bool(movers) and all(each.is_voter for each in movers) and self._has_leader and are_up

    # ---- refusals and notes

    def _check_deleted(self) -> None:
        for server in self._uninstalled:
            machine = server.machine
            if machine and machine.installed and is_older(machine.bundle, machine.installed) and not self._state.force:
                raise InstallError(f"{server.name} has a newer bundle. Use the current directory. {FORCE}")

    def _check_rounds(self) -> None:
        state, members, with_data = self._state, self._serving_members, self._with_data
        if with_data:
            secret = with_data[0].wanted.peer_secret
            if sum(each.is_member or each.wanted.peer_secret in ("", secret) for each in state.servers) > 1:
                rounds.check_secret([*members, *self._leaving], secret)
        if not self._has_leader:
            rounds.check_without_leader(members, with_data, self._live)
        rounds.check_ports(members)
        if members and not state.force:
            rounds.check_trust(with_data, [each for each in state.servers if each.is_member], self._live)

    def _operator(self, steps: list[Step]) -> str:
        """Return the account for admin commands: the first listed operator, skipping those not yet made superusers."""
        wanted = {name for each in self._servers.values() for name in each.wanted.superusers}
        coming: set[str] = set()
        for server in (*self._serving_members, *self._leaving):
            coming |= wanted - set(server.installed.superusers)
        present = [name for name in self._state.operators if f"x509:CN={name}" not in coming]
        if not present and any(each.action in _NEED_SUPERUSER for each in steps):
            first = f"x509:CN={self._state.operators[0]}"
            may_work = any(first in each.installed.superusers for each in self._serving_members)
            if not (may_work and self._state.force):
                raise InstallError(
                    "This change needs a superuser, and none of these operators is one yet. Keep a present operator in "
                    "cluster.toml, and delete that name in the next roll-out. Or first roll out the operators alone."
                    + " Some members know them already: -e force=true tries it all the same."
                    * may_work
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

    def _prepare(self) -> Iterator[Step]:
        """Yield the steps that change no server, such as building znoded. That is slow, so the plan is then redone."""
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
        """Yield the steps that install TLS keys, back up before an upgrade, and start the servers named in `started`.

        Keys are installed without waiting for a leader: expired or revoked keys may be why there is none.
        """
        yield from step_for(Action.KEYS, (each.name for each in self._serving if rounds.can_reload_keys(each)))
        programs = [self._machines[each.name].program for each in self._serving if each.is_member]
        is_upgrade = programs and all(each.wanted not in ("", each.installed) for each in programs)
        backup = [Step(Action.BACKUP)] if is_upgrade else []
        yield from step_for(Action.STOP, (name for name in started if self._is_stranded(self._servers[name])))
        if self._has_leader:
            yield from backup + step_for(Action.START, started)
            return
        restored = [name for name in started if self._changes[name].restore]
        yield from step_for(Action.STOP, (name for name in restored if self._machines[name].installed))
        yield from step_for(Action.START, started)
        yield from (Step(Action.WAIT_LEADER), Step(Action.REPLAN), *backup)

    def _restart_order(self, server: Server) -> _RestartOrder:
        """Return a server's sort key for the rolling restart.

        Members that are unhealthy or partway through an address change go first, then proxies, then healthy members. Of
        those, the ones that must open a new client port go first, since admin commands use that port. Members that
        change address come next. Within each of these groups, new voters go first and non-voters last.
        """
        if not server.is_member:
            return _RestartOrder(group=1, serves=bool(server.serves))
        member = self._live.get(server.number)
        if member is None or not server.serves or member.line.peer != server.installed.peer:
            return _RestartOrder(group=0, serves=bool(server.serves))
        return _RestartOrder(
            group=2,
            has_new_port_open=set(server.wanted.client_ports[:1]) <= set(server.installed.client_ports),
            keeps_address=not self._moves(server),
            will_not_vote=not server.is_voter,
            is_voter_now=member.line.role == VOTER,
        )

    def _to_restart(self, moving: list[str]) -> list[Server]:
        """Return the running servers that need a restart, in the order of the rolling restart."""
        pending = (each for each in self._serving if self._changes[each.name].restart or each.name in moving)
        return sorted(pending, key=self._restart_order)

    def _update_serving(self, started: list[str], moving: list[str], restarted: list[Server]) -> Iterator[Step]:
        """Yield the steps that restart the running servers that need it, one at a time, while the members are healthy.

        `started` names the servers that earlier steps start, which are awaited here. `moving` names the members whose
        peer address changes at their restart. Before a proxy restarts, the proxies that need no restart must be healthy
        too, since it could get the same fault.
        """
        pending = [each for each in self._to_restart(moving) if each not in restarted]
        # Proxies come first, unless all members move: then no address in a proxy's new configuration works yet.
        all_move = len(moving) == len(self._state.members)
        pending.sort(key=lambda each: all_move and not each.is_member)
        yield from step_for(Action.WAIT_SERVING, () if all_move else started)
        members = [each.name for each in self._state.members if each.machine or each.number in self._live]
        proxies = [each.name for each in self._servers.values() if not each.is_member and each not in pending]
        yield from self._restart(pending, moving, members, proxies)
        yield from step_for(Action.WAIT_SERVING, started if all_move else ())
        rest = [each.name for each in self._serving if each not in pending + restarted]
        yield from step_for(Action.INSTALL, (name for name in rest if self._changes[name].names))

    def _restart(
        self, servers: list[Server], moving: list[str], members: list[str], proxies: list[str]
    ) -> Iterator[Step]:
        """Yield the steps that restart `servers` in turn. Each waits for the other `members`, a proxy for `proxies`."""
        for server in servers:
            others = [name for name in members if name != server.name] + ([] if server.is_member else proxies)
            if others:
                yield Step(Action.WAIT_HEALTHY, tuple(others))
            if server.name in moving:
                yield Step(Action.ADD, (server.name,))
            yield from (Step(Action.RESTART, (server.name,)), Step(Action.WAIT_SERVING, (server.name,)))
