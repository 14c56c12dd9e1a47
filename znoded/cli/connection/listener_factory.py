"""Creates the HTTP clients of admin listeners, with the credentials and TLS settings that a command's options give."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

import click

from znoded.cli.connection.admin_listener import Listener
from znoded.cli.connection.credentials import authorization_of
from znoded.cli.connection.tls_settings import TlsSettings
from znoded.common.addresses import is_loopback
from znoded.profiles.tls_settings import Store


@dataclass(frozen=True, kw_only=True)
class ListenerFactory:
    """Creates a `Listener` for an admin URL, and decides whether one without TLS gets the login."""

    auth: str | None
    token_dir: str | None
    #: The files of `--admin-ca`, and of `--admin-cert` with `--admin-key`.
    ca: Store
    own: Store
    #: The TLS settings for client ports.
    client_tls: TlsSettings
    timeout_s: float
    #: Whether the user gave a TLS option or an https URL.
    user_chose_tls: bool

    def listener(self, url: str, option: str = "") -> Listener:
        """Return a client for `url`, which the flag `option` gave, or else a server. Raises ClickException."""
        tls = self._tls if option or not self.client_tls.ca.path else [each for each in self._tls if each.ca.path]
        return Listener(url, authorization_of(self.auth, self.token_dir), tls, option, self.timeout_s)

    def exposes_login(self, listener: Listener, has_local_hosts: bool) -> bool:
        """Return whether a login at a discovered listener would reveal more than the user's own connections do.

        `has_local_hosts` says whether the hosts select the cluster, and all are on this machine.
        """
        if listener.has_tls or listener.is_explicit:
            return False
        # A client port gets a digest password or a token verbatim too, unlike the secret of SASL or Kerberos.
        is_plain_secret = bool(self.token_dir) or (self.auth or "").startswith("digest:")
        is_on_this_machine = is_loopback(listener.host) and (bool(self.token_dir) or has_local_hosts)
        return not is_plain_secret or (self.user_chose_tls and not is_on_this_machine)

    @cached_property
    def _tls(self) -> list[TlsSettings]:
        """The TLS settings to try in turn at admin listeners. Unset `--admin-*` files fall back to `--tls-*`."""
        client, ca, own = self.client_tls, self.ca, self.own
        if own.key and not own.path:
            raise click.UsageError(f"{own.option.removesuffix('cert')}key needs {own.option}")
        cas = [ca] if ca.path else [client.ca, ca] if client.ca.path else [client.ca]
        owns = [own] if own.path else [client.own, own] if client.own.path else [client.own]
        choices = [TlsSettings(trusted, each, client.any_name and trusted != ca) for trusted in cas for each in owns]
        return [client if each == client else each for each in choices]
