"""`znoded status`: shows the cluster's health and upgrade state on one screen."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import click
from rich.filesize import decimal

from znoded.admin.responses.cluster import CELLS, PROXIES
from znoded.cli.cluster.address_checks import probe_addresses, published_at_hosts
from znoded.cli.cluster.cluster_view import (
    FILES_LOST,
    ClusterView,
    MemberView,
    add_hosts_reasons,
    failing_hosts,
    fetch_view,
    warn_not_serving,
)
from znoded.cli.cluster.zones import Voter, placement_columns, survives_zone_loss, zone_summary
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.options import connection_options
from znoded.cli.connection.stale_files import remedy
from znoded.cli.connection.zk_client import WORD_TIMEOUT_S, Connection, NamedBy
from znoded.cli.output import Coloured, is_terminal, json_option, print_fitted, print_json, print_wrapped, warn
from znoded.common.addresses import Address
from znoded.common.feature_level import LAST_RELEASE, release_name
from znoded.common.input_files import read_text
from znoded.common.units import counted, rough_duration
from znoded.profiles.file import profile_path
from znoded.status.health_warnings import ServerMetrics, health_warnings
from znoded.status.rows import CellRow, ProxyRow
from znoded.zab_raft.causes import HANDSHAKE_FAILS


class UpgradeState(NamedTuple):
    """The cluster's feature level and the phase of its upgrade.

    `phase` is None if no member reports its supported level. `warning` is empty if no action is needed.
    """

    level: int | None
    phase: str | None
    warning: str = ""


def upgrade_state(view: ClusterView) -> UpgradeState:
    """Return whether a rolling upgrade is in progress, held or finalized, going by the members that are furthest on."""
    level = max(member.count("feature_level") or 0 for member in view.members)
    supported = max(member.count("feature_level_supported") or 0 for member in view.members)
    if not level or not supported:
        return UpgradeState(level or None, None)
    holders = ", ".join(each.name for each in view.members if 0 < (each.count("feature_level_hold") or 0) <= level)
    if level >= supported:
        too_late = any(0 < (each.count("feature_level_hold") or 0) < level for each in view.members)
        warning = f"the hold at {holders} is without effect; the feature level is {level}, and never goes down"
        return UpgradeState(level, "finalized", warning if too_late else "")
    rollback = f"a rollback to znoded {release_name(LAST_RELEASE)} is possible"
    if holders:
        finalize = "to finalize, restart without the hold, one server at a time"
        return UpgradeState(level, "held", f"held at feature level {level} by {holders}, so {rollback}; {finalize}")
    until = "only until all members are upgraded and connected"
    return UpgradeState(level, "in progress", f"no member that answers has a hold, so {rollback} {until}")


HEADINGS = (
    "MEMBER",
    "CLIENT",
    "ROLE",
    "REVISION",
    "LAG",
    "CLIENTS",
    "WATCHES",
    "AVG/MAX MS",
    "UP",
    "VERSION",
    "HEALTH",
)
PROXY_HEADINGS = ("PROXY", "ADDRESS", "UPSTREAM", "CLIENTS", "LAG MS", "VERSION")
CELL_HEADINGS = ("CELL", "UPSTREAM", "CLIENTS", "TENANTS", "ZNODES", "HEALTH")
_MEMORY = ("tree_memory_bytes", "tree_memory_limit_bytes", "tree_memory_limit_member")
_HISTORY = ("history_oldest_timestamp_seconds", "history_oldest_revision", "history_bytes", "history_limit_bytes")
_TOTALS = {"znodes": "znode_count", "sessions": "global_sessions", "ephemerals": "ephemerals_count"}


@click.command()
@click.option("--strict", is_flag=True, help="Also exit with 1 for a member that is unfit, or down and not in --hosts.")
@json_option
@connection_options
def status(connection: Connection, strict: bool, as_json: bool) -> int:
    """Show the leader, fault tolerance, members and proxies. Exits with 1 if a member is unhealthy or none leads.

    It also exits with 1 while there is an alarm (see znoded alarms). Warnings about backups, certificates, disks,
    memory and client addresses do not change the exit status.

    Without an admin listener it asks only the servers at --hosts, which may be ZooKeeper. If those are proxies, it
    exits with 1 unless all of them serve. If --admin is a proxy, it exits with 1 unless that proxy serves every cluster
    behind it.
    """
    view, admin = _fetch_status(connection)
    warnings = health_warnings(view.servers, time.time())
    warnings += probe_addresses(view.published or published_at_hosts(connection)).warnings()
    leader = view.leader
    proxies = admin.json(PROXIES)["proxies"] if admin else []
    failed = [each for each in view.members if each.problem]
    if advice := remedy(connection, "\n".join(each.problem for each in failed if each.is_unreachable)):
        if connection.profile and not as_json and all("certificate" in each.problem for each in view.members):
            raise click.ClickException(f"cannot ask {failed[0].name}: {failed[0].problem}")
        warn(advice)
    all_serve = (leader is not None or view.has_only_proxies) and (
        not failed or _are_outside_hosts(failed, connection, admin)
    )
    behind = admin.json_if_found(CELLS) if admin and view.has_only_proxies else None  # only a proxy of several clusters
    cells = behind["cells"] if behind else []
    alarms = max(member.count("divergence_alarms") or 0 for member in view.members)
    is_sound = all_serve and not alarms and not any(cell["fault"] for cell in cells)
    is_healthy = is_sound and not any(map(_fault, view.members))
    exit_status = int(view.has_silent_outsider or not (is_healthy if strict else is_sound))
    source = leader if leader and leader.metrics else max(view.members, key=lambda member: len(member.metrics))
    totals = {name: source.count(key) for name, key in _TOTALS.items()}
    sizes = {key: source.count(key) for key in ("keyspace_bytes", "keyspace_limit_bytes")}
    memory = {key: source.count(key) for key in _MEMORY}
    shortest = max([source, *view.members], key=_history_shortness)
    has_backpressure = any(member.count("backpressure") for member in view.members)
    upgrade = upgrade_state(view)
    if as_json:
        head = {
            "healthy": is_healthy,
            "warnings": [each._asdict() for each in warnings],
            "leader": leader and leader.number,
            "term": view.term,
            "failures_tolerated": view.failures_tolerated,
            "survives_zone_loss": survives_zone_loss(_voters(view)),
            "divergence_alarms": alarms,
            "backpressure": has_backpressure,
            "feature_level": upgrade.level,
            "upgrade": upgrade.phase,
        }
        servers = {"members": list(map(_fields, view.members)), "proxies": list(map(_proxy_fields, proxies))}
        servers |= {"cells": list(map(_cell_fields, cells))} if cells else {}
        print_json({**head, **totals, **sizes, **memory, **_history_fields(shortest), **servers})
        return exit_status
    headline = _cells_headline(view.members[0], cells, is_healthy) if cells else _headline(view, is_healthy)
    if warnings and is_healthy:
        headline = headline.replace(":", f", with {counted(len(warnings), 'warning')}:", 1)
    print_wrapped(headline, "red" if not is_healthy else "yellow" if warnings else "green")
    if cells:
        print_fitted(CELL_HEADINGS, map(_cell_row, cells))
        _print_reasons((cell["name"], cell["fault"]) for cell in cells)
    else:
        level = [f"feature level {upgrade.level} ({upgrade.phase})"] if upgrade.phase else []
        _print_cluster(view, totals, [*_sizes(source), *_history_reach(shortest), *level])
    if proxies:
        _print_proxies(proxies)
    for each in view.members:
        if each.warning:
            print_wrapped(f"this proxy: {each.warning}", "yellow")
    if upgrade.warning:
        print_wrapped(f"upgrade: {upgrade.warning}", "yellow")
    for kind, message in warnings:
        # never wrap a shell command
        show = print if kind == "addresses" else lambda text: print_wrapped(text, "yellow")
        show(f"{kind}: {message}")
    if alarms:
        print_wrapped(f"{counted(alarms, 'alarm')}: a state has diverged; znoded alarms list says whose", "red")
    return exit_status


def _fetch_status(connection: Connection) -> tuple[ClusterView, AdminClient | None]:
    """Return the cluster view and the admin client that supplied it.

    If `--hosts` has only proxies or leads to no usable admin listener, return a view of those hosts and None.
    """
    named_by, cluster, admin = connection.named_by, connection.cluster, connection.admin
    try:
        is_given = named_by is not NamedBy.HOSTS or admin.find(WORD_TIMEOUT_S).is_explicit
        members = [address for address, each in cluster.servers.items() if each.is_znoded and not each.is_proxy]
        if not is_given and not members:
            return fetch_view(connection, None), None
        view = fetch_view(connection, admin)
    except (AdminError, click.BadParameter) as error:
        if named_by is not NamedBy.HOSTS:
            raise
        view = fetch_view(connection, None)
        if any(each.cluster_id for each in cluster.servers.values()) and not (view.leader or view.has_only_proxies):
            warn(f"showing only --hosts, since {error.message}")
        return view, None
    if not is_given and view.term is None and view.own:
        return _hosts_only_view(view.own, connection), None
    add_hosts_reasons(view, cluster.servers)
    has_hosts = not is_given or (named_by is NamedBy.BOTH and not cluster.servers)
    former = _former_members(connection, view) if "hosts" in connection.from_profile else []
    view.has_silent_outsider = any(each not in cluster.servers for each in former)
    if connection.profile and "hosts" not in connection.from_profile:  # the user asks about these exact hosts
        members = [each for each in members if cluster.servers[each].has_leader]
    if has_hosts and not any(each.problem for each in view.members):
        view.members += failing_hosts(
            connection, [each for each in connection.addresses if each not in members + former]
        )
    current = {address: each for address, each in cluster.servers.items() if address not in former}
    warn_not_serving(current, {each.number for each in view.members if each.not_serving})
    return view, admin


def _former_members(connection: Connection, view: ClusterView) -> list[Address]:
    """Warn about hosts in the CLI's profile (its settings file) that have left the cluster, and return their addresses.

    A host that does not answer counts as having left only if `znoded init` wrote the profile. In a hand-written
    profile, such a host may be a proxy.
    """
    path, servers = profile_path(connection.profile or ""), connection.cluster.servers
    former = [address for address, each in servers.items() if "was removed from the cluster" in each.not_serving]
    is_generated = path.is_file() and "--profile THIS_FILE" in read_text(str(path))
    if is_generated and view.leader and view.term and not any(each.is_proxy for each in servers.values()):
        known = {each.peer_host for each in view.members}
        bundles = path.resolve().parent.glob("proxy-*/znoded.toml")
        proxies = "".join(read_text(str(each)) for each in bundles if os.access(each, os.R_OK))
        silent = [each for each in connection.addresses if each not in servers]
        former += [each for each in silent if each.host not in known and f'"{each}"' not in proxies]
    for each in former:
        warn(f"{path} is out of date: {each} is not a member; correct its hosts, or get the current file")
    return former


def _hosts_only_view(waiting: MemberView, connection: Connection) -> ClusterView:
    """Build the cluster's status from the servers at `--hosts`, when the admin listener cannot list the members.

    `waiting` is the member that runs that listener. If it is among the hosts, its row shows its problem.
    """
    view = fetch_view(connection, None)
    addresses = [address for address, each in connection.cluster.servers.items() if each.member == waiting.number]
    for host in view.members:
        if host.address in addresses:
            host.mode, host.problem = "", waiting.problem
    return view


def _are_outside_hosts(failed: list[MemberView], connection: Connection, admin: AdminClient | None) -> bool:
    """Return whether the failed members are all outside `--hosts`, and every server in `--hosts` is serving.

    A script may leave a member out of `--hosts` while that member is in maintenance.
    """
    if admin is None or connection.named_by is not NamedBy.HOSTS or connection.profile or admin.find().is_explicit:
        return False
    serving = {address: each.member for address, each in connection.cluster.servers.items() if each.has_leader}
    if any(each.number in serving.values() or each.address in connection.addresses for each in failed):
        return False
    return not any(failing_hosts(connection, [each for each in connection.addresses if serving.get(each) is None]))


def _sizes(source: MemberView) -> Iterator[str]:
    smallest_voter = ServerMetrics(source.name, source.metrics).smallest_voter()
    for name, key, setter in (("keyspace", "keyspace", ""), ("memory", "tree_memory", smallest_voter)):
        size, limit = source.count(f"{key}_bytes"), source.count(f"{key}_limit_bytes")
        if size is not None and limit:
            yield f"{name} {decimal(size)} of {decimal(limit)} ({size / limit:.0%})" + (setter and f" at {setter}")
        elif size is not None:
            yield f"{name} {decimal(size)}"


def _history_shortness(member: MemberView) -> tuple[bool, int]:
    """Rank a server by how late its history begins. Proxies come last, since they keep less on purpose."""
    return not member.is_proxy, member.count("history_oldest_timestamp_seconds") or 0


def _history_reach(member: MemberView) -> Iterator[str]:
    """Yield how far back a server's history reaches, and how full it is. Yield nothing if the server does not say."""
    since_s, _, size, limit = map(member.count, _HISTORY)
    if since_s and size is not None and limit:
        reach = rough_duration(max(math.ceil(time.time()) - since_s, 0))
        yield f"history of {reach} ({size / limit:.0%} of history.bytes)"


def _history_fields(member: MemberView) -> dict[str, int | None]:
    return {key: member.count(key) for key in _HISTORY}


def _print_cluster(view: ClusterView, totals: dict[str, int | None], sizes: Iterable[str]) -> None:
    facts = [counted(count, name[:-1]) for name, count in totals.items() if count is not None]
    print_wrapped(", ".join([*facts, *sizes]))
    first = int(is_terminal() and all(member.number is None for member in view.members))
    more = placement_columns([each.zone for each in view.members], [each.priority for each in view.members])
    rows = ((*_row(member)[first:], *cells) for member, *cells in zip(view.members, *more.values(), strict=True))
    print_fitted((*HEADINGS[first:], *map(str.upper, more)), rows)
    _print_reasons((member.name, _fault(member) or member.note) for member in view.members)
    voters = _voters(view)
    if verdicts := survives_zone_loss(voters):
        print_wrapped(f"zones: the cluster {zone_summary(voters)}", "" if all(verdicts.values()) else "yellow")


def _voters(view: ClusterView) -> list[Voter]:
    return [Voter(each.name, each.zone, not each.problem) for each in view.members if each.is_voter]


def _fault(member: MemberView) -> str:
    return "; ".join(filter(None, (member.problem, member.unfit and f"unfit: {member.unfit}")))


def _health(problem: str | None, note: str = "") -> Coloured:
    """Return the text of the HEALTH column. It includes `problem` or `note` only if the output is not a terminal."""
    if problem:
        return Coloured("unhealthy" if is_terminal() else problem, "red")
    return Coloured(f"ok; {note}" if note and not is_terminal() else "ok", "yellow" if note else "green")


def _print_reasons(reasons: Iterable[tuple[str, str | None]]) -> None:
    for name, reason in reasons:
        if reason and is_terminal():
            print_wrapped(f"{name}: {reason}")


def _cells_headline(proxy: MemberView, cells: list[CellRow], is_healthy: bool) -> str:
    served = sum(not cell["fault"] for cell in cells)
    health = "healthy" if is_healthy else "degraded" if served else "unavailable"
    return f"{health}: proxy {proxy.metrics['proxy_name']} serves {served} of {counted(len(cells), 'cell')}"


def _cell_row(cell: CellRow) -> tuple[object, ...]:
    counts = cell["connections"], cell["tenants"], cell["znodes"]
    return cell["name"], cell["upstream"] or None, *counts, _health(cell["fault"])


def _print_proxies(proxies: list[ProxyRow]) -> None:
    clients = counted(sum(each["connections"] for each in proxies), "client")
    print_wrapped(f"{len(proxies)} {'proxy' if len(proxies) == 1 else 'proxies'} with {clients}")
    print_fitted(PROXY_HEADINGS, map(_proxy_row, proxies))
    for each in proxies:
        if each["warning"]:
            print_wrapped(f"proxy {each['name']}: {each['warning']}", "yellow")


def _proxy_row(proxy: ProxyRow) -> tuple[object, ...]:
    upstream = proxy["via"] or ("this server" if proxy["member"] is None else f"member {proxy['member']}")
    return proxy["name"], proxy["address"], upstream, proxy["connections"], proxy["lag_ms"], proxy["version"]


def _proxy_headline(proxies: list[MemberView], is_healthy: bool) -> str:
    serving = sum(not each.problem for each in proxies)
    health = "healthy" if is_healthy else "degraded" if serving else "unavailable"
    if len(proxies) > 1:
        return f"{health}: {serving} of {len(proxies)} proxies serve"
    metrics = proxies[0].metrics
    name, upstream = metrics.get("proxy_name", proxies[0].name), metrics.get("proxy_upstream")
    state = "does not serve" if not serving else f"follows {upstream}" if upstream else "serves"
    return f"{health}: proxy {name} {state}"


def _headline(view: ClusterView, is_healthy: bool) -> str:
    if view.has_only_proxies:
        return _proxy_headline(view.members, is_healthy)
    leader = view.leader
    if leader is None or (view.term is not None and view.spare_voters < 0 and not _reaches_quorum(view)):
        return f"unavailable: {why_unavailable(view)}"
    if all(each.problem for each in view.members) and leader.not_serving:
        return f"unavailable: {leader.name} is not serving: {leader.not_serving}"
    health = "healthy" if is_healthy else "degraded"
    if leader.mode == "standalone":
        return f"{health}: standalone server, no redundancy"
    headline = f"{health}: {leader.name} leads" + ("" if view.term is None else f" in term {view.term}")
    spare = view.failures_tolerated
    if spare is None:
        return headline
    return f"{headline}, tolerates {counted(spare, 'more failure')}" if spare else f"{headline}, no redundancy"


def why_unavailable(view: ClusterView) -> str:
    """Return a message that explains why the cluster is unavailable.

    It says "no quorum" only if a member itself reports too few voters, because that phrase leads operators to run
    `znoded recover`.
    """
    if (own := view.own) is None:
        return _why_no_host_leads(view.members)
    voters = [member for member in view.members if member.is_voter]
    can_vote, needed = sum(map(_can_vote, voters)), len(voters) // 2 + 1
    refusing = sum(not each.mode and HANDSHAKE_FAILS in each.problem for each in voters)
    if own.mode and can_vote + refusing < needed:
        found = f"{can_vote} of {counted(len(voters), 'voter')} in order"
        return f"no quorum: {own.name} sees {found}, and {needed} are needed"
    return f"{own.name} is not serving: {own.not_serving}" if own.not_serving else "no leader"


def _can_vote(member: MemberView) -> bool:
    """Return whether a member can vote in Raft: it is healthy, or it merely serves no clients or lacks files."""
    is_sound = not member.count("stalled") and member.count("writes_accepted") != 0
    return not member.problem or (is_sound and member.problem in (FILES_LOST, f"not serving: {member.not_serving}"))


def _why_no_host_leads(hosts: list[MemberView]) -> str:
    unreached = [each for each in hosts if each.is_unreachable]
    if len(unreached) == len(hosts):
        first = max(unreached, key=lambda each: "certificate" in each.problem)
        return f"no server could be asked, so the cluster's state is unknown: {first.name}: {first.problem}"
    if any(each.mode in ("follower", "observer") for each in hosts):
        return "no leader among these servers: it is not in --hosts" + ", or could not be asked" * bool(unreached)
    if refusing := next((each for each in unreached if "certificate" in each.problem), None):
        return f"no leader among the servers that could be asked: {refusing.name}: {refusing.problem}"
    first = next(each for each in hosts if not each.is_unreachable)
    return f"no leader among these servers: {first.name}: {first.problem}"


def _reaches_quorum(view: ClusterView) -> bool:
    """Return whether the leader reaches a quorum. Only it knows, so assume True if `view` came from a follower."""
    voters = [member for member in view.members if member.is_voter]
    is_own_view = view.leader is not None and view.leader.number == view.queried
    return not is_own_view or sum(bool(member.mode) for member in voters) > len(voters) // 2


def _row(member: MemberView) -> tuple[object, ...]:
    metrics, uptime_ms = member.metrics, member.count("uptime")
    return (
        member.number,
        member.client,
        Coloured(_role(member), "bold" if member.mode == "leader" else ""),
        member.count("zxid"),
        member.lag_entries,
        member.count("num_alive_connections"),
        member.count("watch_count"),
        _latency(metrics),
        None if uptime_ms is None else rough_duration(uptime_ms // 1000),
        f"znoded {member.release}" if member.release else metrics.get("version", "").partition("-")[0][:24] or None,
        _health(_fault(member), member.note),
    )


def _latency(metrics: dict[str, str]) -> str | None:
    """Format the latency as "average/maximum" in ms. Servers round the maximum down, possibly below the average."""
    try:
        average, maximum = float(metrics["avg_latency"]), float(metrics["max_latency"])
        return f"{average:.1f}/{math.ceil(max(average, maximum))}"
    except (KeyError, ValueError, OverflowError):
        return None


def _role(member: MemberView) -> str | None:
    return "proxy" if member.is_proxy else member.mode or None


def _fields(member: MemberView) -> dict[str, object]:
    return {
        "number": member.number,
        "client": member.client,
        "role": _role(member),
        "revision": member.count("zxid"),
        "lag_entries": member.lag_entries,
        "connections": member.count("num_alive_connections"),
        "watches": member.count("watch_count"),
        "uptime_ms": member.count("uptime"),
        "version": member.metrics.get("version"),
        "znoded_version": member.release,
        "problem": member.problem or None,
        "note": member.note or None,
        "unfit": member.unfit or None,
        **_history_fields(member),
        "zone": member.zone or None,
        "priority": member.priority,
    }


def _proxy_fields(proxy: ProxyRow) -> dict[str, object]:
    keys = ("name", "address", "upstream", "connections", "lag_ms", "version")
    return dict(zip(keys, _proxy_row(proxy), strict=True)) | {"warning": proxy["warning"]}


def _cell_fields(cell: CellRow) -> dict[str, object]:
    return {
        "name": cell["name"],
        "upstream": cell["upstream"] or None,
        "connections": cell["connections"],
        "tenants": cell["tenants"],
        "znodes": cell["znodes"],
        "problem": cell["fault"] or None,
    }
