"""The bugs that `planted` plants in proxies and in the feed. Only seeds with proxies can find them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from znoded.daemon.front_end import FrontEnd
from znoded.proxy.copy import Copy
from znoded.proxy.feed.backlog import Backlog
from znoded.proxy.feed.feed import Feed
from znoded.proxy.proposals import Proposals
from znoded.proxy.upstream import Upstream

#: In a class or module, the attribute `name` becomes what the function makes of the original.
Plant = tuple[Any, str, Callable[[Any], Any]]


def _nothing(_original: Any) -> Any:
    return lambda *_arguments: None


def _a_proxy_reads_without_confirmation() -> list[Plant]:
    return [(Upstream, "confirm_reads", lambda _: lambda upstream, then: upstream._call_soon(lambda: then(True)))]


def _a_proxy_does_not_report_again() -> list[Plant]:
    def change(reached: Any) -> Any:
        return lambda server: (
            [each.leader_reached() for each in server.observers] if server.config.is_proxy else reached(server)
        )

    return [(FrontEnd, "leader_reached", change)]


def _proxies_are_not_told_of_lost_reports() -> list[Plant]:
    return [(Feed, "leader_reached", _nothing)]


def _a_proxy_reports_no_sessions() -> list[Plant]:
    return [(Upstream, "send_to_leader", _nothing)]


def _a_proxy_gives_proposals_once() -> list[Plant]:
    return [(Proposals, "resend", _nothing)]


def _a_proxy_resumes_one_batch_late() -> list[Plant]:
    def change(after: Any) -> Any:
        return lambda backlog, position: (batches := after(backlog, position)) and batches[1:]

    return [(Backlog, "after", change)]


def _a_proxy_never_resumes() -> list[Plant]:
    return [(Backlog, "after", _nothing)]


def _a_proxy_drops_what_comes_during_a_snapshot() -> list[Plant]:
    def change(committed: Any) -> Any:
        return lambda copy, *batch: None if copy.awaits_snapshot else committed(copy, *batch)

    return [(Copy, "committed", change)]


def _a_proxy_closes_connections_at_a_change() -> list[Plant]:
    def change(started: Any) -> Any:
        def closing(upstream: Any, link: Any) -> None:
            started(upstream, link)
            upstream._state.admission.abort(lambda _connection: True)

        return closing

    return [(Upstream, "_handle_started", change)]


IN_PROXIES = (
    _a_proxy_reads_without_confirmation,
    _a_proxy_does_not_report_again,
    _proxies_are_not_told_of_lost_reports,
    _a_proxy_reports_no_sessions,
    _a_proxy_gives_proposals_once,
    _a_proxy_resumes_one_batch_late,
    _a_proxy_never_resumes,
    _a_proxy_drops_what_comes_during_a_snapshot,
    _a_proxy_closes_connections_at_a_change,
)
