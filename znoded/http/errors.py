"""The error that ends a request."""

from __future__ import annotations

from http import HTTPStatus


class RouteError(Exception):
    """Answered with this status and `{"error": message, "code": code, **details}`."""

    def __init__(self, status: int, code: str, message: str, **details: object) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.body = {"error": message, "code": code, **details}


def bad_request(message: str, **details: object) -> RouteError:
    """A parameter or the body is missing or wrong."""
    return RouteError(HTTPStatus.BAD_REQUEST, "bad_request", message, **details)


def not_found(message: str, **details: object) -> RouteError:
    """Nothing is served under the path."""
    return RouteError(HTTPStatus.NOT_FOUND, "no_such_route", message, **details)


def conflict(message: str, **details: object) -> RouteError:
    """The cluster's state does not allow the change."""
    return RouteError(HTTPStatus.CONFLICT, "conflict", message, **details)


def unavailable(message: str, **details: object) -> RouteError:
    """Nothing was done; a retry, or another member, may succeed."""
    return RouteError(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", message, **details)


def disk_full() -> RouteError:
    """The log takes no command."""
    return unavailable("writes are refused: the disk is full")


def outcome_unknown(message: str) -> RouteError:
    """The change was proposed, and may still take effect."""
    return RouteError(HTTPStatus.GATEWAY_TIMEOUT, "outcome_unknown", message)
