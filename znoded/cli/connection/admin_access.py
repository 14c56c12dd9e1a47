"""Applies a command's connection options to admin listeners. Only commands that use a listener import it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import wait
from contextlib import suppress
from functools import cached_property, partial
from http import HTTPStatus
from typing import TypeVar

import click

from znoded.admin.responses.clients import SESSIONS
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.admin_discovery import AdminDiscovery, identity_of
from znoded.cli.connection.admin_errors import AdminError
from znoded.cli.connection.admin_listener import Listener
from znoded.cli.connection.credentials import token_owner
from znoded.cli.connection.defaults import DEFAULT_URL
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S, failure_causes
from znoded.cli.connection.discovery import successful_results
from znoded.cli.connection.kazoo_handler import dialled_by
from znoded.cli.connection.listener_factory import ListenerFactory
from znoded.cli.connection.servers import OtherCluster
from znoded.cli.connection.tls_settings import TlsSettings
from znoded.cli.connection.zk_client import Connection, NamedBy
from znoded.cli.output import session_text
from znoded.cli.retries import Retrier
from znoded.common.addresses import Address
from znoded.common.kazoo_types import KazooLike
from znoded.process.threads import in_background
from znoded.profiles.tls_settings import Store

T = TypeVar("T")


class AdminAccess:
    """Builds the admin client of a `Connection`, and checks that listeners and client ports are of one cluster."""

    def __init__(self, connection: Connection, client_tls: TlsSettings) -> None:
        self._connection = connection
        self._client_tls = client_tls
        self._has_compared = False
        self.client = AdminClient(self._listeners, connection.timeout_s)

    def compare_given_listeners(self) -> None:
        """Raise OtherCluster if an admin listener that the user gave is of another cluster. It may be down.

        This is done once, so that the later sessions of a probe do not wait for a listener.
        """
        if self._has_compared:
            return
        timeout_s = self._connection.timeout_s
        with suppress(click.BadParameter):  # only a command that uses the listener needs a valid URL and login
            answers = {each.url: in_background(partial(identity_of, each, timeout_s)) for each in self._given_listeners}
            wait(answers.values(), min(timeout_s, DIAGNOSIS_TIMEOUT_S))
            for url, server in successful_results(answers).items():
                self._connection.cluster.expect(url, server)
        self._has_compared = True

    def require_same_cluster(self, session: KazooLike) -> None:
        """Raise OtherCluster unless the listener in use is in the session's cluster.

        If a host shows no cluster id, as ZooKeeper in a migration, the listener must know the session.
        """
        admin, servers = self._connection.admin, self._connection.cluster.servers.values()
        if admin.cluster_id and servers and all(each.cluster_id for each in servers):
            return
        lookup = SESSIONS.with_query(f"id={session_text((session.client_id or [0])[0]) or 0}")
        if admin.json_if_found(lookup, timeout_s=self._connection.timeout_s) is None:
            raise OtherCluster(str(Address(*dialled_by(session))), admin.url)

    def _listeners(self, timeout_s: float, failures: list[AdminError]) -> Iterator[tuple[Listener, str]]:
        connection = self._connection
        yield from self._discovery.listeners(timeout_s, failures)
        if connection.cluster.servers:
            none = "" if failures else "no server at --hosts names an admin listener of znoded: "
            failures.append(AdminError(f"{none}give {connection.admin_option} URL"))
        elif connection.named_by is not NamedBy.ADMIN:
            causes = failure_causes(connection.cluster.failures(), connection.tls_context)
            failures.insert(0, AdminError(f"cannot connect to {causes}"))

    @cached_property
    def _given_listeners(self) -> list[Listener]:
        connection, factory = self._connection, self._factory
        urls = DEFAULT_URL if connection.named_by is NamedBy.DEFAULTS else connection.admin_urls
        return [] if urls is None else [factory.listener(at.strip(), connection.admin_option) for at in urls.split(",")]

    @cached_property
    def _discovery(self) -> AdminDiscovery:
        return AdminDiscovery(
            cluster=self._connection.cluster,
            explicit=self._given_listeners,
            named_by=self._connection.named_by,
            token_member=token_owner(self._connection.token_dir).member,
            factory=self._factory,
        )

    @cached_property
    def _factory(self) -> ListenerFactory:
        connection = self._connection
        ca_option, option = (
            connection.admin_option if each in connection.prefixed else "--admin" for each in ("admin_ca", "admin_cert")
        )
        return ListenerFactory(
            auth=connection.auth,
            token_dir=connection.token_dir,
            ca=Store(f"{ca_option}-ca", connection.admin_ca, "ZNODED_ADMIN_CA_PASSWORD"),
            own=Store(f"{option}-cert", connection.admin_cert, "ZNODED_ADMIN_KEY_PASSWORD", key=connection.admin_key),
            client_tls=self._client_tls,
            timeout_s=connection.timeout_s,
            user_chose_tls=connection.uses_tls or "https:" in (connection.admin_urls or ""),
        )


def when_available(connection: Connection, request: Callable[[], T]) -> T:
    """Return the result of an admin read, retrying until the timeout while it gets a 503, as during an election."""
    retrier = Retrier(timeout_s=connection.timeout_s)
    while True:
        try:
            return request()
        except AdminError as error:
            if error.status != HTTPStatus.SERVICE_UNAVAILABLE or not retrier.pause():
                raise
