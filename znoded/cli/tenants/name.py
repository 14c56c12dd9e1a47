"""The argument NAME of `znoded tenant`'s subcommands."""

from __future__ import annotations

import click

from znoded.tree.tenants.policy import InvalidPolicy, parse_policy


def _checked(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    name = text.strip("/")
    try:
        parse_policy(name.encode(errors="surrogatepass"), b"")
    except InvalidPolicy as error:
        raise click.ClickException(str(error)) from None
    return name


name_argument = click.argument("name", callback=_checked)
