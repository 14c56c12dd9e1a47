"""Helpers for the routes below `/ui/api/`. These routes are private to the web page, and may change with it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import wraps
from typing import Protocol, TypeVar
from unicodedata import normalize

from znoded.admin.listener.route import Answer, Call
from znoded.api import errors
from znoded.api.errors import api_error_of
from znoded.api.reads import SLICE, Reads
from znoded.net.http.errors import RouteError
from znoded.net.reactor.interface import wall_ms

#: How long a read waits for the leader's confirmation before it is answered as stale.
CONFIRM_TIMEOUT_S = 1.5


class _Reader(Protocol):
    reads: Reads


Views = TypeVar("Views", bound=_Reader)


def tree_view(view: Callable[[Views, Call], Awaitable[Answer]]) -> Callable[[Views, Call], Awaitable[Answer]]:
    """Decorate a handler to wait until the local tree is confirmed up to date (the read barrier).

    If no quorum responds in time, the handler runs anyway, and its response is marked `stale`.
    """

    @wraps(view)
    async def confirmed_if_possible(views: Views, call: Call) -> Answer:
        try:
            await views.reads.barrier(CONFIRM_TIMEOUT_S)
            is_stale = False
        except RouteError:
            await views.reads.barrier(is_serializable=True)
            is_stale = True
        try:
            return {**await view(views, call), "stale": is_stale, "now_ms": wall_ms()}
        except errors.ApiError as error:
            raise RouteError(error.status, error.code, str(error), error=error.body) from None

    return confirmed_if_possible


def page_error(error: RouteError) -> RouteError:
    """Convert a route error to the web page's format, in which `error` is an object as in the HTTP API."""
    match error.code:
        case "no_node" | "no_auth" if "key" in error.body:
            nested = api_error_of(error)
        case "auth_failed":
            nested = errors.auth_failed(str(error))
        case "bad_request":
            nested = errors.bad_request(str(error), str(error.body.get("field", "")))
        case "unavailable":
            nested = errors.ApiError("not_serving", error.status, str(error), "Retry.")
        case "internal":
            nested = errors.internal()
        case _:
            return error
    return RouteError(nested.status, error.code, str(error), error=nested.body)


def caseless(text: bytes) -> str:
    """Return `text` as the page's filters compare it: without case, and with one spelling for each accented letter."""
    return normalize("NFKC", text.decode(errors="replace")).casefold()


def filter_text(text: bytes) -> str:
    """Return what a filter looks for: its `text` without case, and without the white space that a paste may add."""
    wanted = caseless(text)
    return wanted.strip() or wanted


async def filter_paths(reads: Reads, paths: Sequence[bytes], text: bytes, start: int = 0) -> Sequence[bytes]:
    """Return the paths for which `path[start:]` contains `text`, ignoring case. Lets other work run meanwhile."""
    if not text:
        return paths
    wanted = filter_text(text)
    found: list[bytes] = []
    for first in range(0, len(paths), SLICE):
        found += [path for path in paths[first : first + SLICE] if wanted in caseless(path[start:])]
        await reads.pause()
    return found
