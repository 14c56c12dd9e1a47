"""A client for a member's /migration admin routes, and functions that format their responses."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial, wraps
from http import HTTPStatus
from typing import TypeVar
from urllib.parse import urlencode

import click

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.migration import VERIFY, CheckResults, RehearsalStats, Verification, Waivers
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.options import admin_options
from znoded.cli.output import failing_on, json_option, print_json
from znoded.migrate.checks.named import CHECKS, lines_of
from znoded.migrate.errors import RequestFailed

T = TypeVar("T")
W = TypeVar("W", bound=Waivers)

#: The timeout for a migration step, which may walk a large tree or wait for a lock-delay.
STEP_TIMEOUT_S = 300.0
#: The timeout for a verification, which reads the whole tree from every ZooKeeper server.
VERIFY_TIMEOUT_S = 3 * 3600.0
CHUNK_BYTES = 1 << 20

waive_option = click.option(
    "--waive",
    multiple=True,
    type=click.Choice(list(CHECKS)),
    metavar="CHECK",
    help="Go on although this check fails. A refusal shows the name in brackets. Repeatable.",
)


class MigrationClient:
    """A client for a member's /migration admin routes. Its methods raise RequestFailed.

    `connect` is called for every request, because the member's operator token may not exist yet at construction.
    """

    def __init__(self, connect: Callable[[], AdminClient]) -> None:
        self._connect = connect

    @contextmanager
    def _connected(self) -> Iterator[AdminClient]:
        try:
            yield self._connect()
        except AdminError as error:
            refusal = error.reason if error.status == HTTPStatus.CONFLICT else ""
            raise RequestFailed(refusal or error.message, error.status) from error
        except click.UsageError:
            raise
        except click.ClickException as error:  # the token cannot be read
            raise RequestFailed(error.message, HTTPStatus.UNAUTHORIZED) from error

    def json(self, endpoint: Endpoint[T]) -> T:
        with self._connected() as admin:
            return admin.json(endpoint)

    def request(self, endpoint: Endpoint[T], *, waive: Sequence[str] = (), **fields: object) -> T:
        """Send a request with a long timeout, and return the JSON response. `fields` are the body of a POST."""
        body, timeout_s = None, VERIFY_TIMEOUT_S if endpoint is VERIFY else STEP_TIMEOUT_S
        if endpoint.method == "POST":
            body = fields | ({"waive": list(waive)} if waive else {})
        elif waive:
            endpoint = endpoint.with_query(urlencode({"waive": waive}, doseq=True))
        with self._connected() as admin:
            return admin.json(endpoint, body, timeout_s)

    def take_step(self, step: Endpoint[W], waive: Sequence[str], as_json: bool = False, **fields: object) -> W:
        """POST a migration step and return the response. Print the problems that `waive` told the member to ignore."""
        response = self.request(step, waive=waive, **fields)
        for line in waived_lines(response):
            click.echo(f"waived: {line}", err=as_json)
        return response

    @contextmanager
    def snapshot(self, zxid: int) -> Iterator[Iterator[bytes]]:
        with self._connected() as admin, admin.open("GET", f"/migration/snapshot?zxid={zxid}") as response:
            yield iter(partial(response.read, CHUNK_BYTES), b"")


def migration_options(command: Callable[..., int | None]) -> Callable[..., int | None]:
    """Add --json, --waive and the admin options to a click command, and pass it a `MigrationClient` as `admin`."""

    @json_option
    @waive_option
    @admin_options
    @wraps(command)
    def with_client(admin: AdminClient, **others: object) -> int | None:
        with failing_on(RequestFailed):
            return command(admin=MigrationClient(lambda: admin), **others)

    return with_client


def report(response: Mapping[str, object], as_json: bool, *lines: str) -> None:
    """Print `response` as JSON if `as_json`, else print `lines`."""
    if as_json:
        print_json(response)
    else:
        click.echo("\n".join(lines))


def failed_lines(response: CheckResults) -> list[str]:
    return lines_of(response["failed_checks"])


def waived_lines(response: Waivers) -> list[str]:
    return lines_of(response.get("waived_checks", {}))


def verdict_lines(response: Verification) -> list[str]:
    """Format the response of /migration/verify as lines for the operator."""
    lines = [f"{response['znodes']} znodes at zxid {response['zxid']:#x}; digest: {response['digest']}"]
    lines += rehearsal_lines(stats) if (stats := response["rehearsal"]) else []
    lines += [f"problem: {line}" for line in failed_lines(response)]
    lines += [f"waived: {line}" for line in waived_lines(response)] + [f"note: {line}" for line in response["notes"]]
    return [*lines, "verification failed" if response["problems"] else "verification passed"]


def rehearsal_lines(stats: RehearsalStats) -> list[str]:
    """Format the write and client statistics that the cluster gathered by following ZooKeeper, for `migrate verify`."""
    rows = [("writes rehearsed", "none yet")]
    if stats["writes"]:
        since = datetime.fromtimestamp(stats["since_ms"] / 1000, UTC)
        rows = [
            ("writes rehearsed", f"{stats['writes']} since {since:%Y-%m-%d %H:%M:%S} UTC"),
            ("peak write rate", f"{stats['peak_writes_per_second']} per second"),
            ("largest request", f"{stats['largest_request_bytes']} bytes, for {stats['largest_request_path']}"),
        ]
    clients = [f"{count} at {host}" for host, count in stats["clients_by_address"].items()]
    if more := stats["addresses"] - len(clients):
        clients.append(f"and {more} more addresses")
    if unknown := stats["clients_without_address"]:
        clients.append(f"{unknown} of unknown address (an old server tells it only if cons is in its whitelist)")
    rows.append(("clients", ", ".join(clients) or "none"))
    for each in stats["short_timeouts"]:
        where = f" at {each['address']}" if each["address"] else ""
        rows.append(("short timeout", f"{each['timeout_ms']} ms, session {each['session']}{where}"))
    return [f"{name + ':':18}{text}" for name, text in rows]
