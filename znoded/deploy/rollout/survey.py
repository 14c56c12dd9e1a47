"""Asks the servers of a roll-out, from the operator's machine, which cluster they serve and who its members are."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from pathlib import Path

import click

from znoded.admin.responses.cluster import CLUSTER
from znoded.cli.connection.options import connection_of
from znoded.cli.connection.servers import Server, query_server
from znoded.cli.connection.zk_client import WORD_TIMEOUT_S
from znoded.common.addresses import Address
from znoded.common.word_client import IDENTITY_REQUEST, connect
from znoded.deploy.installer.facts import Member
from znoded.deploy.planner.state import LiveMember, Membership
from znoded.deploy.rollout.targets import Target
from znoded.process.threads import in_background
from znoded.status.rows import MemberRow


class SurveyedMember(MemberRow):
    """A row of the member list, that member's version, and whether files of its data directory are gone."""

    release: str
    files_lost: bool


class Survey:
    """Asks the given servers once, in parallel, which cluster they serve, and keeps their answers.

    The addresses in the operator's connection settings (`profile`) are asked too, since they may lead through a tunnel.
    """

    def __init__(self, profile: Path, servers: Iterable[Target]) -> None:
        self._profile = str(profile)
        connection = connection_of({"profile": self._profile})
        addresses = [*connection.addresses, *(Address.parse(each) for server in servers for each in server.addresses)]
        dials = {each: partial(connect, each, WORD_TIMEOUT_S, connection.tls_context, each.host) for each in addresses}
        responses = {
            str(address): in_background(partial(query_server, dial, address.host, IDENTITY_REQUEST))
            for address, dial in dials.items()
        }
        self._serving: dict[str, Server] = {}
        self._faults: dict[str, str] = {}
        for address, response in responses.items():
            if error := response.exception():
                self._faults[address] = str(error)
            elif (server := response.result()).has_leader and server.cluster_id and not server.not_serving:
                self._serving[address] = server
            else:
                self._faults[address] = server.not_serving or "it has no leader"

    @property
    def cluster_ids(self) -> set[str]:
        return {each.cluster_id for each in self._serving.values()}

    def cluster_of(self, server: Target) -> str:
        """Return the id of the cluster that `server` serves, or "" if it was not found serving at its addresses."""
        responses = (self._serving[each] for each in server.addresses if each in self._serving)
        return next((each.cluster_id for each in responses if each.member == server.number), "")

    def fault(self, server: Target) -> str:
        """Return an error message that says why `server` is not serving at each of its addresses."""
        reasons = (f"{each}: {self._faults.get(each, 'another server answers')}" for each in server.addresses)
        return f"{server.name} does not serve ({'; '.join(reasons)})"

    def serving_members(self, cluster_id: str) -> dict[int, str]:
        """Return an address of each member that serves this cluster, by its number."""
        own = {address: each.member for address, each in self._serving.items() if each.cluster_id == cluster_id}
        return {number: address for address, number in reversed(own.items()) if number is not None}

    def flags(self, cluster_id: str) -> dict[str, str]:
        """Return the connection flags that reach only this cluster. Raises ClickException if no member is serving."""
        if not (hosts := ",".join(self.serving_members(cluster_id).values())):
            reasons = "".join(f"\n{address}: {why}" for address, why in self._faults.items())
            raise click.ClickException(f"no member serves{reasons}")
        return {"profile": self._profile, "hosts": hosts, "cluster_id": cluster_id}

    def members(self, cluster_id: str) -> dict[int, SurveyedMember]:
        """Return the rows of `znoded members --json` by number. Raises ClickException unless there is a leader."""
        report = connection_of(self.flags(cluster_id)).admin.json(CLUSTER)
        rows = report.get("members", ())
        servers = report.get("servers", ())
        releases = {each["member"]: each.get("release", "") for each in servers}
        lost = {each["member"] for each in servers if each.get("metrics", {}).get("files_lost")}
        if not any(each["leads"] for each in rows):
            raise click.ClickException("the cluster has no leader")
        staying = {each["number"]: each for each in rows if each["phase"] != "leaving"}
        return {n: {**row, "release": releases.get(n, ""), "files_lost": n in lost} for n, row in staying.items()}

    def membership(self, cluster_id: str) -> Membership:
        """Fetch the cluster's current members, and return them in the planner's format."""
        serving = self.serving_members(cluster_id)
        return {
            number: LiveMember(
                Member(number, row["peer"], row["role"], row["client"]),
                has_role=row["phase"] == row["role"],
                is_up=number in serving or (row["connected"] and not row.get("not_serving")),
                has_lost_files=row["files_lost"],
                release=row["release"],
            )
            for number, row in self.members(cluster_id).items()
        }
