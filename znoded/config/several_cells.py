"""Validates the configuration of a proxy in front of several clusters (cells), and splits it into one per cluster."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace

from znoded.config.cell_tables import ANY_TENANT, RouteConfig
from znoded.config.schema import Config
from znoded.config.values import Problem, bind_address, shown, wrong


def default_cell(config: Config) -> str:
    """Return the name of the cluster to which a proxy sends the connections that match none of its routing rules."""
    return config.proxy.default_cell or next(iter(config.proxy.cells))


def cell_config(config: Config, name: str) -> Config:
    """Turn the `config` of a proxy for several clusters into that of a proxy for only the cluster `name`."""
    own = config.proxy.cells[name]
    proxy = replace(
        config.proxy,
        upstream=own.upstream,
        secret_file=own.secret_file or config.proxy.secret_file,
        listen=own.listen,
        cells={},
        default_cell=None,
        routes=(),
    )
    return replace(config, proxy=proxy, cluster=replace(config.cluster, tls=own.tls or config.cluster.tls))


def cell_problems(config: Config) -> Iterator[Problem]:
    """Yield the conflicts among the clusters (cells) behind a proxy, its routing rules and its listeners."""
    proxy = config.proxy
    if not proxy.cells:
        for key in ("default_cell", "routes"):
            if getattr(proxy, key):
                yield Problem(f"proxy.{key}", "needs tables [proxy.cells.NAME], each with its upstream")
        return
    for key, option in (("upstream", " (or --upstream)"), ("listen", "")):
        if getattr(proxy, key):
            yield Problem(f"proxy.{key}", f"is set{option} beside proxy.cells; it belongs in each [proxy.cells.NAME]")
    names = f"one of the cells: {', '.join(proxy.cells)}"
    if proxy.default_cell is None and len(proxy.cells) > 1:
        yield Problem("proxy.default_cell", f"is missing from [proxy]; it must be {names}")
    elif default_cell(config) not in proxy.cells:
        yield wrong("proxy.default_cell", shown(proxy.default_cell), names)
    yield from _problems_of_cells(config)
    for index, route in enumerate(proxy.routes):
        at = f"proxy.routes[{index}]"
        if route.cell is not None and route.cell not in proxy.cells:
            yield wrong(f"{at}.cell", shown(route.cell), names)
        yield from _problems_of_route(config, route, at)
        earlier = next((number for number in range(index) if _shadows(proxy.routes[number], route)), None)
        if earlier is not None:
            yield Problem(at, f"is never used, because proxy.routes[{earlier}] matches first; swap or remove them")


def _problems_of_cells(config: Config) -> Iterator[Problem]:
    owners: dict[str, str] = {}
    for name, cell in config.proxy.cells.items():
        at = f"proxy.cells.{name}"
        if not cell.upstream:
            yield Problem(f"{at}.upstream", "is empty; give the peer addresses of the cell's members")
        for address in cell.upstream:
            if (owner := owners.setdefault(address.lower(), name)) != name:
                yield Problem(f"{at}.upstream", f"{address} is also an upstream of the cell {owner}")
        if cell.tls:
            yield from cell.tls.problems(f"{at}.tls")


def _problems_of_route(config: Config, route: RouteConfig, at: str) -> Iterator[Problem]:
    if not _conditions(route):
        yield Problem(at, "has no condition: give port, server_name or certificate. The rest goes to default_cell")
    if len([*route.patterns, *filter(None, (route.cell, route.tenant))]) != 1:
        yield Problem(at, f"needs exactly one target: cell, tenant, or {ANY_TENANT} in server_name or certificate")
    client, api = config.client, config.api
    api_listen = [api.listen] if api.listen else []
    endpoints = [*client.listen, *client.tls_listen, *api_listen]
    binds = [bind_address(endpoint) for endpoint in endpoints]
    ports = sorted({bind.port for bind in binds if bind})
    is_known = not any(endpoint.startswith("systemd:") for endpoint in endpoints)
    if route.port is not None and is_known and route.port not in ports:
        expected = f"a port of client.listen, client.tls.listen or api.listen ({', '.join(map(str, ports))})"
        yield wrong(f"{at}.port", str(route.port), expected)
        return
    certified = [
        *(client.tls_listen if client.tls and client.tls.auth_mode != "none" else ()),
        *(client.listen if client.tls and client.tls.auth_mode != "none" and client.tls.port_unification else ()),
        *(api_listen if api.tls and api.tls.auth_mode != "none" else ()),
    ]
    secure = [
        *client.tls_listen,
        *(client.listen if client.tls and client.tls.port_unification else ()),
        *(api_listen if api.tls else ()),
        *(endpoint for endpoint in endpoints if endpoint.startswith("ssl:")),
    ]
    where = "a listener" if route.port is None else f"port {route.port} to be a listener"
    if route.server_name and not _has_port(secure, route.port):
        yield Problem(f"{at}.server_name", f"needs {where} with TLS: [client.tls] or [api.tls]")
    if route.certificate and not _has_port(certified, route.port):
        yield Problem(f"{at}.certificate", f"needs {where} with client_ca: [client.tls] or [api.tls]")


def _has_port(endpoints: Collection[str], port: int | None) -> bool:
    return any(port is None or bind is None or bind.port == port for bind in map(bind_address, endpoints))


def _conditions(route: RouteConfig) -> set[tuple[str, object]]:
    conditions = {"port": route.port, "name": (route.server_name or "").lower(), "subject": route.certificate}
    return {(kind, value) for kind, value in conditions.items() if value}


def _shadows(earlier: RouteConfig, later: RouteConfig) -> bool:
    """Return whether the `earlier` route matches every connection that the `later` route would match."""
    return bool(_conditions(earlier)) and _conditions(earlier) <= _conditions(later)
