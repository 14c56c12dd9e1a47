"""The credentials for sessions and admin listeners: logins, or the operator token in a member's data directory."""

from __future__ import annotations

import base64
import os
import re
from contextlib import suppress
from typing import Any, NamedTuple

import click

from znoded.cli.connection.servers import Server
from znoded.common.login_schemes import DIGEST, SASL
from znoded.profiles.logins import kazoo_logins

#: A placeholder for the Authorization header. Each request replaces it with a new Kerberos token.
NEGOTIATE = "Negotiate"


class Logins(NamedTuple):
    """The logins of a ZooKeeper session, as `--auth` and `--add-auth` give them."""

    auths: tuple[str, ...]
    kerberos_service: str

    def kazoo_options(self) -> dict[str, Any]:
        """Return the logins as keyword arguments of `KazooClient`. Raises ClickException if one is invalid."""
        try:
            return kazoo_logins(self.auths, self.kerberos_service, "--auth", "--kerberos-service")
        except ValueError as error:
            raise click.ClickException(str(error)) from error


def authorization_of(auth: str | None, data_dir: str | None) -> str | None:
    """Return the Authorization header: the operator token in `data_dir`, or else the login `auth`, or else None."""
    if data_dir is not None:
        return "Bearer " + operator_token(data_dir)
    if auth is None:
        return None
    if auth == "kerberos":
        from znoded.config.kerberos import NEEDS_EXTRA, has_library  # imported late: it loads Twisted

        if not has_library():
            raise click.ClickException(NEEDS_EXTRA)
        return NEGOTIATE
    scheme, _, user_password = auth.rstrip("\r\n").partition(":")
    if scheme not in (DIGEST.text, SASL.text) or ":" not in user_password:
        raise click.BadParameter("expected digest:USER:PASSWORD, sasl:USER:PASSWORD or kerberos", param_hint="--auth")
    return "Basic " + base64.b64encode(user_password.encode(errors="surrogateescape")).decode()


def operator_token(data_dir: str) -> str:
    """Read the operator token from a member's data directory or, if that is lost, its memory. Raises ClickException."""
    from znoded.access import token_in_memory
    from znoded.access.operator import TOKEN_FILE, read_token  # it loads Twisted, which most commands do not need

    path = os.path.join(data_dir, TOKEN_FILE)
    try:
        token = read_token(data_dir)
    except PermissionError as error:
        raise click.ClickException(f"cannot read {path}: run this as the user that runs the member") from error
    except OSError as error:
        if not (token := token_in_memory.find(data_dir)):
            raise click.ClickException(
                f"cannot read {path}: {error.strerror}; --data-dir names the data directory of the running member"
            ) from error
    if not (token := token or token_in_memory.find(data_dir)):
        raise click.ClickException(
            f"{path} holds no token in UTF-8: delete it, and restart the member if `znoded status` shows no lost files"
        )
    return token.decode()


def token_owner(data_dir: str | None) -> Server:
    """Return the cluster id and member number of a data directory, or an empty `Server` if they are unknown.

    This parses the `meta` file itself, because the storage package cannot be imported on Windows.
    """
    from znoded.common.input_files import read_text

    with suppress(OSError):
        meta = read_text(os.path.join(data_dir, "meta")) if data_dir else ""
        if found := re.search(r"^cell ([0-9a-f]{32})\nmember (\d+)$", meta, re.MULTILINE):
            return Server(found[1], member=int(found[2]), is_migrating=True)  # assumed, since `meta` does not say
    return Server()
