"""The TLS files of a command, and a context that follows their renewal."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

import click

from znoded.cli.output import printable


class Store(NamedTuple):
    """A file of certificates, with the option that names it and the sources of its password."""

    option: str
    path: str | None
    password_variable: str
    password_file: str | None = None
    #: The private key, if it has a file of its own.
    key: str | None = None


@dataclass(frozen=True)
class TlsSettings:
    """The CAs to trust, which without a path are the system's, and the client's own certificate."""

    ca: Store
    own: Store
    any_name: bool = False

    def context(self) -> ssl.SSLContext:
        """The context of the newest files that were usable. Raises ClickException if none ever were."""
        if self.own.key and not self.own.path:
            raise click.ClickException(f"{self.own.option.removesuffix('cert')}key needs {self.own.option}")
        try:
            return self._current()
        except ValueError as error:
            store = self.ca if self.ca.path and str(error).startswith(self.ca.path) else self.own
            advice = f"; {store.password_variable} gives the password" if "password" in str(error) else ""
            raise click.ClickException(printable(f"cannot load {store.option}: {error}{advice}")) from error

    @cached_property
    def _current(self) -> Callable[[], ssl.SSLContext]:
        from znoded.net.reloaded import Reloaded  # these imports take long, and most commands do not need them

        paths = [path for each in (self.ca, self.own) for path in (each.path, each.key, each.password_file) if path]
        return Reloaded(paths if all(map(os.path.isfile, paths)) else (), self._load).current  # a pipe is read once

    def _load(self) -> ssl.SSLContext:
        from znoded.cli.connection.tls_files import client_context
        from znoded.net.tls.key_stores import Password

        ca, own = self.ca, self.own
        ca_password, password = (
            Password(os.environ.get(each.password_variable, ""), each.password_file).read() for each in (ca, own)
        )
        ca_password = ca_password or (password if ca.path == own.path else "")
        context = client_context(ca.path, ca_password, own.path, own.key, password)
        context.check_hostname = not self.any_name
        return context
