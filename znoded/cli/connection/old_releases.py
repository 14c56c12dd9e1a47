"""Indirect checks that a server is in the expected cluster, for znoded 0.5 and earlier, which report no cluster id."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from urllib.parse import urlsplit

import click

from znoded.admin.responses.clients import SESSIONS, SessionPage
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.connection.admin_listener import AdminError, Listener
from znoded.cli.connection.servers import Dial, OtherCluster, Server, query_port
from znoded.cli.output import session_text
from znoded.common.addresses import Address, is_loopback
from znoded.common.kazoo_types import KazooLike

OpenSession = Callable[[], AbstractContextManager[KazooLike]]
FIRST_WITH_PROBE = (0, 4, 0)


def check_by_probe(address: Address, server: Server, dial: Dial, cluster_id: str) -> None:
    """Ask an old release's client port if it is in the cluster `cluster_id`. Raises OtherCluster if not, or OSError."""
    if cluster_id and server.release >= FIRST_WITH_PROBE:
        from znoded.server.cluster_probe import probe_request

        if b"\nMode: " in query_port(dial, probe_request(cluster_id)):
            raise OtherCluster(f"the other options (cluster {cluster_id})", str(address))


def session_route(client: KazooLike) -> Endpoint[SessionPage]:
    """Return the admin endpoint that looks up the client's session. A listener of another cluster answers 404."""
    return SESSIONS.with_query(f"id={session_text((client.client_id or [0])[0]) or 0}")


def knows_session(listener: Listener, host: Address, open_session: OpenSession) -> bool:
    """Check that an admin listener and a client port are in one cluster, by opening a session and looking it up.

    Return True if the listener finds the session, and False if the check is inconclusive, as when a request fails.
    Raise OtherCluster if the listener answers that there is no such session.
    """
    try:
        with open_session() as client:
            route = session_route(client)
            return route.path.partition("=")[2] in str(listener.get(route, login=False))
    except click.ClickException as error:
        if isinstance(error, AdminError) and error.code == "no_session":
            raise OtherCluster(str(host), listener.url) from error
        return False


def is_vouched_for(listener: Listener, hosts: Mapping[Address, Server], has_data_dir: bool) -> bool:
    """Return whether an admin listener seems to belong to one of `hosts` that is too old to report a cluster id.

    That host must advertise the listener's port, and run on the listener's machine. If the user gave `--data-dir`, the
    host is taken to be local, so a loopback listener qualifies.
    """
    port = urlsplit(listener.url).port
    for address, each in hosts.items():
        is_here = is_loopback(listener.host) and (is_loopback(address.host) or has_data_dir)
        is_named = not each.cluster_id and any(at.port == port for at in each.listeners.values())
        if is_named and (is_here or listener.host == address.host):
            return True
    return False
