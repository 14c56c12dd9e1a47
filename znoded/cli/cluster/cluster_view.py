"""Fetches a whole cluster's state from one admin listener, or with `mntr` and `srvr` from client ports."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from http import HTTPStatus

import click

from znoded.admin.responses.cluster import CLUSTER, CONF, ENVI, MEMBERS, MONITOR, PROXIES, SRVR, ClusterStatus
from znoded.cli.cluster.address_checks import Published
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.admin_errors import unsupported_listener
from znoded.cli.connection.diagnosis import NOT_SERVING, diagnosis
from znoded.cli.connection.kazoo_handler import CLOSED, cause_in
from znoded.cli.connection.servers import Server
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import printable, warn
from znoded.common.addresses import Address, dial_address, host_of
from znoded.status.health_warnings import ServerMetrics
from znoded.status.rows import MemberList, MemberRow, ServerRow

#: Maps `srvr` labels to `mntr` keys. `srvr` is needed because ZooKeeper disables `mntr` by default.
_SRVR_KEYS = {
    "Mode": "server_state",
    "Zxid": "zxid",
    "Connections": "num_alive_connections",
    "Outstanding": "outstanding_requests",
    "Node count": "znode_count",
    "Zookeeper version": "version",
}
#: The reason why a member is missing from the member list, if it gives none itself.
_UNLISTED = "it waits to join its cluster or for a snapshot, or was removed; its log and /readyz say more"
FILES_LOST = "files of its data directory are gone: back up before a restart"


@dataclass(slots=True)
class MemberView:
    """One server's state. `problem` says why it is unhealthy; `note` says why a healthy server has no metrics."""

    number: int | None
    address: tuple[str, int] | None
    mode: str = ""
    is_voter: bool = True
    lag_entries: int | None = None
    problem: str = ""
    note: str = ""
    #: The znoded release, from `envi`. The `version` metric names the compatible ZooKeeper version instead.
    release: str | None = None
    metrics: dict[str, str] = field(default_factory=dict)
    #: Whether this server is a proxy instead of a member.
    is_proxy: bool = False
    #: For a proxy, a warning that it risks being left without an upstream.
    warning: str = ""
    #: The client listener that the server reports. Shown if there is no usable `address`, as for a loopback listener.
    listens_at: str = ""
    #: Whether `/cluster` has fully reported on this server, so that its client port need not be queried.
    is_surveyed: bool = False
    peer_host: str = ""
    zone: str = ""
    priority: int | None = None
    #: Why the member is unfit (too slow, or a bad disk). Unlike a `problem`, this leaves it counted in the quorum.
    unfit: str = ""
    #: The server's own reason for not serving. `problem` includes this text.
    not_serving: str = ""
    #: Whether this command got no response from the client port. The server may still be healthy.
    is_unreachable: bool = False

    @property
    def name(self) -> str:
        """The server's name in messages: "member N", or its address if the number is unknown."""
        return str(Address(*self.address)) if self.number is None and self.address else f"member {self.number}"

    @property
    def client(self) -> str | None:
        """The server's client address, for display."""
        return str(Address(*self.address)) if self.address else self.listens_at or None

    def count(self, key: str) -> int | None:
        """Return the metric `key` as an integer, or None if it is missing or not an integer."""
        with suppress(KeyError, ValueError):
            return int(self.metrics[key], 0)
        return None


@dataclass(slots=True)
class ClusterView:
    """A cluster's state, with at least one server in `members`.

    If no member has supplied the member list, `term` is None and `members` may be incomplete.
    """

    members: list[MemberView]
    term: int | None = None
    is_changing: bool = False
    #: The number of the member whose admin listener was queried.
    queried: int | None = None
    #: The metrics of all members and proxies.
    servers: list[ServerMetrics] = field(default_factory=list)
    #: Whether a host in the profile is not a member and does not respond: a stale entry, or a proxy that is down.
    has_silent_outsider: bool = False
    published: Published | None = None

    @property
    def leader(self) -> MemberView | None:
        """The leader, or the standalone server."""
        return next((each for each in self.members if each.mode in ("leader", "standalone")), None)

    @property
    def own(self) -> MemberView | None:
        """The member whose admin listener was queried."""
        return next((each for each in self.members if each.number is not None and each.number == self.queried), None)

    @property
    def has_only_proxies(self) -> bool:
        """Whether all queried servers are proxies, in which case the leader is unknown."""
        return all(each.is_proxy for each in self.members)

    @property
    def spare_voters(self) -> int:
        """How many more voters may fail before the quorum is lost; negative if it is lost."""
        voters = [each for each in self.members if each.is_voter]
        return sum(not each.problem for each in voters) - (len(voters) // 2 + 1)

    @property
    def failures_tolerated(self) -> int | None:
        """How many more voters may fail, at least 0; None if neither a member list nor the leader's metrics show it."""
        leader = self.leader
        if self.term is not None:
            return max(self.spare_voters, 0) if leader else 0
        voters, synced = (leader.count(key) if leader else None for key in ("quorum_size", "synced_followers"))
        return None if voters is None or synced is None else max(synced - voters // 2, 0)


def fetch_metrics(connection: Connection, address: tuple[str, int]) -> dict[str, str]:
    """Fetch a server's metrics with `srvr` and `mntr`, keyed as in `mntr`. Raises OSError."""
    lines = dict(re.findall(r"^([\w /]+): (.*)$", connection.word(address, b"srvr"), re.MULTILINE))
    metrics = {key: lines[line] for line, key in _SRVR_KEYS.items() if line in lines}
    metrics |= zip(
        ("min_latency", "avg_latency", "max_latency"),
        re.findall(r"[\d.]+", lines.get("Latency min/avg/max", "")),
        strict=False,
    )
    return metrics | dict(re.findall(r"^zk_(\w+)\t(.*)$", connection.word(address, b"mntr"), re.MULTILINE))


def fetch_view(connection: Connection, admin: AdminClient | None) -> ClusterView:
    """Fetch the cluster's state from `admin`, or else from `--hosts`, which may be ZooKeeper. Raises ClickException."""
    if admin is None:
        view = ClusterView([MemberView(None, address) for address in connection.addresses])
    else:
        try:
            view = _survey(admin, connection.uses_tls)
        except (LookupError, TypeError, AttributeError) as error:
            raise click.ClickException(unsupported_listener(admin.url).message) from error
    others = [each for each in view.members if not each.is_surveyed]
    with ThreadPoolExecutor(len(view.members)) as pool:
        list(pool.map(lambda member: _query(connection, member), [each for each in others if not each.metrics]))
    view.servers += [ServerMetrics(each.name, each.metrics) for each in others]
    _estimate_lags(view)
    return view


def failing_hosts(connection: Connection, addresses: list[Address]) -> Iterator[MemberView]:
    """Query `addresses` and yield the servers that are down or unhealthy, such as a dead proxy that no member lists."""
    for address in addresses:
        _query(connection, host := MemberView(None, address))
        if host.problem:
            yield replace(host, is_voter=False)


def _survey(admin: AdminClient, uses_tls: bool) -> ClusterView:
    """Build the cluster view from `GET /cluster`."""
    report = admin.json(CLUSTER)
    if report.get("members"):
        view, servers = _parse_membership(report), {each["name"]: each for each in report["servers"]}
        for member, listed in zip(view.members, report["members"], strict=True):
            if server := servers.get(member.name):
                _apply_report(member, server)
                _set_address(member, listed, listed["peer"], uses_tls)
        if view.own is None:  # the queried member was removed
            view.members.append(_unlisted_member(report, uses_tls))
    elif "members" in report or is_starting(report):
        view = ClusterView([member := _unlisted_member(report, uses_tls)], queried=member.number)
    else:
        view = membership_of(admin)
        view.members[0].is_surveyed = view.term is None  # a standalone server or a proxy
        _add_reason(view.members[0], "" if view.has_only_proxies else own_row(report).get("not_serving", ""))
    view.servers = list(map(ServerMetrics.from_report, report["servers"]))
    view.published = Published.from_report(report)
    return view


def is_starting(report: ClusterStatus) -> bool:
    """Return whether a `/cluster` response comes from a member that is still loading its data or waiting to join."""
    return own_row(report).get("metrics") == {} and all(each["member"] is not None for each in report["servers"])


def own_row(report: ClusterStatus) -> ServerRow:
    """Return the responding server's own row of a `/cluster` response. Without a member list, that is the first row."""
    servers = report["servers"]
    return next((each for each in servers if each["name"] == f"member {report.get('member')}"), servers[0])


def own_reason(report: ClusterStatus) -> str:
    """Return the reason to show when the member that answered `GET /cluster` is not among the members in its answer."""
    return printable(own_row(report).get("not_serving") or _UNLISTED)


def _unlisted_member(report: ClusterStatus, uses_tls: bool) -> MemberView:
    """Build the view of a responding member that is not in the member list: joining, awaiting a snapshot or removed."""
    own = own_row(report)
    member = MemberView(own["member"], None, is_voter=False)
    _apply_report(member, own | {"not_serving": own_reason(report), "metrics": {}})  # its tree is not the cluster's
    _set_address(member, own, "", uses_tls)
    return member


def _add_reason(member: MemberView, reason: str) -> None:
    if reason:
        member.not_serving = reason
        member.problem = "; ".join(filter(None, (member.problem, f"not serving: {reason}")))


def add_hosts_reasons(view: ClusterView, hosts: Mapping[Address, Server]) -> None:
    """Add to each unhealthy member in `view` why it is not serving, as its client port (one of `hosts`) reported."""
    reasons = {each.member: each.not_serving for each in hosts.values() if not each.is_proxy}
    for member in view.members:
        if member.problem and not member.not_serving:
            _add_reason(member, reasons.get(member.number, ""))


def warn_not_serving(hosts: Mapping[Address, Server], shown: Container[int | None]) -> None:
    """Warn about each member in `hosts` that is not serving, except those whose numbers are in `shown`."""
    for address, each in hosts.items():
        if each.not_serving and not each.is_proxy and each.member not in shown:
            warn(f"member {each.member} at {address} is not serving: {each.not_serving}")


def _apply_report(member: MemberView, server: ServerRow) -> None:
    member.is_surveyed, member.release = True, server.get("release")
    member.metrics = {key: str(value) for key, value in server.get("metrics", {}).items()}
    member.note = server["error"] or ""
    _add_reason(member, printable(server.get("not_serving", "")))
    problem = _problem_in(member.metrics) if member.metrics or member.note else "not serving: starting or stopping"
    member.problem = member.problem or problem


def _set_address(member: MemberView, listed: MemberRow | ServerRow, peer: str, uses_tls: bool) -> None:
    plain, secure = listed["client_addresses"], listed["secure_client_addresses"]
    member.listens_at = next(iter(secure + plain if uses_tls else plain + secure), "")
    if member.address is None and member.listens_at and host_of(member.listens_at) == host_of(peer):
        member.address = Address.parse(member.listens_at)


def _estimate_lags(view: ClusterView) -> None:
    newest = view.leader and view.leader.count("zxid")
    for member in view.members:
        zxid = member.count("zxid")
        if member.lag_entries is None and newest and zxid is not None and zxid >> 32 == newest >> 32:
            member.lag_entries = max(newest - zxid, 0)


def membership_of(admin: AdminClient) -> ClusterView:
    try:
        response = admin.json_if_found(MEMBERS)
    except AdminError as error:
        if error.status == HTTPStatus.MISDIRECTED_REQUEST:
            return ClusterView([_fetch_proxy(admin)])
        raise
    return ClusterView([_fetch_server(admin)]) if response is None else _parse_membership(response)


def _parse_membership(response: MemberList | ClusterStatus) -> ClusterView:
    if not response["members"]:
        raise AdminError(f"member {response['member']} is not serving: {_UNLISTED}")
    members = [
        MemberView(
            each["number"],
            Address.parse(dial_address(each["client"], each["peer"])) if each["client"] else None,
            "leader"
            if each["leads"]
            else ("follower" if each["role"] == "voter" else "observer")
            if each["connected"]
            else "",
            each["phase"] == "voter",
            each["lag_entries"],
            each["blocks"] or ("" if each["connected"] else "not connected"),
            peer_host=host_of(each["peer"]),
            zone=each["zone"],
            priority=each["priority"],
            unfit=each["unfit"],
        )
        for each in response["members"]
    ]
    is_changing = any(each["phase"] != each["role"] for each in response["members"])
    return ClusterView(members, response["term"], is_changing, response["member"])


def _fetch_proxy(admin: AdminClient) -> MemberView:
    view, own = _fetch_server(admin), admin.json(PROXIES)["proxy"]
    view.metrics |= {"proxy_name": own["name"], "proxy_upstream": own["upstream"]}
    view.warning = own["warning"]
    view.is_proxy, view.is_voter, view.problem = True, False, own["fault"] or view.problem
    return view


def _fetch_server(admin: AdminClient) -> MemberView:
    monitor, server = admin.json(MONITOR), admin.json(SRVR)
    settings = admin.json(CONF)
    port = next((each for key in ("client_port", "secureClientPort") if (each := settings.get(key, -1)) > 0), -1)
    metrics = {key: str(value) for key, value in monitor.items()} | {"zxid": server.get("Zxid", "")}
    problem = monitor["error"] or _problem_in(metrics)
    address = (admin.host, port) if port > 0 else None
    release = admin.json(ENVI).get("znoded.version")
    mode = metrics.get("server_state", "")
    return MemberView(None, address, mode, problem=problem, release=release, metrics=metrics)


def _query(connection: Connection, member: MemberView) -> None:
    """Query a server's client port, and store the metrics or the failure in `member`.

    A failure does not make a known cluster member unhealthy: its client port may be unreachable from here, or need TLS.
    """
    if member.address is None:
        member.note = "no client address in its server line"
        return
    try:
        member.metrics = fetch_metrics(connection, member.address)
        release = re.search(r"^znoded\.version=(.*)$", connection.word(member.address, b"envi"), re.MULTILINE)
        member.release = release[1] if release else None
        member.is_proxy = member.number is None and _is_proxy(connection, member.address, member.metrics)
    except OSError as error:
        cause = cause_in(str(error.strerror or error))
    else:
        cause = "" if member.metrics else CLOSED
    if cause == CLOSED:
        cause = diagnosis(member.address, CLOSED, connection.tls_context)
    member.note = cause and f"client port: {cause}"
    member.is_unreachable = bool(cause) and not cause.startswith(NOT_SERVING)
    if member.number is None:
        member.mode = member.metrics.get("server_state", "")
        member.is_voter = member.mode != "observer" and not member.is_proxy
        member.unfit = member.metrics.get("unfit", "")
        member.problem, member.note = member.note, ""
    member.problem = member.problem or _problem_in(member.metrics)


def _is_proxy(connection: Connection, address: tuple[str, int], metrics: dict[str, str]) -> bool:
    """Return whether the server is a proxy. If `metrics` do not say, send the `conf` command. Raises OSError."""
    if "proxy_name" in metrics or metrics.get("server_state") in ("leader", "follower", "standalone"):
        return "proxy_name" in metrics
    return "proxy=true" in connection.word(address, b"conf").splitlines()


def _problem_in(metrics: dict[str, str]) -> str:
    if metrics.get("files_lost") == "1":
        return FILES_LOST
    if metrics.get("writes_accepted") == "0":
        return "refuses writes: disk full, or stopping"
    if metrics.get("stalled") == "1":
        return "stalled, or under repair"
    if metrics.get("server_state") != "read-only":
        return ""
    return "read-only: cut off from the cluster" if "proxy_name" in metrics else "read-only: no quorum"
