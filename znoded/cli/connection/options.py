"""Defines the connection options, and merges flags, a profile and environment variables into a `Connection`."""

from __future__ import annotations

import io
import os
import re
from collections.abc import Callable, Mapping
from contextlib import redirect_stderr, suppress
from dataclasses import replace
from functools import partial, wraps
from typing import Any

import click

from znoded.cli.completion import safe_to_offer
from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.admin_discovery import NamedBy
from znoded.cli.connection.admin_listener import DEFAULT_URL
from znoded.cli.connection.profile import INSTALLED, is_installed_default, profile_names, read_profile
from znoded.cli.connection.servers import OtherCluster
from znoded.cli.connection.stale_files import with_remedy
from znoded.cli.connection.trust import Origin, Proof, Trust, trust
from znoded.cli.connection.zk_client import DEFAULT_HOSTS, Command, Connection, checked_path
from znoded.cli.help_sections import ConnectionOption
from znoded.cli.output import stacked, warn
from znoded.cli.seconds import Seconds


def _cluster_id(text: str) -> str:
    if not re.fullmatch("[0-9a-fA-F]{32}", text):
        raise click.BadParameter("expected 32 hexadecimal digits, as znoded whoami shows them")
    return text.lower()


_FLAG, _FILE = {"is_flag": True}, {"metavar": "FILE"}
#: The help text and click settings of each option, by its key in a profile.
_OPTIONS: dict[str, tuple[str, Mapping[str, Any]]] = {
    "profile": (
        "A file with the options below: ~/.config/znoded/NAME.toml, or a path.",
        {"metavar": "NAME", "shell_complete": lambda _context, _option, typed: _complete_profile(typed)},
    ),
    "hosts": (
        f"Client ports of znoded or ZooKeeper.  [default: {DEFAULT_HOSTS}]",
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
        {"metavar": "SECONDS", "type": Seconds(0.1, 3600)},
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
_ADDRESSES = {"hosts", "admin_urls"}
#: Setting one of these keys also discards the listed options from sources of lower precedence.
_COMPANIONS = {"tls_cert": ("tls_key",), "admin_cert": ("admin_key",), "auth": ("token_dir",)}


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
        if name in ("profile", "auth", *_ADDRESSES):
            text += f"  [env var: {_VARIABLES[name]}]"
        if name not in left_out:
            options.append(option(FLAGS[name], name, help=text, **settings))
    return stacked(*options)


def connection_of(flags: Mapping[str, Any]) -> Connection:
    """Build a `Connection`. Flags override the profile, which overrides the environment. Raises ClickException."""
    variables: dict[str, Any] = {name: text for name, each in _VARIABLES.items() if (text := os.environ.get(each))}
    if "tls" in variables:
        variables["tls"] = click.BOOL(variables["tls"], click.Option(["--tls"]))
    if (name := flags.get("profile", variables.get("profile"))) is None:
        if _named_by(flags, variables) is NamedBy.DEFAULTS and is_installed_default(*Connection().addresses):
            return replace(connection_of({**flags, "profile": INSTALLED}), is_implied=True)
        is_variable = "admin_urls" not in flags
        return Connection(**{**variables, **flags}, named_by=_named_by(flags, variables), is_admin_variable=is_variable)
    options = {
        key: click.Option([flag, field], **settings)
        for (key, (_, settings)), (field, flag) in zip(_OPTIONS.items(), FLAGS.items(), strict=True)
        if key != "profile"
    }
    profile = read_profile(name, options)
    if foreign := [
        _VARIABLES[each] for each in sorted(_ADDRESSES) if variables.get(each) not in (None, profile.get(each))
    ]:
        variables = {}  # the variables, including any login, are meant for another cluster
        if "profile" not in flags:
            warn(f"ZNODED_PROFILE names the cluster; ignoring {', '.join(foreign)} and the other variables")
    stored = _overlaid(variables, profile | {"profile": name, "from_profile": frozenset(profile.keys() - flags)})
    connection = Connection(**_overlaid(stored, flags), named_by=_named_by(flags, stored))
    logins = {"auth", "add_auth"} & (profile.keys() - flags)
    is_elsewhere = any(not _items(flags, each) <= _items(stored, each) for each in _ADDRESSES)
    if not logins or not is_elsewhere or connection.cluster_id:
        return connection
    rest = {key: value for key, value in stored.items() if key not in logins}
    anonymous = Connection(**_overlaid(rest, flags), named_by=connection.named_by)
    own = Connection(**rest, named_by=_named_by(rest))
    cluster_id = own.query_cluster_id()
    proof = Proof.CERTAIN if cluster_id and cluster_id == anonymous.query_cluster_id() else Proof.NONE
    if trust(Origin.OUTSIDE_PROFILE, proof, is_pinned=False) is Trust.LOGIN:
        return replace(connection, cluster_id=cluster_id, profile_cluster=own)
    warn(f"not sending the login of profile {name}: the flags may name a different cluster; --auth gives a login")
    return anonymous


def _items(source: Mapping[str, Any], name: str) -> set[str]:
    return set(source[name].split(",")) if name in source else set()


def _overlaid(lower: Mapping[str, Any], upper: Mapping[str, Any]) -> dict[str, Any]:
    replaced = {each for name in upper for each in _COMPANIONS.get(name, ())}
    return {name: value for name, value in lower.items() if name not in replaced} | dict(upper)


def _named_by(*sources: Mapping[str, Any]) -> NamedBy:
    for source in sources:
        if present := {each for each in _ADDRESSES if source.get(each) is not None}:
            return NamedBy.BOTH if present == _ADDRESSES else NamedBy.HOSTS if "hosts" in present else NamedBy.ADMIN
    return NamedBy.DEFAULTS


def prefer_hosts(connection: Connection) -> Connection:
    """Return the connection for a command that needs only a client port, ignoring ZNODED_ADMIN where possible.

    ZNODED_ADMIN selects the cluster only if no hosts were given, and either the default host does not answer or
    `--data-dir` is in use.
    """
    if not (connection.is_admin_variable and connection.admin_urls):
        return connection
    hosts, is_found = connection.fresh_copy(named_by=NamedBy.HOSTS), False
    if not connection.is_named_by_admin_variable:
        return hosts
    with suppress(OtherCluster):  # the hosts may not match --data-dir or --cluster-id
        hosts.query_cluster_id()
    if not hosts.cluster.servers:
        return connection
    with suppress(OtherCluster):
        is_found = connection.admin_if_found() is not None
    if is_found and connection.token_dir:
        return connection  # ZNODED_ADMIN points to the member that issued the token
    if not is_found or connection.cluster.cluster_id != hosts.cluster.cluster_id:
        why = "names another cluster" if is_found else "cannot be used"
        warn(f"using the server at {hosts.addresses[0]}; ZNODED_ADMIN ({connection.admin_urls}) {why}")
    return hosts


def prefer_admin(connection: Connection) -> Connection:
    """Return the connection for an admin command. Drop ZNODED_HOSTS if it contradicts ZNODED_ADMIN or `--data-dir`."""
    is_hosts_variable = connection.hosts and connection.is_admin_variable and "hosts" not in given_flags()
    if is_hosts_variable and (connection.admin_urls or connection.token_dir):
        try:
            connection.admin.find()
        except (AdminError, OtherCluster) as error:
            named_by = NamedBy.ADMIN if connection.admin_urls else NamedBy.DEFAULTS
            connection = connection.fresh_copy(hosts=None, named_by=named_by)
            if not connection.admin_if_found():
                raise
            warn(f"using {connection.admin.url} and not ZNODED_HOSTS: {error.message}")
    return connection


def connection_options(command: Command) -> Command:
    """Add the connection options to a click command, which receives a `Connection` as its `connection` parameter."""

    @connection_flags()
    @wraps(command)
    def with_connection(**others: Any) -> int | None:
        with with_remedy(connection_of(given_flags())) as connection:
            return command(connection=connection, **others)

    return with_connection  # type: ignore[no-any-return]


def session_options(command: Command) -> Command:
    """Add the connection options to a command that needs a ZooKeeper session but no admin listener."""

    @connection_options
    @wraps(command)
    def with_hosts(connection: Connection, **others: Any) -> int | None:
        return command(connection=prefer_hosts(connection), **others)

    return with_hosts


def admin_options(command: Command) -> Command:
    """Add the connection options to a command that needs only an `AdminClient`, which it receives as `admin`."""

    @connection_options
    @wraps(command)
    def with_client(connection: Connection, **others: Any) -> int | None:
        return command(admin=prefer_admin(connection).admin, **others)

    return with_client


def _complete_profile(typed: str) -> list[str]:
    return safe_to_offer(name for name in profile_names() if name.startswith(typed))


def _complete_path(context: click.Context, _parameter: click.Parameter, typed: str) -> list[str]:
    parent, _, start = typed.rpartition("/")
    try:
        with redirect_stderr(io.StringIO()):  # a warning would garble the line being typed
            connection = prefer_hosts(connection_of(given_flags(context) | {"timeout_s": 2.0}))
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
