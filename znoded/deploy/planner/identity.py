"""Decides which cluster a deployment is for, which machines belong to it, and how members without data get theirs."""

from __future__ import annotations

from znoded.deploy.installer.changes import Options, has_data_error
from znoded.deploy.installer.facts import InstallError, parse_members
from znoded.deploy.planner.state import Membership, Server, State


def find_cluster(state: State) -> str:
    """Return the cluster id of the members in cluster.toml, or "" if none. Raises InstallError if ids conflict."""
    ids = {each.name: found for each in state.members if (found := _cluster_of(each))}
    if len(set(ids.values())) > 1:
        raise InstallError(
            f"The members are in different clusters: {', '.join(f'{name} in {each}' for name, each in ids.items())}. "
            "Correct their hosts in cluster.toml. To take a machine out of a cluster, run `install.sh --remove` there."
        )
    cluster_id = max(ids.values(), default="")
    if state.deployment and cluster_id:
        state.deployment.check(min(ids), cluster_id, _present_peers(state, cluster_id))
    return cluster_id


def check_lost_files(live: Membership) -> None:
    """Raise InstallError if a running member has lost its files. It looks empty, but may hold the last copy."""
    if lost := [f"member-{number}" for number, each in live.items() if each.has_lost_files]:
        raise InstallError(
            f"The data files of {', '.join(lost)} are gone, and a restart could lose the last copy. Do what "
            "`znoded status` says, and roll out once the cluster is healthy."
        )


def check_servers_without_data(state: State, cluster_id: str) -> None:
    """Raise InstallError if a listed proxy, or member without data, is already installed for another live cluster."""
    for server in state.listed:
        if _is_used_elsewhere(server, state, cluster_id):
            if not cluster_id and not any(each.machine for each in state.members):
                raise InstallError(f"No listed member says whether {server.name} is in its cluster. Leave out --limit.")
            raise InstallError(
                f"{server.name} at {server.hosts[0]} belongs to another cluster, which runs. Correct or delete its "
                "line in cluster.toml. To take the machine out of that cluster, run `install.sh --remove` there."
            )


def is_in_cluster(server: Server, state: State, cluster_id: str) -> bool:
    """Return whether an installed server belongs to this cluster. If it has no cluster id, its CA and peers decide."""
    machine = server.machine
    if machine is None or machine.installed is None or machine.has_other_server:
        return False
    if own_id := _cluster_of(server):
        return own_id == cluster_id
    peers = {*state.peers, *_present_peers(state, cluster_id), *_former_peers(state, cluster_id)}
    others = {each.line.peer for key, live in state.clusters.items() if key != cluster_id for each in live.values()}
    dialled = set(server.installed.other_peers)
    has_our_ca = machine.bundle.trusts(machine.installed) or bool(state.force)
    return has_our_ca and bool(dialled & peers) and not dialled & others


def start_options(state: State, cluster_id: str) -> Options:
    """Return the installer options that say how members without data start: join, restore a backup or bootstrap.

    They join if the cluster exists. Raises InstallError if a cluster that has run before would start empty unasked.
    """
    machines = [each.machine for each in state.members if each.machine]
    with_tree = [each for each in machines if each.data.has_tree]
    if state.restore and with_tree and not any(each.is_restored for each in with_tree):
        raise has_data_error(with_tree[0])
    has_old_tree = any(each.installed_data.has_tree for each in machines) and not state.force
    has_run = state.deployment is not None or any(
        each.machine.shows_earlier_run for each in state.servers if each.machine and each.is_member
    )
    has_source = with_tree or has_old_tree or cluster_id in state.clusters or state.restore or state.bootstrap
    if machines and (has_run or cluster_id) and not has_source:
        raise InstallError(
            "This cluster was deployed before, and none of these members has data. Give -e restore=BACKUP, or "
            "-e bootstrap=true to start it empty. If the cluster still runs, keep one of its members in cluster.toml "
            "and in --limit, and give new machines new numbers."
        )
    if state.restore and cluster_id and machines and not with_tree:
        raise InstallError("The cluster still has its data, so nothing was restored. Leave out -e restore and --limit.")
    if cluster_id or not machines or (with_tree and not state.restore):
        return Options(force=state.force, join=True)
    running = {peer for each in machines for peer in each.running_peers}
    left_out = [each for each in state.members if each.is_voter and not each.machine]
    if unknown := [each.name for each in left_out if each.line and each.line.peer not in running]:
        raise InstallError(f"A new cluster needs every voter, and {unknown[0]} may have data. Leave out --limit.")
    return Options(force=state.force, restore=state.restore, bootstrap=state.bootstrap and not state.restore)


def _cluster_of(server: Server) -> str:
    return (server.machine.cluster_id if server.machine else "") or server.serves


def _present_peers(state: State, cluster_id: str) -> set[str]:
    """Return the cluster's peer addresses: those that it reports, and those in its servers' configuration files."""
    own = [each for each in state.servers if cluster_id and _cluster_of(each) == cluster_id]
    peers = {line.peer for each in own for line in each.installed.members}
    return peers | {each.line.peer for each in state.clusters.get(cluster_id, {}).values()}


def _former_peers(state: State, cluster_id: str) -> set[str]:
    """Return every peer address that the members ever had, to recognize a server whose configuration is outdated."""
    own = [each.machine for each in state.members if cluster_id and each.machine and each.machine.cluster_id]
    return {line.peer for each in own for text in each.record.member_lists for line in parse_members(text)}


def _is_used_elsewhere(server: Server, state: State, cluster_id: str) -> bool:
    """Return whether `server` is a proxy or an empty member of another cluster that still has a running member."""
    machine = server.machine
    if machine is None or machine.installed is None or machine.has_other_server:
        return False
    if not machine.bundle.trusts(machine.installed) and not state.force:
        return False  # the installer rejects this with a more specific message
    return not is_in_cluster(server, state, cluster_id) and bool(
        server.serves or set(machine.running_peers) & set(server.installed.other_peers)
    )
