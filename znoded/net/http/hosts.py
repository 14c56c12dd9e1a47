"""Which names a listener is known by: the guard against DNS rebinding.

A page in a browser cannot read what another host answers. But whoever made the page can let the page's own name point
to the address of a listener that only this machine reaches, or only its network: then the browser takes the listener
for the page's own server. It still says the name in each request, and the name is not one of the listener's.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from ipaddress import ip_address

LOCALHOST = "localhost"
#: Names of Kubernetes services, which no public DNS zone can hold. A service-mesh sidecar passes requests for them on
#: through loopback.
CLUSTER_SUFFIXES = (".svc", ".svc.cluster.local")
PRIVATE_SUFFIXES = (*CLUSTER_SUFFIXES, ".local", ".localdomain", ".internal", ".home.arpa")


def is_known(hosts: Sequence[bytes], names: Collection[str], local_address: object) -> bool:
    """Whether requests with these Host headers are for a listener with these names.

    Addresses and localhost always are. Without names, only what comes in through a loopback address is looked at,
    `local_address` being where a connection came in: nobody knows by which names others reach it.
    """
    if not names and not is_loopback(str(getattr(local_address, "host", ""))):
        return True
    asked = [name_of(host) for host in hosts]
    return all(_is_known(name, names) or (not names and name.endswith(CLUSTER_SUFFIXES)) for name in asked)


def is_private(hosts: Sequence[bytes], names: Collection[str]) -> bool:
    """Whether each Host header has an address, one of `names`, or a name that no stranger can register."""
    asked = map(name_of, hosts)
    return all(_is_known(name, names) or "." not in name or name.endswith(PRIVATE_SUFFIXES) for name in asked)


def is_own_page(origin: bytes, fetch_site: bytes | None, hosts: Sequence[bytes], names: Collection[str]) -> bool:
    """Whether a request with these Origin, Sec-Fetch-Site and Host headers is from a page of the listener itself."""
    if fetch_site is not None:  # browsers send it only over TLS and to localhost, where no name can be rebound
        return fetch_site == b"same-origin"
    authority = origin.partition(b"://")[2]
    is_other_port = any(name_of(host) == name_of(authority) and b":" in host for host in hosts)
    return authority in hosts or (name_of(authority) in names and not is_other_port)  # a reverse proxy may change Host


def _is_known(name: str, names: Collection[str]) -> bool:
    is_local = name == LOCALHOST or name.endswith("." + LOCALHOST)
    return name == "" or is_local or name in names or _is_address(name)


def name_of(host: bytes) -> str:
    """The host without its port."""
    text = host.decode("latin-1").strip().lower()
    if text.startswith("["):
        return text[1:].partition("]")[0]
    return text.partition(":")[0].rstrip(".")


def _is_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def is_loopback(address: str) -> bool:
    """Whether this is a loopback address; a name is none."""
    return _is_address(address) and ip_address(address.removeprefix("::ffff:")).is_loopback
