"""`znoded status`: the whole cluster on one screen. `znoded transfer-leader`: moves its leadership."""

from __future__ import annotations

from dataclasses import asdict

import click
from rich.filesize import decimal

from znoded.cli.admin_client import AdminClient, admin_options
from znoded.cli.cluster_view import (
    CellView,
    ClusterView,
    MemberView,
    ProxyView,
    cells_of,
    cluster_options,
    look,
    proxies_of,
)
from znoded.cli.output import Coloured, counted, json_option, print_json, print_line, print_table
from znoded.cli.zk_client import Connection, address_text

#: Longer than a member waits for a read and then for the new leader.
TRANSFER_TIMEOUT_S = 20.0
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
_TOTALS = {"znodes": "znode_count", "sessions": "global_sessions", "ephemerals": "ephemerals_count"}


@click.command()
@json_option
@cluster_options
def status(connection: Connection, admin: AdminClient | None, as_json: bool) -> int:
    """Show the leader, the redundancy, members and proxies. Exits with 1 if a member is unhealthy or none leads.

    With --hosts alone it asks only those servers, which may be ZooKeeper. If all that it asks are proxies, it exits
    with 1 unless all of them serve, and with --admin at a proxy, unless it serves all its cells.
    """
    view = look(connection, admin)
    leader = view.leader
    proxies = proxies_of(admin) if admin else []
    is_healthy = (leader is not None or view.has_only_proxies) and not any(member.problem for member in view.members)
    cells = cells_of(admin) if admin and view.has_only_proxies else []
    is_healthy = is_healthy and not any(cell.problem for cell in cells)
    source = leader if leader and leader.figures else max(view.members, key=lambda member: len(member.figures))
    totals = {name: source.count(key) for name, key in _TOTALS.items()}
    sizes = {key: source.count(key) for key in ("keyspace_bytes", "keyspace_limit_bytes")}
    if as_json:
        spare = None if view.term is None else max(view.spare_voters, 0)
        head = {
            "healthy": is_healthy,
            "leader": leader and leader.number,
            "term": view.term,
            "failures_tolerated": spare,
        }
        servers = {"members": list(map(_fields, view.members)), "proxies": list(map(asdict, proxies))}
        servers |= {"cells": list(map(asdict, cells))} if cells else {}
        print_json({**head, **totals, **sizes, **servers})
        return int(not is_healthy)
    if cells:
        _print_cells(view.members[0], cells, is_healthy)
    else:
        _print_cluster(view, is_healthy, totals, *sizes.values())
    if proxies:
        _print_proxies(proxies)
    return int(not is_healthy)


def _print_cluster(
    view: ClusterView, is_healthy: bool, totals: dict[str, int | None], size: int | None, limit: int | None
) -> None:
    print_line(_headline(view, is_healthy), "green" if is_healthy else "red")
    facts = [counted(count, name[:-1]) for name, count in totals.items() if count is not None]
    if size is not None:
        facts.append(f"keyspace {decimal(size)}" + (f" of {decimal(limit)} ({size / limit:.0%})" if limit else ""))
    print_line(", ".join(facts))
    print_table(HEADINGS, map(_row, view.members))


def _print_cells(proxy: MemberView, cells: list[CellView], is_healthy: bool) -> None:
    served = sum(not cell.problem for cell in cells)
    health = "healthy" if is_healthy else "degraded" if served else "unavailable"
    headline = f"{health}: proxy {proxy.figures['proxy_name']} serves {served} of {counted(len(cells), 'cell')}"
    print_line(headline, "green" if is_healthy else "red")
    print_table(CELL_HEADINGS, map(_cell_row, cells))


def _cell_row(cell: CellView) -> tuple[object, ...]:
    health = Coloured(cell.problem, "red") if cell.problem else Coloured("ok", "green")
    return cell.name, cell.upstream, cell.connections, cell.tenants, cell.znodes, health


def _print_proxies(proxies: list[ProxyView]) -> None:
    clients = counted(sum(each.connections for each in proxies), "client")
    print_line(f"{len(proxies)} {'proxy' if len(proxies) == 1 else 'proxies'} with {clients}")
    rows = ((each.name, each.address, each.upstream, each.connections, each.lag_ms, each.version) for each in proxies)
    print_table(PROXY_HEADINGS, rows)


def _proxy_headline(proxies: list[MemberView]) -> str:
    serving = sum(not each.problem for each in proxies)
    health = "healthy" if serving == len(proxies) else "degraded" if serving else "unavailable"
    if len(proxies) > 1:
        return f"{health}: {serving} of {len(proxies)} proxies serve"
    figures = proxies[0].figures
    name, upstream = figures.get("proxy_name", proxies[0].name), figures.get("proxy_upstream")
    state = "does not serve" if not serving else f"follows {upstream}" if upstream else "serves"
    return f"{health}: proxy {name} {state}"


def _headline(view: ClusterView, is_healthy: bool) -> str:
    if view.has_only_proxies:
        return _proxy_headline(view.members)
    leader = view.leader
    if leader is None:
        return "unavailable: no leader" + ("" if view.term is not None else " among these servers")
    health = "healthy" if is_healthy else "degraded"
    if leader.mode == "standalone":
        return f"{health}: standalone server, no redundancy"
    if view.term is None:
        return f"{health}: {leader.name} leads"
    spare = view.spare_voters
    redundancy = f"tolerates {counted(spare, 'more failure')}" if spare > 0 else "no redundancy"
    return f"{health}: {leader.name} leads in term {view.term}, {redundancy}"


def _row(member: MemberView) -> tuple[object, ...]:
    figures, uptime_ms = member.figures, member.count("uptime")
    health = Coloured(member.problem, "red") if member.problem else Coloured("ok", "green")
    if member.note and not member.problem:
        health = Coloured(f"ok; {member.note}", "yellow")
    return (
        member.number,
        member.address and address_text(*member.address),
        Coloured(_role(member), "bold" if member.mode == "leader" else ""),
        member.count("zxid"),
        member.lag_entries,
        member.count("num_alive_connections"),
        member.count("watch_count"),
        f"{figures['avg_latency']}/{figures.get('max_latency')}" if "avg_latency" in figures else None,
        None if uptime_ms is None else _duration(uptime_ms // 1000),
        f"znoded {member.release}" if member.release else figures.get("version", "").partition("-")[0][:24] or None,
        health,
    )


def _role(member: MemberView) -> str | None:
    return "proxy" if member.is_proxy else member.mode or None


def _duration(seconds: int) -> str:
    units = ((86_400, "d"), (3_600, "h"), (60, "m"))
    return next((f"{seconds // size}{unit}" for size, unit in units if seconds >= 2 * size), f"{seconds}s")


def _fields(member: MemberView) -> dict[str, object]:
    return {
        "number": member.number,
        "client": member.address and address_text(*member.address),
        "role": _role(member),
        "revision": member.count("zxid"),
        "lag_entries": member.lag_entries,
        "connections": member.count("num_alive_connections"),
        "watches": member.count("watch_count"),
        "uptime_ms": member.count("uptime"),
        "version": member.figures.get("version"),
        "znoded_version": member.release,
        "problem": member.problem or None,
        "note": member.note or None,
    }


@click.command()
@click.argument("member", type=click.IntRange(0, 255), required=False)
@json_option
@admin_options
def transfer_leader(admin: AdminClient, member: int | None, as_json: bool) -> None:
    """Make MEMBER the leader; by default the most current other voter. Needs the operator token or the superuser."""
    query = "" if member is None else f"?to={member}"
    answer = admin.json("POST", f"/leader/transfer{query}", timeout_s=TRANSFER_TIMEOUT_S)
    if as_json:
        print_json(answer)
    else:
        print_line(f"member {answer['leader']} leads in term {answer['term']}")
