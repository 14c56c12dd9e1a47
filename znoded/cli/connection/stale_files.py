"""Adds advice to connection errors that a local file may have caused, such as an outdated profile or certificate."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager

import click

from znoded.cli.connection.defaults import INSTALLED
from znoded.cli.connection.zk_client import Connection, NamedBy
from znoded.cli.output import printable
from znoded.profiles.file import profile_path


def remedy(connection: Connection, cause: str) -> str:
    """Return a hint on which local settings file or TLS file may have caused the connection error `cause`, or ""."""
    path, is_down = profile_path(connection.profile or ""), re.search("cannot connect to|client port:", cause)
    is_running = "not serving" in cause or "certificate" in cause
    if connection.tls_cert and re.search(r"your client certificate (has|was|is not from)[^(]*\(--tls-cert", cause):
        return f"{connection.tls_cert} is out of date: get the current one and its key, or renew it (znoded certs)"
    if connection.tls_ca and re.search("its CA.*verify failed: (unable to get|self.signed|certificate sig)", cause):
        return f"{connection.tls_ca} lacks the server's CA: if that was replaced, get the current CA and certificate"
    if "cluster_id" in connection.from_profile and "--cluster-id (" in cause:
        return f"if the cluster was restored or recovered, cluster_id in {path} is out of date: put the new id there"
    if "different clusters" in cause and len(connection.origins) > 1:
        return f"{' and '.join(connection.origins)} must name one cluster: correct or remove one"
    if is_down and connection.is_implied:
        return f"see systemctl status znoded; to ask another server, give --profile {path} --hosts HOST:PORT"
    if is_down and "hosts" in connection.from_profile and path.name != "znoded.toml" and not is_running:
        return f"if a server was removed or replaced, {path} is out of date: correct its hosts"
    if is_down and connection.named_by is NamedBy.DEFAULTS and os.path.exists(INSTALLED):
        return "" if os.access(INSTALLED, os.R_OK) else f"for the server of {INSTALLED}, use sudo or give --profile"
    return ""


@contextmanager
def with_remedy(connection: Connection) -> Iterator[Connection]:
    """If the block raises a ClickException that an outdated settings or TLS file may explain, append a hint to it."""
    try:
        yield connection
    except click.ClickException as error:
        if advice := remedy(connection, error.message):
            vars(error)["message"] += printable(f"; {advice}")  # in place, since the class sets the exit status
        raise
