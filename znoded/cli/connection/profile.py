"""Reads a profile: a TOML file with the connection options of one cluster, or a server's own configuration."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from znoded.cli.connection.admin_errors import AdminError
from znoded.cli.connection.defaults import DEFAULT_URL, INSTALLED
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.output import printable
from znoded.common.addresses import Address, host_of
from znoded.common.input_files import read_tables

_PATHS = ("FILE", "DIRECTORY")
#: The keys that accept a list in place of a comma-separated string.
_LISTS = ("hosts", "admin")


def profile_path(name: str) -> Path:
    """Return the file of a profile. A name that contains a slash or ends in `.toml` is itself the path."""
    if name.endswith(".toml") or os.path.dirname(name):
        return Path(os.path.expanduser(name))
    return _directory() / f"{name}.toml"


def profile_names() -> list[str]:
    """Return the names of the profiles in the user's configuration directory."""
    return sorted(each.stem for each in _directory().glob("*.toml"))


def _directory() -> Path:
    base = os.environ.get("XDG_CONFIG_HOME") or (os.name == "nt" and os.environ.get("APPDATA"))
    return Path(base or os.path.expanduser("~/.config"), "znoded")


def read_profile(name: str, options: Mapping[str, click.Option]) -> dict[str, Any]:
    """Read a profile, and return its values by option name. `options` is keyed by TOML key. Raises ClickException."""
    path = profile_path(name)
    try:
        if not os.path.lexists(path):
            others = ", ".join(profile_names())
            raise ValueError("there is no such file" + (others and f"; the profiles are {others}"))
        values: dict[str, Any] = {}
        if isinstance((keys := read_tables(str(path))).get("client"), dict):
            keys = _server_profile(keys, path.resolve().parent)
        for key, value in keys.items():
            if (option := options.get(key.replace("-", "_"))) is None:
                import difflib

                close = " or ".join(difflib.get_close_matches(key.lower(), options, 1))
                advice = f"did you mean {close}?" if close else f"the keys are {', '.join(options)}"
                raise ValueError(f"unknown key {key[:80]!r}; {advice}")
            if option.name in values:
                raise ValueError(f"{key} is given twice")
            values[str(option.name)] = _value(key, value, option, path.resolve().parent)
        if not values.keys() & {"hosts", "admin_urls"}:
            raise ValueError('it names no cluster; add hosts = "HOST:PORT,..."')
    except ValueError as error:
        raise click.ClickException(printable(f"profile {path}: {error}")) from error
    return values


def _server_profile(config: Any, directory: Path) -> dict[str, object]:
    """Derive the CLI's connection options from a server's configuration. Raises ValueError or OSError."""
    from znoded.config.values import bind_addresses  # imported late: these modules load slowly
    from znoded.net.tls.certificate_hosts import host_names
    from znoded.net.tls.key_stores import pem_certificates

    try:
        tls = config["client"]["tls"]
        port, interface = bind_addresses(tls["listen"])[0]
        names = host_names(next(pem_certificates((directory / tls["certificate"]).read_bytes())))
        own = config.get("cluster", {}).get("members", {}).get(str(config.get("member")), {})
        named = host_of(own.get("peer") or config.get("proxy", {}).get("name", ""))
        host = max(names, key=lambda each: (each == interface, each == named))  # other servers may share a name
        files = {"tls_ca": tls["client_ca"], "tls_cert": tls["certificate"], "tls_key": tls["private_key"]}
        if "data_dir" in config and os.access(directory / config["data_dir"] / "operator-token", os.R_OK):
            files["data_dir"] = config["data_dir"]
    except (LookupError, TypeError, AttributeError, StopIteration) as error:
        raise ValueError("[client.tls] needs listen, and certificate, private_key and client_ca as PEM") from error
    return {"hosts": str(Address(host, port)), **files}


def is_installed_default(default: Address) -> bool:
    """Return whether to use the locally installed server's configuration in place of the default addresses.

    True if that server uses another client port than the default, and nothing listens at the default client or admin
    address. A hung server counts as listening.
    """
    with suppress(ValueError, LookupError, TypeError, OSError):
        config: Any = read_tables(INSTALLED)
        _server_profile(config, Path(INSTALLED).parent)
        from znoded.cli.connection.admin_listener import Listener  # slow, so only where a server is installed
        from znoded.config.values import bind_addresses

        if any(place.port == default.port for place in bind_addresses(config["client"]["listen"])):
            return False
        with suppress(ConnectionRefusedError), socket.create_connection(default, DIAGNOSIS_TIMEOUT_S):
            return False
        try:
            Listener(DEFAULT_URL, None, (), "--admin").connect(DIAGNOSIS_TIMEOUT_S)[0].close()
        except AdminError as error:
            return not isinstance(error.__cause__, TimeoutError)
    return False


def _value(key: str, value: object, option: click.Option, directory: Path) -> object:
    """Validate and convert a profile value. Raises ValueError without quoting text that may be a password."""
    if option.is_flag:
        if not isinstance(value, bool):
            raise ValueError(f"{key} must be true or false")
        return value
    if key == "timeout" and isinstance(value, int | float):
        value = str(value)
    may_be_list = option.multiple or key in _LISTS
    items: list[Any] = value if may_be_list and isinstance(value, list) else [value]
    if not (items or option.multiple) or not all(isinstance(each, str) and each.strip(", \t\n") for each in items):
        raise ValueError(f"{key} must be a text in quotes{', or a list of them' * may_be_list}, and not empty")
    if option.multiple:
        return tuple(items)
    text = ",".join(items)
    if "\0" in text:
        raise ValueError(f"{key} has a NUL character")
    if key in _LISTS:
        return ",".join(filter(None, map(str.strip, text.split(","))))
    if option.metavar in _PATHS:
        os.fsencode(text)  # raises if the locale cannot encode the path
        return str(directory / os.path.expanduser(text))
    try:
        return option.type(text)
    except click.BadParameter as error:
        raise ValueError(f"{key}: {error.message}") from error
