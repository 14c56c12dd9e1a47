"""The options with which subcommands reach an admin listener over HTTPS: the CA to trust, and a client certificate."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Mapping
from typing import Any

import click

PASSWORD_VARIABLE = "ZNODED_ADMIN_KEY_PASSWORD"
CA_PASSWORD_VARIABLE = "ZNODED_ADMIN_CA_PASSWORD"
_OPTIONS = {
    "key": "The private key of that certificate, if it has a file of its own.",
    "cert": "A client certificate for the admin listener: PEM, PKCS12 or JKS.",
    "ca": "The CAs to trust for an https admin listener: PEM, PKCS12 or JKS.  [default: the system's]",
}


def admin_tls_options(command: Callable[..., int | None]) -> Callable[..., int | None]:
    """Give a click command the options. It gets no parameters for them: `admin_context` finds them."""
    for name, text in _OPTIONS.items():
        option = click.option(f"--admin-{name}", metavar="FILE", expose_value=False, callback=_keep, help=text)
        command = option(command)
    return command


def side_tls_options(side: str) -> Callable[[Any], Any]:
    """The same for one of a command's two listeners, such as `--from-ca`."""

    def decorate(command: Any) -> Any:
        for name in _OPTIONS:
            text = f"In place of --admin-{name}."
            option = click.option(f"--{side}-{name}", metavar="FILE", expose_value=False, callback=_keep, help=text)
            command = option(command)
        return command

    return decorate


def _keep(context: click.Context, parameter: click.Parameter, value: str | None) -> None:
    context.meta[f"znoded.{parameter.name}"] = value


def given_files() -> dict[str, str]:
    """The values of the running command's options, by `ca`, `cert` and `key`."""
    meta = click.get_current_context().meta
    return {name: file for name in reversed(_OPTIONS) if (file := meta.get(f"znoded.admin_{name}"))}


def use_files(files: Mapping[str, str | None]) -> None:
    """As if the running command had been given these."""
    click.get_current_context().meta.update({f"znoded.admin_{name}": files.get(name) for name in _OPTIONS})


def admin_context(side: str = "admin") -> ssl.SSLContext:
    """The TLS side of the running command, by its options or the environment. Raises ClickException."""
    from znoded.cli.connection.tls_files import client_context  # it loads cryptography, which most commands do not need
    from znoded.net.tls.key_stores import TlsFilesError

    running = click.get_current_context(silent=True)
    given = running.meta if running else {}
    key, certificate, ca = (
        given.get(f"znoded.admin_{name}") or os.environ.get(f"ZNODED_ADMIN_{name.upper()}") or None for name in _OPTIONS
    )
    own_key, own_certificate, own_ca = (given.get(f"znoded.{side}_{name}") for name in _OPTIONS)
    flag = "--admin"
    if side != "admin" and (own_key or own_certificate):
        key, certificate, flag = own_key, own_certificate, f"--{side}"
    ca, ca_flag = (own_ca, f"--{side}-ca") if own_ca else (ca, "--admin-ca")
    if key and not certificate:
        raise click.UsageError(f"{flag}-key needs {flag}-cert")
    password = os.environ.get(PASSWORD_VARIABLE, "")
    ca_password = os.environ.get(CA_PASSWORD_VARIABLE) or (password if ca == certificate else "")
    try:
        return client_context(ca, ca_password, certificate, key, password)
    except TlsFilesError as error:
        is_ca = ca is not None and str(error).startswith(ca)
        option, variable = (ca_flag, CA_PASSWORD_VARIABLE) if is_ca else (f"{flag}-cert", PASSWORD_VARIABLE)
        advice = f"; {variable} gives the password" if "password" in str(error) else ""
        raise click.ClickException(f"{option}: {error}{advice}") from error
