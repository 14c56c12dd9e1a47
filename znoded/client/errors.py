"""What can go wrong, by name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

#: Another member may do what this one could not, and nothing was done.
TRY_ELSEWHERE = frozenset(("not_leader", "stopping", "busy", "placement_unknown"))


class ApiError(Exception):
    """An answer that is no success: `code` is its name, `details` are all fields of the error."""

    def __init__(self, status: int, details: Mapping[str, Any]) -> None:
        super().__init__(f"{details['code']}: {details['message']}. {details['action']}")
        self.status = status
        self.code: str = details["code"]
        self.details = details


class Unavailable(Exception):
    """No member answered in time; the last failure is the cause. A write may have taken effect all the same."""


class LockLost(Exception):
    """A lock is no longer certain to be held: somebody else may have it."""
