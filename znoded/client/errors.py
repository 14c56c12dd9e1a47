"""The exceptions of the HTTP API client."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

#: The error codes that mean that the request had no effect, and may succeed at another member.
TRY_ELSEWHERE = frozenset(("not_leader", "stopping", "busy", "placement_unknown"))
#: The fields of an error that say what it is about.
SUBJECTS = ("key", "lock", "field")


class ApiError(Exception):
    """An error response from the API. `code` identifies the error, and `details` has all its fields."""

    def __init__(self, status: int, details: Mapping[str, Any]) -> None:
        subject = ", ".join(f"{name} {details[name]!r}" for name in SUBJECTS if details.get(name))
        super().__init__(f"{details['code']}: {subject and f'{subject}: '}{details['message']}. {details['action']}")
        self.status = status
        self.code: str = details["code"]
        self.details = details


class Unavailable(Exception):
    """No member responded in time. A write may still have taken effect. `__cause__` is the last failure."""


class HandshakeRefused(Unavailable):
    """Most members fail the TLS handshake for a reason that waiting does not cure. The text names it."""

    code = "handshake_refused"


class LockLost(Exception):
    """A lock is no longer certain to be held: somebody else may have it."""
