"""Defines the connection options, and reads them from flags, a profile and environment variables."""

from __future__ import annotations

import io
import os
from collections.abc import Callable, Mapping
from contextlib import redirect_stderr
from dataclasses import replace
from functools import partial, wraps
from typing import Any

import click

from znoded.cli.connection.choice import choose, named_by
from znoded.cli.connection.defaults import DEFAULT_HOSTS, DEFAULT_URL, INSTALLED
from znoded.cli.connection.stale_files import with_remedy
from znoded.cli.connection.zk_client import Command, Connection, NamedBy, checked_path
from znoded.cli.help_sections import ConnectionOption
from znoded.cli.output import printable, stacked
from znoded.cli.seconds import Seconds
from znoded.profiles.file import TIMEOUTS_S, parse_cluster_id, profile_names, profile_path, read_profile


def _cluster_id(text: str) -> str:
    try:
        return parse_cluster_id(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error


_FLAG, _FILE = {"is_flag": True}, {"metavar": "FILE"}
#: The help text and click settings of each option, by its key in a profile.
_OPTIONS: dict[str, tuple[str, Mapping[str, Any]]] = {
    "profile": (
        "A file with the options below: ~/.config/znoded/NAME.toml, or a path.",
        {"metavar": "NAME", "shell_complete": lambda _context, _option, typed: _complete_profile(typed)},
    ),
    "hosts": (
        f"Client ports of znoded or ZooKeeper.  [default: those that --admin names, else {DEFAULT_HOSTS}]",
        {"metavar": "HOST:PORT,...[/CHROOT]"},
    ),
    "admin": (f"Admin listeners.  [default: those that --hosts name, else {DEFAULT_URL}]", {"metavar": "URL,..."}),
    "cluster_id": ("Refuse a server that does not show this id.", {"metavar": "ID", "type": _cluster_id}),
    "auth": ("digest:USER:PASSWORD, sasl:USER:PASSWORD or kerberos.", {"metavar": "SCHEME:SECRET"}),
    "add_auth": ("One more identity, as zkCli's addauth.", {"metavar": "SCHEME:SECRET", "multiple": True}),
    "data_dir": ("A member's data directory: be the superuser by its operator token.", {"metavar": "DIRECTORY"}),
    "kerberos_service": ("The servers' principal is NAME/HOST.  [default: zookeeper]", {"metavar": "NAME"}),
    "timeout": (
        "For connecting, each request, and the session.  [default: 10]",
        {"metavar": "SECONDS", "type": Seconds(*TIMEOUTS_S)},
    ),
    "tls": ("Use TLS. The other TLS options imply it.", _FLAG),
    "tls_ca": ("Trust only these CAs: PEM, PKCS12, JKS.", _FILE),
    "tls_cert": ("Client certificate: PEM, PKCS12, JKS.", _FILE),
    "tls_key": ("Its private key, if in another file.", _FILE),
    "tls_password_file": ("The password of that key or store; or set ZNODED_TLS_PASSWORD.", _FILE),
    "tls_ca_password_file": ("The password of the --tls-ca store; or set ZNODED_TLS_CA_PASSWORD.", _FILE),
    "tls_any_name": ("Accept a trusted certificate that names another host.", _FLAG),
    **{f"admin_{each}": (f"For admin listeners, in place of --tls-{each}.", _FILE) for each in ("ca", "cert", "key")},
}
_RENAMED = {"admin": "admin_urls", "data_dir": "token_dir", "timeout": "timeout_s"}
#: The flag for each field of `Connection`.
FLAGS = {_RENAMED.get(key, key): "--" + key.replace("_", "-") for key in _OPTIONS}
_VARIABLES = {
    _RENAMED.get(key, key): f"ZNODED_{key.upper()}"
    for key in _OPTIONS
    if key not in ("cluster_id", "add_auth", "data_dir", "timeout", "tls_any_name")
}


def given_flags(context: click.Context | None = None) -> dict[str, Any]:
    """Return the connection flags passed to the running command and its parent groups, keyed by `Connection` field."""
    context = context or click.get_current_context()
    flags: dict[str, Any] = context.meta.setdefault(__name__, {})
    if (profile := context.find_root().params.get("profile")) is not None:
        flags.setdefault("profile", profile)
    return flags


def _store_flag(context: click.Context, option: click.Parameter, value: object) -> None:
    if value not in (None, False, ()):
        given_flags(context)[str(option.name)] = value


def connection_flags(*left_out: str) -> Callable[[Any], Any]:
    """Return a decorator that adds the connection flags, except `left_out`, to a command. `given_flags` reads them."""
    option = partial(click.option, cls=ConnectionOption, expose_value=False, callback=_store_flag)
    options = []
    for name, (text, settings) in zip(FLAGS, _OPTIONS.values(), strict=True):
        if name in ("profile", "auth", "hosts", "admin_urls"):
            text += f"  [env var: {_VARIABLES[name]}]"
        if name not in left_out:
            options.append(option(FLAGS[name], name, help=text, **settings))
    return stacked(*options)


def connection_of(flags: Mapping[str, Any]) -> Connection:
    """Build the `Connection` that `choose` makes of the flags, the profile and the variables. Raises ClickException.

    Besides options, `flags` may have `is_own_choice`, which is passed on.
    """
    flags, is_own_choice = dict(flags), bool(flags.get("is_own_choice"))
    flags.pop("is_own_choice", None)
    variables: dict[str, Any] = {name: text for name, each in _VARIABLES.items() if (text := os.environ.get(each))}
    if "tls" in variables:
        variables["tls"] = click.BOOL(variables["tls"], click.Option(["--tls"]))
    name = flags.get("profile", variables.pop("profile", None))
    is_unnamed = name is None and named_by({**variables, **flags}) is NamedBy.DEFAULTS
    if is_unnamed and os.path.exists(INSTALLED) and _is_installed_default():
        return replace(choose(flags, _profile(INSTALLED), variables), is_implied=True)
    return choose(flags, {} if name is None else _profile(name), variables, is_own_choice)


def _is_installed_default() -> bool:
    from znoded.cli.connection.server_profile import is_installed_default

    return is_installed_default(*Connection().addresses)


def _profile(name: str) -> dict[str, Any]:
    from znoded.cli.connection.server_profile import server_keys

    try:
        keys = read_profile(name, server_keys)
        if not keys.keys() & {"hosts", "admin"}:
            raise ValueError(f'profile {profile_path(name)}: it names no cluster; add hosts = "HOST:PORT,..."')
    except ValueError as error:
        raise click.ClickException(printable(str(error))) from error
    return {_RENAMED.get(key, key): value for key, value in keys.items() if key in _OPTIONS} | {"profile": name}


def connection_options(command: Command) -> Command:
    """Add the connection options to a click command, which receives a `Connection` as its `connection` parameter."""

    @connection_flags()
    @wraps(command)
    def with_connection(**others: Any) -> int | None:
        with with_remedy(connection_of(given_flags())) as connection:
            return command(connection=connection, **others)

    return with_connection  # type: ignore[no-any-return]


def admin_options(command: Command) -> Command:
    """Add the connection options to a command that needs only an `AdminClient`, which it receives as `admin`."""

    @connection_options
    @wraps(command)
    def with_client(connection: Connection, **others: Any) -> int | None:
        return command(admin=connection.admin, **others)

    return with_client


def _complete_profile(typed: str) -> list[str]:
    from znoded.cli.completion import safe_to_offer

    return safe_to_offer(name for name in profile_names() if name.startswith(typed))


def _complete_path(context: click.Context, _parameter: click.Parameter, typed: str) -> list[str]:
    from znoded.cli.completion import safe_to_offer

    parent, _, start = typed.rpartition("/")
    try:
        with redirect_stderr(io.StringIO()):  # a warning would garble the line being typed
            connection = connection_of(given_flags(context) | {"timeout_s": 2.0})
            with connection.open() as client:
                names = connection.result(client.get_children_async(checked_path(parent or "/")))
    except click.ClickException:
        return []
    return safe_to_offer(f"{parent}/{name}" for name in names if name.startswith(start))


def path_argument(
    default: str | None = None, name: str = "path", metavar: str | None = None, nargs: int = 1
) -> Callable[[Command], Command]:
    """Return a click argument for znode paths, with validation and with shell completion from the server."""

    def check(context: click.Context, _parameter: click.Parameter, text: Any) -> Any:
        if context.resilient_parsing:
            return text
        return checked_path(text) if nargs == 1 else list(map(checked_path, text))

    optional: dict[str, Any] = {"required": True} if default is None else {"default": default}
    return click.argument(name, metavar=metavar, nargs=nargs, callback=check, shell_complete=_complete_path, **optional)
