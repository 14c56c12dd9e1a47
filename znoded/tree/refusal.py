"""How an operation says no."""

from __future__ import annotations

from znoded.jute.errors import ErrorCode


class Refused(Exception):
    """`Refused(err)`: the request is not carried out and changes nothing."""

    args: tuple[ErrorCode]

    @property
    def err(self) -> ErrorCode:
        """The code for its reply."""
        return self.args[0]
