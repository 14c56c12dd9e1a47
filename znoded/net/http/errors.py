"""The errors that route handlers raise, which become HTTP error responses."""

from __future__ import annotations

from http import HTTPStatus


class RouteError(Exception):
    """An error that is sent as a response with `status` and the body `{"error": message, "code": code, **details}`."""

    def __init__(self, status: int, code: str, message: str, **details: object) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.body = {"error": message, "code": code, **details}


def bad_request(message: str, **details: object) -> RouteError:
    """Return a 400 error: a parameter or the body is missing or invalid."""
    return RouteError(HTTPStatus.BAD_REQUEST, "bad_request", message, **details)


def not_found(message: str, **details: object) -> RouteError:
    """Return a 404 error: no route matches the path."""
    return RouteError(HTTPStatus.NOT_FOUND, "no_such_route", message, **details)


def conflict(message: str, **details: object) -> RouteError:
    """Return a 409 error: the cluster's state does not allow the change."""
    return RouteError(HTTPStatus.CONFLICT, "conflict", message, **details)


def unavailable(message: str, **details: object) -> RouteError:
    """Return a 503 error: nothing was done, and a retry or another member may succeed."""
    return RouteError(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", message, **details)


def disk_full() -> RouteError:
    """Return a 503 error: writes are rejected because the disk is full."""
    return unavailable("writes are refused: the disk is full")


def outcome_unknown(message: str) -> RouteError:
    """Return a 504 error: the change was proposed, and may still take effect."""
    return RouteError(HTTPStatus.GATEWAY_TIMEOUT, "outcome_unknown", message)
