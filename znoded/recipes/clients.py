"""Makes Kazoo clients: from "HOST:PORT,...", from a profile, or like one that a fork has left unusable."""

from __future__ import annotations

import json
import os
import socket
from contextlib import closing, suppress
from functools import partial
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionDropped
from kazoo.hosts import collect_hosts

from znoded.common.addresses import Address
from znoded.common.kazoo_types import KazooLike
from znoded.common.word_client import IDENTITY_REQUEST, response_chunks
from znoded.profiles.logins import KERBEROS_SERVICE, check_kerberos, kazoo_logins
from znoded.profiles.profile import Profile, profile_in

SESSION_TIMEOUT_S = 10.0
RETRY = {"max_tries": -1, "delay": 0.05, "max_delay": 1.0}
_SETTINGS = (
    "auth_data", "ca", "certfile", "check_hostname", "keyfile", "keyfile_password", "logger", "randomize_hosts",
    "read_only", "use_ssl", "verify_certs",
)  # fmt: skip


class OtherCluster(OSError):
    """A server does not show the `cluster_id` of the profile."""


def new_client(cluster: str | os.PathLike[str] | Profile) -> Any:
    """Return a KazooClient for a profile or "HOST:PORT,...", which is not started yet. Raises ValueError."""
    if (profile := profile_in(cluster)) is None:
        return KazooClient(checked_hosts(str(cluster)), SESSION_TIMEOUT_S, connection_retry=RETRY)
    client = KazooClient(connection_retry=RETRY, **arguments_of(profile))
    _apply(profile, client)
    return client


def arguments_of(profile: Profile) -> dict[str, Any]:
    """Return the arguments of a KazooClient for a profile. Raises ValueError."""
    with profile.explaining():
        if not profile.get("hosts"):
            raise ValueError('the recipes need the client ports; add hosts = "HOST:PORT,..."')
        logins = kazoo_logins(
            profile.auths, profile.get("kerberos_service", KERBEROS_SERVICE), "auth", "kerberos_service"
        )
        check_kerberos(logins)
        return {
            "hosts": checked_hosts(profile.get("hosts")),
            "timeout": profile.get("timeout", SESSION_TIMEOUT_S),
            **logins,
        }


def checked_hosts(hosts: str) -> str:
    """Return a connect string, or raise ValueError if it is malformed."""
    try:
        if "://" in hosts:
            raise ValueError("it is a URL")
        for host, _ in collect_hosts(hosts)[0]:
            host.encode("idna")
    except ValueError as error:
        raise ValueError(f"{hosts!r}: expected HOST:PORT[,HOST:PORT...][/CHROOT] ({error})") from None
    return hosts


def hosts_of(client: KazooLike) -> str:
    """Return the client's connect string, "HOST:PORT,...[/CHROOT]"."""
    hosts = ",".join(str(Address(host, port)) for host, port in client.hosts)
    return f"{hosts}{client.chroot}"


def clone(client: KazooLike) -> KazooLike:
    """Return a new KazooClient with the same servers and logins, and the default handler, which works on any thread."""
    new: KazooLike = KazooClient(
        hosts_of(client),
        timeout=client._session_timeout / 1000,
        sasl_options=client._connection.sasl_options,
        connection_retry=RETRY,
        **{name: getattr(client, name) for name in _SETTINGS},
    )
    if profile := vars(client).get("_znoded_profile"):
        _apply(profile, new)
    return new


def _apply(profile: Profile, client: KazooLike) -> None:
    """Give a client what Kazoo has no argument for: the profile's TLS context, and the check of its cluster id.

    Kazoo's own TLS would trust the system's CAs beside the profile's, and read only PEM files.
    """
    vars(client)["_znoded_profile"] = profile
    if tls := profile.tls:
        plain = client.handler.create_connection

        def secured(address: tuple[str, int], *, timeout: float, hostname: str, **_: object) -> socket.socket:
            return tls.context().wrap_socket(plain(address, timeout=timeout), server_hostname=hostname)

        vars(client.handler)["create_connection"] = secured
        client.use_ssl = True
    if cluster_id := profile.get("cluster_id"):
        client._connection._connect = partial(_connect_if_in, cluster_id, client, client._connection._connect)


def _connect_if_in(cluster_id: str, client: KazooLike, connect: Any, host: str, ip: str, port: int) -> Any:
    """Call Kazoo's `connect` only for a server that shows `cluster_id`, so that no other gets a login or a request."""
    timeout_s = client._session_timeout / 1000 / len(client.hosts)
    try:
        with closing(
            client._connection.handler.create_connection((ip, port), hostname=host, timeout=timeout_s)
        ) as stream:
            stream.settimeout(timeout_s)
            answer = b"".join(response_chunks(stream, IDENTITY_REQUEST, timeout_s))
        if not answer:
            raise ConnectionResetError("it closes the connection")
        shown = "none"
        with suppress(ValueError, LookupError, TypeError):
            shown = str(json.loads(answer)["cluster_id"])
        if shown != cluster_id:
            raise OtherCluster(f"it shows the cluster id {shown[:32]!r}, and the profile's cluster_id is {cluster_id}")
    except OSError as error:
        raise ConnectionDropped(str(error)) from error
    return connect(host, ip, port)
