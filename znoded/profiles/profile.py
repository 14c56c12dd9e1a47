"""A profile as the libraries take it."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

from znoded.profiles.file import profile_path, read_profile

if TYPE_CHECKING:
    from znoded.profiles.tls_settings import TlsSettings


class Profile:
    """The addresses, login and TLS files of a cluster, from the file that the commands' `--profile` takes.

    `name` is a path, or a name in the user's configuration directory. The file is read once. The certificates are read
    again for a new connection if they have changed. Raises ValueError if the profile or one of its files is unusable.
    """

    def __init__(self, name: str | os.PathLike[str]) -> None:
        name = name if isinstance(name, str) else os.path.join(os.curdir, Path(name).expanduser())
        self._path = profile_path(name)
        self._keys = read_profile(name, _refuse_server)
        with self.explaining():
            if "data_dir" in self._keys:
                raise ValueError("data_dir is only for commands; give the application a login or a certificate")
            self.tls = _tls_of(self._keys)

    def __repr__(self) -> str:
        return f"Profile({str(self._path)!r})"

    def get(self, key: str, default: Any = None) -> Any:
        """Return the value of one of the profile's keys."""
        return self._keys.get(key, default)

    @property
    def auths(self) -> list[str]:
        """All logins, each as SCHEME:SECRET."""
        return [each for each in (self.get("auth"), *self.get("add_auth", ())) if each]

    @contextmanager
    def explaining(self) -> Iterator[None]:
        """Name the profile in a ValueError of the block."""
        try:
            yield
        except ValueError as error:
            raise ValueError(f"profile {self._path}: {error}") from error


def profile_in(given: object) -> Profile | None:
    """Return the profile that a library got in place of addresses: itself, its path, or a text that ends in `.toml`."""
    is_file = isinstance(given, str) and given.endswith(".toml") and not re.search(r":[0-9]+/", given)  # or a chroot
    if isinstance(given, str | os.PathLike) and (is_file or not isinstance(given, str)):
        return Profile(given)
    return given if isinstance(given, Profile) else None


def _refuse_server(*_: object) -> NoReturn:
    raise ValueError("it is a server's configuration; take an application's profile, such as app.toml of `znoded init`")


def _tls_of(keys: dict[str, Any]) -> TlsSettings | None:
    """Return the TLS settings, once their files have loaded; None without TLS."""
    if not any(map(keys.get, ("tls", "tls_ca", "tls_cert", "tls_key", "tls_any_name"))):
        return None
    from znoded.profiles.tls_settings import Store, TlsSettings

    ca = Store("tls_ca", keys.get("tls_ca"), "", keys.get("tls_ca_password_file"))
    own = Store("tls_cert", keys.get("tls_cert"), "", keys.get("tls_password_file"), keys.get("tls_key"))
    settings = TlsSettings(ca, own, keys.get("tls_any_name", False))
    settings.context()
    return settings
