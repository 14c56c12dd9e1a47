"""The error with which a command declines to begin its writes."""

import click

from znoded.cli.output import printable


class Refusal(click.ClickException):
    """An error found before the first write, so that nothing has been changed."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(printable(f"{reason}; nothing was changed" + (f"; {advice}" if advice else "")))
