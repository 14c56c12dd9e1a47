"""Checks the Host and Origin headers of requests, to prevent DNS rebinding attacks.

A web page cannot read responses from another host. But an attacker can point the page's own domain at a listener on
loopback or a private network, and the browser then treats that listener as the page's server. The Host header still
carries the attacker's domain, so such requests can be rejected.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import lru_cache
from ipaddress import ip_address

LOCALHOST = "localhost"
#: Names of Kubernetes services, which no public DNS zone can hold. A service-mesh sidecar passes requests for them on
#: through loopback.
CLUSTER_SUFFIXES = (".svc", ".svc.cluster.local")
PRIVATE_SUFFIXES = (*CLUSTER_SUFFIXES, ".local", ".localdomain", ".internal", ".home.arpa")


def is_known(hosts: Sequence[bytes], names: Collection[str], local_address: object) -> bool:
    """Return whether every Host header is an IP address, localhost or one of the listener's `names`.

    If no `names` are configured, any name passes unless the connection's `local_address` is loopback, since the names
    that remote clients use are unknown. On loopback, Kubernetes service names then pass too.
    """
    if not names and not is_loopback(str(getattr(local_address, "host", ""))):
        return True
    requested = [name_of(host) for host in hosts]
    return all(_is_known(name, names) or (not names and name.endswith(CLUSTER_SUFFIXES)) for name in requested)


def is_private(hosts: Sequence[bytes], names: Collection[str]) -> bool:
    """Return whether every Host header is an IP address, one of `names`, or a name that public DNS cannot hold."""
    requested = map(name_of, hosts)
    return all(_is_known(name, names) or "." not in name or name.endswith(PRIVATE_SUFFIXES) for name in requested)


def is_own_page(origin: bytes, fetch_site: bytes | None, hosts: Sequence[bytes], names: Collection[str]) -> bool:
    """Return whether a request comes from the listener's own web page, judging by Origin, Sec-Fetch-Site and Host."""
    if fetch_site is not None:  # browsers send it only over TLS and to localhost, where no name can be rebound
        return fetch_site == b"same-origin"
    authority = origin.partition(b"://")[2]
    is_other_port = any(name_of(host) == name_of(authority) and b":" in host for host in hosts)
    return authority in hosts or (name_of(authority) in names and not is_other_port)  # a reverse proxy may change Host


def _is_known(name: str, names: Collection[str]) -> bool:
    is_local = name == LOCALHOST or name.endswith("." + LOCALHOST)
    return name == "" or is_local or name in names or _is_address(name)


def name_of(host: bytes) -> str:
    """Return the lower-case host name of a Host header, without the port."""
    text = host.decode("latin-1").strip().lower()
    if text.startswith("["):
        return text[1:].partition("]")[0]
    return text.partition(":")[0].rstrip(".")


@lru_cache(64)
def _is_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


@lru_cache(64)
def is_loopback(address: str) -> bool:
    """Return whether `address` is a loopback IP address. Host names, even localhost, return False."""
    return _is_address(address) and ip_address(address.removeprefix("::ffff:")).is_loopback
