"""`znoded tenant`: list, show, set and remove the policies in /zookeeper/tenants. `tenant_move` has the rest."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import IO, Any

import click
from kazoo import exceptions

from znoded.cli.output import json_option, print_json, print_line, print_table, printable, warn
from znoded.cli.tenant_move import forget, move
from znoded.cli.tenant_name import name_argument
from znoded.cli.zk_client import Connection, about, connection_options, pipelined
from znoded.tree.moves.state import NOTICES, Phase
from znoded.tree.tenants import state
from znoded.tree.tenants.policy import POLICY_BYTES, RATES, ROLES, SECRETS, SIZES, InvalidPolicy, decode, parse_policy

ROOT = state.ROOT.decode()
#: For a new tenant whose policy does not mention `max_value_bytes`.
VALUE_CAP_BYTES = 64 * 1024
_COLUMNS = (*SIZES, *RATES, "secrets")
_DIGEST = re.compile(r"digest:[^:]+:[A-Za-z0-9+/]{27}=")
_ROLE_AND_IDENTITY = (click.Choice(list(ROLES)), str)
_PHASES = {
    Phase.FROZEN: "frozen for a move to {peer}",
    Phase.RELEASED: "released to {peer}; the move is unfinished",
    Phase.PURGING: "moved to {peer}; the old data is being removed",
    Phase.AWAY: "moved to {peer}",
    Phase.INCOMING: "being copied from {peer}",
    Phase.DISCARDING: "the move from {peer} was aborted; its copy is being removed",
}

Fields = dict[str, Any]


@click.group()
def tenant() -> None:
    """Manage tenants: top-level znodes with roles, quotas and rates."""


tenant.add_command(move)
tenant.add_command(forget)


def _moves(connection: Connection, client: Any, only: str | None = None) -> dict[str, Fields]:
    """The notices of the tenants that are moving or have moved away."""
    root, found = NOTICES.decode(), {}
    with suppress(exceptions.NoNodeError, exceptions.NoAuthError):
        names = [only] if only else sorted(connection.result(client.get_children_async(root)))
        for name, request in pipelined(names, lambda name: client.get_async(f"{root}/{name}")):
            with suppress(ValueError, TypeError, KeyError):  # before the first move, anybody can write there
                notice = json.loads(connection.result(request)[0])
                if notice["phase"] in _PHASES and isinstance(notice["peer"], str):
                    found[name] = notice
    return found


def _described(notice: Fields) -> str:
    return _PHASES[notice["phase"]].format(peer=notice["peer"])


def _require_here(name: str, notice: Fields | None) -> None:
    if notice is not None and notice["phase"] != Phase.FROZEN:
        raise click.ClickException(printable(f"{name}: {_described(notice)}"))


def _validate(name: str, text: bytes) -> Fields:
    try:
        parse_policy(name.encode(errors="surrogatepass"), text)
        fields: Fields = decode(text)
    except InvalidPolicy as error:
        raise click.ClickException(str(error)) from None
    return fields


@tenant.command("list")
@connection_options
@json_option
def list_(connection: Connection, as_json: bool) -> None:
    """List the tenants whose policies you may read, with their limits, and those that are moving or have moved."""
    policies: dict[str, Fields] = {}
    with connection.open() as client, about(ROOT):
        try:
            names = sorted(connection.result(client.get_children_async(ROOT)))
        except exceptions.NoNodeError:
            names = []
        for name, request in pipelined(names, lambda name: client.get_async(f"{ROOT}/{name}")):
            try:
                policies[name] = _validate(name, connection.result(request)[0] or b"")
            except (exceptions.NoNodeError, exceptions.NoAuthError):
                continue
            except click.ClickException as error:
                warn(f"{ROOT}/{name} is ignored: {error.message}")
        moves = _moves(connection, client)
    shown = {name: policies.get(name, {}) for name in sorted({*policies, *moves})}
    if as_json:
        print_json({name: fields | ({"move": moves[name]} if name in moves else {}) for name, fields in shown.items()})
        return
    headings = ["TENANT", "ZNODES", "BYTES", "VALUE BYTES", "WATCHES", "READS/S", "WRITES/S", "SECRETS"]
    rows = [[name, *map(fields.get, _COLUMNS)] for name, fields in shown.items()]
    if moves:
        headings.append("MOVE")
        rows = [
            [*row, _described(moves[name]) if name in moves else None] for name, row in zip(shown, rows, strict=True)
        ]
    print_table(headings, rows)
    if unreadable := len(set(names) - set(shown)):
        warn(f"{unreadable} of {len(names)} are not shown; --auth names an admin or the superuser")


@tenant.command()
@name_argument
@connection_options
@json_option
def show(connection: Connection, name: str, as_json: bool) -> None:
    """Print a tenant's policy. It is JSON with or without --json, and `set --file` takes it back."""
    with connection.open() as client, about(f"{ROOT}/{name}"):
        notice = _moves(connection, client, name).get(name)
        _require_here(name, notice)
        if notice is not None:
            warn(f"{name}: {_described(notice)}")
        text, _ = connection.result(client.get_async(f"{ROOT}/{name}"))
    print_json(_validate(name, text or b""))


def _limit_options(command: Any) -> Any:
    helps = (
        "Znodes, the top one included.",
        "Bytes of all values.",
        f"Bytes of one value.  [new tenant: {VALUE_CAP_BYTES}]",
        "Watches in the whole cluster.",
        "In the whole cluster.",
        "In the whole cluster.",
    )
    for key, text in reversed(list(zip((*SIZES, *RATES), helps, strict=True))):
        command = click.option("--" + key.replace("_", "-"), key, metavar="N|none", help=text)(command)
    return command


@tenant.command("set")
@name_argument
@click.option("--file", type=click.File("rb"), help="Replace the policy with this JSON; - is standard input.")
@_limit_options
@click.option("--secrets", type=click.Choice(SECRETS), help="What to do with a value that holds a key or a token.")
@click.option("--grant", type=_ROLE_AND_IDENTITY, multiple=True, metavar="ROLE IDENTITY", help="Give a role.")
@click.option("--revoke", type=_ROLE_AND_IDENTITY, multiple=True, metavar="ROLE IDENTITY", help="Take a role away.")
@click.option("--prefix", metavar="PATH", help="Grant and revoke at this path and below it.")
@connection_options
@json_option
def set_(
    connection: Connection,
    name: str,
    file: IO[bytes] | None,
    grant: tuple[tuple[str, str], ...],
    revoke: tuple[tuple[str, str], ...],
    prefix: str | None,
    as_json: bool,
    **limits: str | None,
) -> None:
    """Create a tenant or change its policy, and print the policy. What no option names stays as it is.

    ROLE is reader, writer or admin. IDENTITY is digest:USER:HASH, sasl:NAME, x509:SUBJECT, ip:ADDRESS[/BITS] or
    world:anyone. A tenant's admin may change roles; everything else needs the superuser.
    """
    if prefix is not None and not (grant or revoke):
        raise click.UsageError("--prefix needs --grant or --revoke")
    given = None if file is None else _read_policy(name, file)
    path = f"{ROOT}/{name}"
    with connection.open() as client, about(path):
        _require_here(name, _moves(connection, client, name).get(name))
        _require_support(connection, client)
        try:
            text, stat = connection.result(client.get_async(path))
        except exceptions.NoNodeError:
            text, stat = b"", None
        fields = _validate(name, text or b"") if given is None else given
        if stat is None:
            fields.setdefault("max_value_bytes", VALUE_CAP_BYTES)
        fields |= {key: _value(key, text) for key, text in limits.items() if text is not None}
        _change_roles(fields, prefix, grant, revoke)
        fields = {key: value for key, value in fields.items() if value is not None}
        text = json.dumps(fields).encode()
        _validate(name, text)
        if stat is None:
            _create(connection, client, name, text, fields.get("max_znodes") != 0)
        else:
            connection.result(client.set_async(path, text, stat.version))
    print_json(fields)


def _read_policy(name: str, file: IO[bytes]) -> Fields:
    text = file.read(POLICY_BYTES + 1)
    if not text.strip():  # as when the command before it in a pipe has failed
        raise click.ClickException("--file is empty; a policy without roles and limits is written {}")
    return _validate(name, text)


def _require_support(connection: Connection, client: Any) -> None:
    """Ask with a transaction that always fails: at its first operation where there are tenants, else at its second."""
    probe = client.transaction()
    probe.create(f"{ROOT}/zookeeper" if connection.result(client.exists_async(ROOT)) else ROOT, ephemeral=True)
    probe.check("/zookeeper", -2)
    if isinstance(connection.result(probe.commit_async())[0], exceptions.RolledBackError):
        raise click.ClickException(
            "this cluster would not enforce a policy: tenants need znoded 0.2 on every member, and no live migration "
            "that still follows ZooKeeper"
        )


def _value(key: str, text: str) -> object:
    if key == "secrets":
        return text
    try:
        return None if text.lower() == "none" else json.loads(text)
    except ValueError:
        raise click.BadParameter("expected a number or none", param_hint="--" + key.replace("_", "-")) from None


def _change_roles(
    fields: Fields, prefix: str | None, grant: tuple[tuple[str, str], ...], revoke: tuple[tuple[str, str], ...]
) -> None:
    """A role whose last identity is revoked stays as an empty list: without any role the path would be open."""
    if not (grant or revoke):
        return
    holder = fields if prefix is None else _part(_part(fields, "prefixes"), prefix.rstrip("/"))
    roles = _part(holder, "roles")
    for role, identity in revoke:
        if identity not in (roles.get(role) or ()):
            raise click.ClickException(f"--revoke: this identity is not a {role} of {prefix or 'the tenant'}")
        roles[role] = [each for each in roles[role] if each != identity]
    for role, identity in grant:
        if identity.startswith("digest:") and not _DIGEST.fullmatch(identity):
            raise click.ClickException(
                "--grant: expected digest:USER:HASH, not a password; "
                "the hash is: printf USER:PASSWORD | openssl sha1 -binary | base64"
            )
        roles[role] = list(dict.fromkeys([*(roles.get(role) or ()), identity]))


def _part(fields: Fields, key: str) -> Fields:
    part: Fields = fields.get(key) or {}
    fields[key] = part
    return part


def _create(connection: Connection, client: Any, name: str, text: bytes, with_top: bool) -> None:
    """The policy and the top znode come together, so that the znode is never open."""
    connection.result(client.ensure_path_async(ROOT))
    transaction = client.transaction()
    transaction.create(f"{ROOT}/{name}", text)
    if with_top and not connection.result(client.exists_async(f"/{name}")):
        transaction.create(f"/{name}")
    for result in connection.result(transaction.commit_async()):
        if isinstance(result, Exception) and not isinstance(result, exceptions.RolledBackError):
            raise result


@tenant.command()
@name_argument
@connection_options
def remove(connection: Connection, name: str) -> None:
    """Remove a tenant's policy. Its znodes stay, protected by their ACLs alone."""
    with connection.open() as client, about(f"{ROOT}/{name}"):
        _require_here(name, _moves(connection, client, name).get(name))
        connection.result(client.delete_async(f"{ROOT}/{name}"))
    print_line(f"removed the policy of {name}; the znodes in /{name} stay, and only their ACLs protect them")
