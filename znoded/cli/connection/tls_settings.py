"""A command's TLS settings, and a TLS context that is reloaded when their files change."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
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
    """The trusted CAs and the client certificate of a connection. If `ca` has no path, the system's CAs are trusted."""

    ca: Store
    own: Store
    any_name: bool = False

    def context(self) -> ssl.SSLContext:
        """Return a TLS context from the latest valid version of the files. Raise ClickException if none was valid."""
        if self.own.key and not self.own.path:
            raise click.ClickException(f"{self.own.option.removesuffix('cert')}key needs {self.own.option}")
        try:
            return self._current()
        except ValueError as error:
            raise click.ClickException(printable(str(error))) from error

    @cached_property
    def _current(self) -> Callable[[], ssl.SSLContext]:
        from znoded.net.reloaded import Reloaded  # these imports take long, and most commands do not need them

        paths = [path for each in (self.ca, self.own) for path in (each.path, each.key, each.password_file) if path]
        return Reloaded(paths if all(map(os.path.isfile, paths)) else (), self._load).current  # a pipe is read once

    def _load(self) -> ssl.SSLContext:
        from znoded.cli.connection.tls_files import client_context, load_identity

        ca, own = self.ca, self.own
        ca_password, password = _password(ca), _password(own)
        with _loading(ca):
            context = client_context(ca.path, ca_password or (password if ca.path == own.path else ""))
        if own.path is not None:
            with _loading(own):
                load_identity(context, own.path, own.key, password)
        context.check_hostname = not self.any_name
        return context


def _password(store: Store) -> str:
    from znoded.net.tls.key_stores import Password

    with _loading(store):
        return Password(os.environ.get(store.password_variable, ""), store.password_file).read()


@contextmanager
def _loading(store: Store) -> Iterator[None]:
    """Reword a ValueError from loading a TLS file: name its CLI option and, if relevant, its password variable."""
    from znoded.net.tls.key_stores import PasswordError

    try:
        yield
    except ValueError as error:
        advice = f"; {store.password_variable} gives the password" if isinstance(error, PasswordError) else ""
        raise ValueError(f"cannot load {store.option}: {error}{advice}") from error
