"""Defines `Feature`, a component of a server process, and starts, drains and stops lists of features."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred, gatherResults, maybeDeferred

from znoded.common.metrics.metric import MetricSource


def _nothing() -> None:
    pass


@dataclass(frozen=True)
class Feature:
    """A component's lifecycle callbacks, which may be async. Features start in list order and stop in reverse."""

    start: Callable[[], Any] = _nothing
    #: Called even if `start` failed or never ran.
    stop: Callable[[], Any] = _nothing
    #: Called before `stop` if `client.drain_ms` is set, to move clients elsewhere. It ends at once when cancelled.
    drain: Callable[[], Any] = _nothing
    #: Called after `stop` on an in-process restart, to close the remaining connections.
    disconnect: Callable[[], None] = _nothing
    #: Whether startup may be blocked on another process, possibly forever. If so, a stop cancels the start.
    may_wait: Callable[[], bool] = lambda: False
    #: The handler objects for this feature's entries in the admin `ROUTES`.
    routes: Sequence[object] = ()
    metrics: Sequence[MetricSource] = ()
    #: Returns log lines with the feature's addresses. Called once all features have started.
    announce: Callable[[], Iterable[str]] = tuple


async def start_features(features: Iterable[Feature]) -> None:
    for feature in features:
        await maybeDeferred(feature.start)


def drain_features(features: Sequence[Feature]) -> Deferred[Any]:
    """Have all components move their clients to other servers, concurrently, before a stop. Fires when all are done."""
    return gatherResults([maybeDeferred(feature.drain) for feature in reversed(features)])


async def stop_features(features: Sequence[Feature]) -> None:
    for feature in reversed(features):
        await maybeDeferred(feature.stop)


def routes_of(features: Iterable[Feature]) -> list[object]:
    return [handler for feature in features for handler in feature.routes]


def metrics_of(features: Iterable[Feature]) -> list[MetricSource]:
    return [source for feature in features for source in feature.metrics]
