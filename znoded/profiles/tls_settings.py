"""A client's TLS settings, and a TLS context that is loaded again when their files change."""

from __future__ import annotations

import logging
import os
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

from znoded.common.input_files import Stamp, stamp_of
from znoded.common.key_files import Password, PasswordError
from znoded.profiles.tls_files import client_context, load_identity

log = logging.getLogger("znoded.profiles")


class Store(NamedTuple):
    """A file of certificates, with the option that names it and the sources of its password."""

    option: str
    path: str | None
    #: Empty for a library, which reads no variable.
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
    #: The last good context, by the stamps of the files at the latest check.
    _loaded: list[tuple[list[Stamp], ssl.SSLContext]] = field(default_factory=list, init=False, compare=False)

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.ca, self.own, self.any_name)  # a context cannot be pickled

    def context(self) -> ssl.SSLContext:
        """Return a TLS context from the latest valid version of the files. Raises ValueError if none was valid."""
        if self.own.key and not self.own.path:
            raise ValueError(f"{self.own.option.removesuffix('cert')}key needs {self.own.option}")
        paths = [path for each in (self.ca, self.own) for path in (each.path, each.key, each.password_file) if path]
        stamps = list(map(stamp_of, paths))
        if not self._loaded:
            self._loaded[:] = [(stamps, self._load())]
        elif stamps != self._loaded[0][0] and all(map(os.path.isfile, paths)):  # a pipe is read once
            try:
                self._loaded[0] = stamps, self._load()
            except ValueError as error:
                self._loaded[0] = stamps, self._loaded[0][1]
                self._warn(f"{error}; the previous certificates stay in use")
        return self._loaded[0][1]

    def _warn(self, text: str) -> None:
        log.warning("%s", text)

    def _load(self) -> ssl.SSLContext:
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
    with _loading(store):
        text = os.environ.get(store.password_variable, "") if store.password_variable else ""
        return Password(text, store.password_file).read()


@contextmanager
def _loading(store: Store) -> Iterator[None]:
    """Reword a ValueError from loading a TLS file: name its option and, if relevant, the source of its password."""
    try:
        yield
    except ValueError as error:
        source = store.password_variable or f"{store.option.removesuffix('_cert')}_password_file"
        advice = f"; {source} gives the password" if isinstance(error, PasswordError) else ""
        raise ValueError(f"cannot load {store.option}: {error}{advice}") from error
