"""A feature of a process, and the one way in which features are started, drained and stopped."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred, gatherResults, maybeDeferred

from znoded.metrics.metric import MetricSource


def _nothing() -> None:
    pass


@dataclass(frozen=True)
class Feature:
    """Features start in the order of their list, and stop in reverse. Each step may return something to wait for."""

    start: Callable[[], Any] = _nothing
    #: Called also if `start` has failed, or was never reached.
    stop: Callable[[], Any] = _nothing
    #: Before `stop`, with `client.drain_ms`: send the clients elsewhere. It ends at once when it is cancelled.
    drain: Callable[[], Any] = _nothing
    #: After `stop`, if the process goes on: close the connections that are still open.
    disconnect: Callable[[], None] = _nothing
    #: Whether the start may be waiting for another process, which may never come. A stop then cancels the start.
    may_wait: Callable[[], bool] = lambda: False
    #: The objects that handle its rows of `ROUTES`.
    routes: Sequence[object] = ()
    metrics: Sequence[MetricSource] = ()
    #: Lines for the log that say where it is reached, once everything has started.
    announce: Callable[[], Iterable[str]] = tuple


async def start_features(features: Iterable[Feature]) -> None:
    for feature in features:
        await maybeDeferred(feature.start)


def drain_features(features: Sequence[Feature]) -> Deferred[Any]:
    """All at the same time."""
    return gatherResults([maybeDeferred(feature.drain) for feature in reversed(features)])


async def stop_features(features: Sequence[Feature]) -> None:
    for feature in reversed(features):
        await maybeDeferred(feature.stop)


def routes_of(features: Iterable[Feature]) -> list[object]:
    return [handler for feature in features for handler in feature.routes]


def metrics_of(features: Iterable[Feature]) -> list[MetricSource]:
    return [source for feature in features for source in feature.metrics]
