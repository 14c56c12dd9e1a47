"""GET /cluster: the status of every member and proxy, their replication lag, and health warnings."""

from __future__ import annotations

from typing import cast

from znoded import __version__
from znoded.admin.listener.route import Call
from znoded.admin.responses.cluster import ClusterStatus, WarningRow
from znoded.common.addresses import dial_address
from znoded.common.metrics.metric import Metric, monitor_values
from znoded.net.reactor.interface import wall_ms
from znoded.status.cluster_survey import NOT_CONNECTED, ClusterSurvey, Reply
from znoded.status.health_warnings import ServerMetrics, health_warnings
from znoded.status.rows import MemberList, MemberRow, ServerFacts, ServerRow
from znoded.status.server_status import ServerStatus

TOPIC = "status"


class _StatusReply(ServerFacts):
    """A server's reply to the status query. Only the leader sends its `membership`, for the replication progress."""

    membership: MemberList | None


class ClusterReport:
    """Collects the status of all servers, and reports this server's status to the others. It needs no quorum."""

    def __init__(self, server: ServerStatus, survey: ClusterSurvey, is_worker: bool) -> None:
        """Register the handler of status queries. A worker process answers None, as its parent reports for it."""
        self._server = server
        self._survey = survey
        survey.on(TOPIC, lambda _query: None if is_worker else self._own_status())

    async def show(self, call: Call) -> ClusterStatus:
        """Return every server's status and the health warnings. At a member, also return the cluster's membership."""
        replies = await self._survey.ask(TOPIC, None)
        servers = [_server(reply) for reply in replies if reply.error or reply.answer is not None]
        found = health_warnings(list(map(ServerMetrics.from_report, servers)), wall_ms() / 1000)
        warnings: list[WarningRow] = [{"kind": each.kind, "message": each.message} for each in found]
        if (membership := self._membership()) is None:
            return {"servers": servers, "warnings": warnings}
        by_name: dict[str, ServerFacts] = {server["name"]: server for server in servers}
        for member in membership["members"]:
            server = by_name.get(f"member {member['number']}", {})
            member["not_serving"] = server.get("not_serving", "")
            _add_addresses(member, server)
        for reply in replies:
            if reply.name == f"member {membership['leader']}":
                _add_progress(membership, reply.answer)
        is_own_text = self._server.serving and self._server.config.migrate is None
        if is_own_text and (ensemble := self._server.backend.ensemble()):
            membership["published"] = ensemble.text  # a superuser can make it differ from the membership
        return {**membership, "servers": servers, "warnings": warnings}

    def _membership(self) -> MemberList | None:
        report = self._server.backend.overview().get("cluster")
        return report if report is not None and "members" in report else None

    def _own_status(self) -> _StatusReply:
        server = self._server
        reported = list(filter(self._is_reported, server.metrics())) if server.serving else []
        metrics = monitor_values(reported) | {"zxid": server.zxid} if server.serving else {}
        client = server.config.client
        has_ssl_endpoint = any(each.startswith("ssl:") for each in client.listen)
        return {
            "release": __version__,
            "admin_url": server.admin_url,
            "client_addresses": server.client_addresses,
            "client_addresses_take_tls": has_ssl_endpoint or bool(client.tls and client.tls.port_unification),
            "secure_client_addresses": server.secure_client_addresses,
            "metrics": metrics,
            "expiring": {
                each.labels["what"]: cast(float, each.value) for each in reported if each.labels.get("due") == "1"
            },
            "not_serving": server.not_serving,
            "membership": self._membership() if metrics.get("server_state") == "leader" else None,
        }

    def _is_reported(self, metric: Metric) -> bool:
        """Return whether to include a metric in this server's status.

        Labelled metrics and a proxy's metrics can be many, so only those on certificates and memory are included.
        """
        if metric.name.startswith(("certificate_", "memory_", "unstored_revocation_")):
            return True
        return not (self._server.backend.is_proxy or metric.labels or metric.zookeeper_name)


def _server(reply: Reply) -> ServerRow:
    """Convert one server's reply to the status query into a row of the report's `servers` list."""
    match reply.answer:
        case {
            "release": str(),
            "admin_url": str(),
            "client_addresses": list(),
            "secure_client_addresses": list(),
            "metrics": dict(),
        }:
            own = cast(ServerFacts, {key: value for key, value in reply.answer.items() if key != "membership"})
            return {**own, "name": reply.name, "member": reply.member, "state": "answered", "error": None}
    state, error = "disconnected" if reply.error == NOT_CONNECTED else "failed", reply.error or "sent an invalid answer"
    return {"name": reply.name, "member": reply.member, "state": state, "error": error}


def _add_addresses(member: MemberRow, server: ServerFacts) -> None:
    """Add a server's listen addresses to its `member` row, replacing a wildcard host with the member's peer host."""
    member["admin_url"] = server.get("admin_url", "")
    plain, secure = server.get("client_addresses", ()), server.get("secure_client_addresses", ())
    member["client_addresses"] = [dial_address(str(each), member["peer"]) for each in plain]
    member["secure_client_addresses"] = [dial_address(str(each), member["peer"]) for each in secure]


def _add_progress(membership: MemberList, leaders_answer: object) -> None:
    """Copy each member's replication progress from the leader's response, unless that is from another term."""
    members = {each["raft_id"]: each for each in membership["members"]}
    match leaders_answer:
        case {"membership": {"term": term, "members": list(rows)}} if term == membership["term"]:
            for row in rows:
                match row:
                    case {"raft_id": int(raft_id), "match_index": index, "lag_entries": lag, "blocks": str(blocks)}:
                        if member := members.get(raft_id):
                            member["match_index"], member["lag_entries"] = index, lag
                            member["blocks"] = member["blocks"] or blocks
