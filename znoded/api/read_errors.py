"""What a read is refused for, as a named error of the API."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from znoded.api import errors
from znoded.http.errors import RouteError
from znoded.http.reads import history_errors
from znoded.tree.history.history import Compacted, FutureRevision
from znoded.tree.history.segment import Unreadable


def named(error: RouteError) -> errors.ApiError:
    """The API's name for an error of `Reads`."""
    match error.__cause__, error.code:
        case Compacted(oldest=oldest), _:
            return errors.compacted(oldest)
        case FutureRevision(current=current), _:
            return errors.future_revision(current)
        case Unreadable(), _:
            return errors.busy()
        case _, "no_node":
            return errors.no_such_key(str(error.body["key"]))
        case _, "no_auth":
            return errors.no_auth(str(error.body["key"]))
    return errors.not_leader()


@contextmanager
def named_errors() -> Iterator[None]:
    """Around calls of `Reads` and of the history."""
    try:
        with history_errors():
            yield
    except RouteError as error:
        raise named(error) from None
