"""The secrets and TLS with which members and proxies authenticate to each other."""

from __future__ import annotations

from collections.abc import Callable
from typing import SupportsBytes

from znoded.access.requirements import why_not_anonymous_proxy
from znoded.access.tls import settings_of
from znoded.config import Config
from znoded.config.tls_tables import CellTlsConfig
from znoded.config.values import bind_address, read_secret
from znoded.net.http.hosts import LOCALHOST, is_loopback
from znoded.net.reloaded import ReloadedSecret, shared
from znoded.net.tls.contexts import ReloadingContext
from znoded.zab_raft.peers.peers import Tls
from znoded.zab_raft.peers.proxies import Proxies, ProxyAccess


def is_unprotected(config: Config, endpoint: str) -> bool:
    """Return whether other machines can connect to a peer or proxy endpoint without a secret or a certificate."""
    if config.cluster.authenticates:
        return False
    place = bind_address(endpoint)
    return place is not None and place.interface != LOCALHOST and not is_loopback(place.interface)


def peer_tls(table: CellTlsConfig) -> Tls:
    """Build the TLS contexts and options for peer connections. Raises TlsFilesError."""
    context = ReloadingContext(settings_of(table))
    return Tls(
        server=context,
        client=None if table.dial_plain else context,
        accepts_plain=table.port_unification,
        verify_hosts=table.verify_hosts,
        verify_incoming_hosts=table.verify_incoming_hosts,
    )


def proxy_access(current: Callable[[], Config], proxies: Proxies) -> ProxyAccess:
    """Return the settings for accepting proxies. `current` is a callable, as a proxy's settings can change."""
    config = current()
    asks_for_certificates = config.cluster.tls is not None and config.cluster.tls.auth_mode != "none"
    return ProxyAccess(
        proxies,
        proxy_secret(config),
        lambda is_local: why_not_anonymous_proxy(current(), is_local),
        config.proxy.hosts if asks_for_certificates else (),
    )


def proxy_secret(config: Config) -> SupportsBytes:
    """Return the secret between a proxy and the server that it follows. The default is the members' secret, if any."""
    path = config.proxy.secret_file
    return _secret(path, "proxy.secret_file") if path else cluster_secret(config)


def cluster_secret(config: Config) -> SupportsBytes:
    cell = config.cluster
    return _secret(cell.secret_file, "cluster.secret_file") if cell.secret_file else (cell.secret or "").encode()


def _secret(path: str, key: str) -> ReloadedSecret:
    def read() -> bytes:
        try:
            return read_secret(path)
        except ValueError as error:
            raise ValueError(f"{key} must be {error}") from error

    return shared((key, path), lambda: ReloadedSecret([path], read))
