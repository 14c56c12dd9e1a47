"""The errors of requests to admin listeners. Commands catch them without importing the HTTP client."""

from __future__ import annotations

import click

from znoded.cli.output import printable


class AdminError(click.ClickException):
    """An admin request failed. `status` is the HTTP status, or 0 without a response. `code` is the API's error code."""

    def __init__(self, message: str, status: int = 0, code: str = "", reason: str = "") -> None:
        super().__init__(printable(message, "\n"))
        self.status = status
        self.code = code
        #: The server's own message, without the URL and the status.
        self.reason = printable(reason, "\n")


def unsupported_listener(url: str) -> AdminError:
    """Return the error for an HTTP server that lacks a route or a key which every supported server has."""
    return AdminError(f"{url} is not the admin listener of znoded 0.10 or later")
