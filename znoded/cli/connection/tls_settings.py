"""A command's TLS settings, whose faults are reported as the command's errors and warnings."""

from __future__ import annotations

import ssl

import click

from znoded.cli.output import printable, warn
from znoded.profiles import tls_settings


class TlsSettings(tls_settings.TlsSettings):
    """The trusted CAs and the client certificate of a command."""

    def context(self) -> ssl.SSLContext:
        """Return a TLS context from the latest valid version of the files. Raise ClickException if none was valid."""
        try:
            return super().context()
        except ValueError as error:
            raise click.ClickException(printable(str(error))) from error

    def _warn(self, text: str) -> None:
        warn(printable(f"warning: {text}"))
