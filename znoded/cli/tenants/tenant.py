"""`znoded tenant`: lists, shows, sets and removes tenants' roles and limits. `move` and `forget` are in `move.py`."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from functools import wraps
from typing import IO, Any

import click
from kazoo import exceptions
from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.connection.kazoo_errors import errors_for
from znoded.cli.connection.move_notices import NOTICES_ROOT, is_notice, notice_text
from znoded.cli.connection.options import connection_options
from znoded.cli.connection.zk_client import Command, Connection, pipelined
from znoded.cli.output import failing_on, json_option, print_json, print_line, print_table, printable, warn
from znoded.cli.subtree.parent_acl import caller_of, inherited_acl
from znoded.cli.subtree.tenant_roles import require_roles_kept
from znoded.cli.subtree.tree_reader import LiveTree, is_missing, similar_path, typo_hints
from znoded.cli.tenants.move import forget, move, name_argument
from znoded.common.acls import is_open
from znoded.common.kazoo_types import KazooLike
from znoded.common.units import SIZE_FORM, size_bytes
from znoded.tree.moves.state import Phase
from znoded.tree.tenants import state
from znoded.tree.tenants.policy import POLICY_BYTES, RATES, ROLES, SECRETS, SIZES, InvalidPolicy, decode, parse_policy

ROOT = state.ROOT.decode()
#: The default `max_value_bytes` of a new tenant.
VALUE_CAP_BYTES = 64 * 1024
#: The size limit of a policy file. Indentation and UTF-16 make a file larger than the stored policy.
MAX_FILE_BYTES = 8 * POLICY_BYTES
_BYTE_LIMITS = ("max_bytes", "max_value_bytes")
_COLUMNS = (*SIZES, *RATES, "secrets")
_DIGEST = re.compile(r"digest:[^:]+:[A-Za-z0-9+/]{27}=")
_ROLE_AND_IDENTITY = (click.Choice(list(ROLES)), str)
_drop_option = click.option(
    "--drop-roles", is_flag=True, help="Allow the removal of a path's roles, which can open its znodes to others."
)

Fields = dict[str, Any]


@click.group()
def tenant() -> None:
    """Manage tenants: top-level znodes with roles, quotas and rates."""


tenant.add_command(move)
tenant.add_command(forget)


def _cluster_options(command: Command) -> Command:
    """Decorate a command with the connection options, and strip any chroot from its hosts."""

    @connection_options
    @wraps(command)
    def with_cluster(connection: Connection, **others: Any) -> int | None:
        hosts = connection.hosts and ",".join(map(str, connection.addresses))
        return command(connection=connection.fresh_copy(hosts=hosts), **others)

    return with_cluster


def _moves(connection: Connection, client: KazooLike, only: str | None = None) -> dict[str, Fields]:
    """Return, by name, the move status of the tenants that are moving or have moved away. `only` selects one."""
    found = {}
    with suppress(exceptions.NoNodeError, exceptions.NoAuthError):
        names = [only] if only else sorted(connection.result(client.get_children_async(NOTICES_ROOT)))
        for name, request in pipelined(names, lambda name: client.get_async(f"{NOTICES_ROOT}/{name}")):
            with suppress(ValueError, TypeError):
                notice = json.loads(connection.result(request)[0])
                if is_notice(notice):
                    found[name] = notice
    return found


def _require_here(name: str, notice: Fields | None) -> None:
    """Raise ClickException if `notice`, the record of a tenant's move between clusters, says it is not served here."""
    if notice is not None and notice["phase"] != Phase.FROZEN:
        raise click.ClickException(printable(f"{name}: {notice_text(notice)}"))


def _validate(name: str, text: bytes) -> Fields:
    with failing_on(InvalidPolicy):
        parse_policy(name.encode(errors="surrogatepass"), text)
        fields: Fields = decode(text)
    return fields


@tenant.command("list")
@_cluster_options
@json_option
def list_(connection: Connection, as_json: bool) -> int:
    """List the tenants whose policies you may read, with their limits, and those that are moving or have moved.

    Exits with 1 if there is a policy that you may not read.
    """
    policies: dict[str, Fields] = {}
    denied: set[str] = set()
    with connection.open() as client, errors_for(ROOT):
        try:
            names = sorted(connection.result(client.get_children_async(ROOT)))
        except exceptions.NoNodeError:
            names = []
        for name, request in pipelined(names, lambda name: client.get_async(f"{ROOT}/{name}")):
            try:
                policies[name] = _validate(name, connection.result(request)[0] or b"")
            except exceptions.NoNodeError:
                continue
            except exceptions.NoAuthError:
                denied.add(name)
            except click.ClickException as error:
                warn(f"{ROOT}/{name} is ignored: {error.message}")
        moves = _moves(connection, client)
    denied -= {name for name, notice in moves.items() if notice["phase"] != Phase.FROZEN}  # hidden from everybody
    shown = {name: policies.get(name, {}) for name in sorted({*policies, *moves})}
    if as_json:
        print_json({name: fields | ({"move": moves[name]} if name in moves else {}) for name, fields in shown.items()})
    else:
        _print_tenants(shown, moves)
    if denied:
        warn(f"{len(denied)} of {len(names)} are not shown; --auth names an admin or the superuser")
    return int(bool(denied))


def _print_tenants(shown: dict[str, Fields], moves: dict[str, Fields]) -> None:
    headings = ["TENANT", "ZNODES", "BYTES", "VALUE BYTES", "WATCHES", "READS/S", "WRITES/S", "SECRETS"]
    rows = [[name, *map(fields.get, _COLUMNS)] for name, fields in shown.items()]
    if moves:
        headings.append("MOVE")
        rows = [
            [*row, notice_text(moves[name]) if name in moves else None] for name, row in zip(shown, rows, strict=True)
        ]
    print_table(headings, rows)


@tenant.command()
@name_argument
@_cluster_options
@json_option
def show(connection: Connection, name: str, as_json: bool) -> None:
    """Print a tenant's policy. It is JSON with or without --json, in the format that `set --file` reads."""
    with connection.open() as client, typo_hints(LiveTree(connection, client), f"{ROOT}/{name}"):
        notice = _moves(connection, client, name).get(name)
        _require_here(name, notice)
        if notice is not None:
            warn(f"{name}: {notice_text(notice)}")
        text, _ = connection.result(client.get_async(f"{ROOT}/{name}"))
    print_json(_validate(name, text or b""))


def _limit_options(command: Any) -> Any:
    helps = (
        "Znodes, the top one included.",
        "Bytes of all values, such as 1048576 or 1MiB.",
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
@_drop_option
@_cluster_options
@json_option
def set_(
    connection: Connection,
    name: str,
    file: IO[bytes] | None,
    grant: tuple[tuple[str, str], ...],
    revoke: tuple[tuple[str, str], ...],
    prefix: str | None,
    drop_roles: bool,
    as_json: bool,
    **limits: str | None,
) -> None:
    """Create a tenant or change its policy, and print the policy. What no option names stays as it is.

    ROLE is reader, writer or admin. IDENTITY is digest:USER:HASH, sasl:NAME, x509:SUBJECT, ip:ADDRESS[/BITS] or
    world:anyone. A tenant's admin may change roles; everything else needs the superuser or --data-dir.
    """
    if prefix is not None and not (grant or revoke):
        raise click.UsageError("--prefix needs --grant or --revoke")
    from_file = None if file is None else _read_policy(name, file)
    path = f"{ROOT}/{name}"
    with connection.open(writes=True) as client, errors_for(path):
        _require_here(name, _moves(connection, client, name).get(name))
        _require_support(connection, client)
        try:
            text, stat = connection.result(client.get_async(path))
        except exceptions.NoNodeError:
            text, stat = b"", None
        old_text = text
        fields = _validate(name, text or b"") if from_file is None else from_file
        fields.setdefault("max_value_bytes", VALUE_CAP_BYTES if stat is None else _value_cap(name, text or b""))
        fields |= {key: _value(key, text) for key, text in limits.items() if text is not None}
        _change_roles(fields, prefix, grant, revoke)
        fields = {key: value for key, value in fields.items() if value is not None}
        text = json.dumps(fields).encode()
        _validate(name, text)
        if not drop_roles:
            require_roles_kept(name, old_text, text, "give --drop-roles")
        if stat is None:
            tree = LiveTree(connection, client)
            similar = is_missing(tree, f"/{name}") and (similar_path(tree, path) or similar_path(tree, f"/{name}"))
            _create(tree, name, text, fields.get("max_znodes") != 0)
            if similar:
                warn(f"created {name} as a new tenant; did you mean {similar.rpartition('/')[2]}?")
        else:
            connection.result(client.set_async(path, text, stat.version))
    print_json(fields)


def _value_cap(name: str, policy: bytes) -> object:
    with suppress(click.ClickException):  # --file may replace a policy that is not valid
        return _validate(name, policy).get("max_value_bytes")
    return VALUE_CAP_BYTES


def _read_policy(name: str, file: IO[bytes]) -> Fields:
    content, source = file.read(MAX_FILE_BYTES + 1), printable(str(getattr(file, "name", "-")))
    if len(content) > MAX_FILE_BYTES:
        raise click.ClickException(f"{source}: it is too large for a policy, which has at most {POLICY_BYTES} bytes")
    try:
        if not content.strip():  # for example, the previous command in a pipe failed
            raise ValueError("it is empty; a policy without roles and limits is written {}")
        return _validate(name, json.dumps(_with_plain_sizes(decode(content))).encode())
    except (ValueError, InvalidPolicy, click.ClickException) as error:
        raise click.ClickException(printable(f"{source}: {error}")) from None


def _require_support(connection: Connection, client: KazooLike) -> None:
    """Raise ClickException if the cluster does not support tenants.

    The probe is a transaction that always fails: at its first operation if tenants are supported, else at its second.
    """
    probe = client.transaction()
    probe.create(f"{ROOT}/zookeeper" if connection.result(client.exists_async(ROOT)) else ROOT, ephemeral=True)
    probe.check("/zookeeper", -2)
    if isinstance(connection.result(probe.commit_async())[0], exceptions.RolledBackError):
        raise click.ClickException(
            "this cluster would not enforce a policy: tenants need znoded at feature level 2, and no live migration "
            "that still follows ZooKeeper"
        )


def _value(key: str, text: str) -> object:
    if key == "secrets":
        return text
    if key in _BYTE_LIMITS and (size := size_bytes(text)) is not None:
        return size
    try:
        return None if text.lower() == "none" else json.loads(text)
    except ValueError:
        expected = "expected a number or none" + (f", or {SIZE_FORM}" if key in _BYTE_LIMITS else "")
        raise click.BadParameter(expected, param_hint="--" + key.replace("_", "-")) from None


def _with_plain_sizes(policy: Any) -> Any:
    """Return `policy` with sizes such as "1MiB" converted to numbers of bytes, which every release can read."""
    if isinstance(policy, dict):
        sizes = {key: size_bytes(text) for key in _BYTE_LIMITS if isinstance(text := policy.get(key), str)}
        return policy | {key: size for key, size in sizes.items() if size is not None}
    return policy


def _change_roles(
    fields: Fields, prefix: str | None, grant: tuple[tuple[str, str], ...], revoke: tuple[tuple[str, str], ...]
) -> None:
    """Apply grants and revocations to the policy `fields` in place, for the whole tenant or for `prefix`.

    A role whose last identity is revoked stays as an empty list: without any role the path would be open to all.
    """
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


def _create(tree: LiveTree, name: str, text: bytes, with_top: bool) -> None:
    """Create a tenant's policy and, if `with_top`, its top znode atomically, so the znode is never unprotected.

    The roles say who may use that znode. Without roles for the whole tenant, it gets the ACL of the root.
    """
    connection, client, acl = tree.connection, tree.client, OPEN_ACL_UNSAFE
    transaction = client.transaction()
    transaction.create(f"{ROOT}/{name}", text)
    if with_top and not connection.result(client.exists_async(f"/{name}")):
        if parse_policy(name.encode(), text).roles is None:
            acl = inherited_acl(f"/{name}", next(tree.read_acls(["/"]), None), caller_of(tree))
        transaction.create(f"/{name}", acl=acl)
    connection.result(client.ensure_path_async(ROOT))
    for result in connection.result(transaction.commit_async()):
        if isinstance(result, Exception) and not isinstance(result, exceptions.RolledBackError):
            raise result
    if not is_open(acl):
        warn(f"/{name} has the ACL of /, since no roles protect it; `znoded acl` sets another")


@tenant.command()
@name_argument
@_drop_option
@json_option
@_cluster_options
def remove(connection: Connection, name: str, drop_roles: bool, as_json: bool) -> None:
    """Remove a tenant's policy. Its znodes stay, protected by their ACLs alone."""
    with connection.open(writes=True) as client, typo_hints(LiveTree(connection, client), f"{ROOT}/{name}"):
        _require_here(name, _moves(connection, client, name).get(name))
        text, stat = connection.result(client.get_async(f"{ROOT}/{name}"))
        if not drop_roles:
            require_roles_kept(name, text, None, "give --drop-roles")
        connection.result(client.delete_async(f"{ROOT}/{name}", stat.version))
    if as_json:
        print_json({"tenant": name, "result": "removed"})
    else:
        print_line(f"removed the policy of {name}; the znodes in /{name} stay, and only their ACLs protect them")
