"""Waits for several coroutines at once."""

from __future__ import annotations

from collections.abc import Coroutine, Iterable
from typing import Any, TypeVar, cast

from twisted.internet.defer import Deferred, FirstError, ensureDeferred, gatherResults
from twisted.python.failure import Failure

Result = TypeVar("Result")


def gather(work: Iterable[Coroutine[Any, Any, Result] | Deferred[Result]]) -> Deferred[list[Result]]:
    """Start all of `work`, and return its results in order, or its first error.

    `gatherResults` alone wraps that error and logs the others, so a cancelled wait would look like a bug.
    """
    return gatherResults(map(ensureDeferred, work), consumeErrors=True).addErrback(_unwrap)


def _unwrap(failure: Failure) -> Failure:
    return cast(FirstError, failure.value).subFailure
