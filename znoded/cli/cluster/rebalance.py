"""`znoded rebalance`: spreads client connections over the members. Rebalancing stops when the command exits."""

from __future__ import annotations

import socket
import time
from collections import Counter
from collections.abc import Collection
from typing import Any, Literal

import click

from znoded.admin.responses.clients import COUNT_CONNECTIONS, MOVE_CONNECTIONS, MemberConnections, MovedConnections
from znoded.cli.cluster.cluster_view import membership_of
from znoded.cli.cluster.rebalance_plan import Load, Plan, excess, shares
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.options import admin_options
from znoded.cli.output import json_option, print_json, print_line, print_table, warn
from znoded.cli.seconds import Seconds
from znoded.common.units import counted
from znoded.common.word_client import send_word

MAX_RATE = 500
#: The timeout of one request. It exceeds a member's waits for a read, for the other members and for reconnects.
STEP_TIMEOUT_S = 40.0
PROBE_TIMEOUT_S = 1.0
SESSIONS_SHOWN = 3

#: The rows of a `POST /rebalance/count` response, by member number.
Members = dict[int, MemberConnections]


class _Stopped(Exception):
    """Raised when the run stops before the connections are balanced. The message gives the reason."""


@click.command()
@click.argument("members", metavar="[MEMBER]...", nargs=-1, type=click.IntRange(0, 255))
@click.option(
    "--rate", type=click.IntRange(1, MAX_RATE), default=20, show_default=True, help="The most connections a second."
)
@click.option(
    "--tolerance",
    metavar="PERCENT",
    type=click.IntRange(0, 100),
    default=10,
    show_default=True,
    help="How far the members may differ, as a part of their mean.",
)
@click.option(
    "--time-limit",
    type=Seconds(0, min_open=True),
    default="10m",
    show_default=True,
    help="Begin no step after this time.",
)
@click.option(
    "--min-timeout",
    type=Seconds(0, 86_400),
    default="4s",  # a Java client may have used up a third of its timeout, and pauses for up to 2 s
    show_default=True,
    help="Move no session with a shorter timeout.",
)
@click.option("--spare-ephemerals", is_flag=True, help="Move no session that has ephemerals, such as a lock.")
@click.option("--dry-run", is_flag=True, help="Only show how many connections should leave each member.")
@json_option
@admin_options
def rebalance(
    admin: AdminClient,
    members: tuple[int, ...],
    rate: int,
    tolerance: int,
    time_limit: float,
    min_timeout: float,
    spare_ephemerals: bool,
    dry_run: bool,
    as_json: bool,
) -> int:
    """Spread client connections gradually over the members. Needs the operator token or the superuser.

    All members take part, or the given ones. Sessions are kept. Exits with 1 unless the connections end up balanced.
    """
    plan = Plan(tolerance / 100, rate, spare_ephemerals)
    run = _Run(admin, members, plan, time_limit, min_timeout)
    before, stopped = run.members, ""
    for each in before.values():
        if each["problem"]:
            warn(f"left out: {each['problem']}")
    try:
        if not dry_run:
            run.spread(shows_steps=not as_json)
    except (_Stopped, AdminError) as error:
        stopped = str(error)
    report = run.report(before)
    if as_json:
        print_json({**report, "dry_run": dry_run, "stopped": stopped or None})
    else:
        _print(report, dry_run)
    if stopped:
        warn(f"stopped: {stopped}")
    return 1 if stopped else 0


class _Run:
    """One run of `znoded rebalance`, which executes a `Plan`. `members` holds the latest connection counts."""

    def __init__(
        self, admin: AdminClient, only: Collection[int], plan: Plan, time_limit_s: float, min_timeout_s: float
    ) -> None:
        self._admin = admin
        self._only = set(only)
        self._rate = plan.max_step_size
        self._count_endpoint = COUNT_CONNECTIONS.with_query(f"min_timeout_ms={round(min_timeout_s * 1000)}")
        self._ends_s = time.monotonic() + time_limit_s
        self._plan = plan
        self._api_closed_count = 0
        self.members = self._count()

    def _count(self) -> Members:
        response = self._admin.json(self._count_endpoint, timeout_s=STEP_TIMEOUT_S)
        members = {row["member"]: row for row in response["members"]}
        if unknown := self._only - members.keys():
            raise AdminError(f"there is no member {min(unknown)}")
        return {number: row for number, row in members.items() if number in self._only or not self._only}

    def _excess(
        self, members: Members, kind: Literal["connections", "api_connections"] = "connections"
    ) -> dict[int, int]:
        counts = {number: count for number, row in members.items() if (count := row.get(kind)) is not None}
        return excess(counts, self._plan.tolerance)

    def spread(self, shows_steps: bool) -> None:
        """Close connections step by step until the members are balanced. Raises _Stopped or AdminError."""
        included = [number for number, row in self.members.items() if not row["problem"]]
        if len(included) < min(2, len(self.members)):
            raise _Stopped("fewer than two members can take part")
        if self._excess(self.members):
            self._refuse_silent_members()
        while step := self._plan.next_step(
            {each: Load(self.members[each]["connections"], self.members[each]["movable"]) for each in included}
        ):
            response = self._move({"sessions": list(step)}, len(step))
            self._plan.record_step(step, response["back"])
            self._recount(included)
            if missing := response["missing"]:
                named = ", ".join(missing[:SESSIONS_SHOWN])
                raise _Stopped(f"{counted(len(missing), 'session')} did not come back ({named}); check those clients")
            if shows_steps:
                counts = ", ".join(str(self.members[each]["connections"]) for each in included)
                warn(f"closed {counted(len(response['back']), 'connection')}; the members have {counts}")
        self._shed_api(included)
        if self._excess({each: self.members[each] for each in included}):
            raise _Stopped(self._why_uneven())

    def _refuse_silent_members(self) -> None:
        """Stop the rebalancing (raise _Stopped) if an unhealthy member has a client port that hangs or is unknown.

        A Kazoo client that reconnects there would wait for its whole session timeout. A port that refuses or closes
        connections is harmless.
        """
        if left_out := {number for number, row in self.members.items() if row["problem"]}:
            for member in membership_of(self._admin).members:
                if member.number in left_out and (member.address is None or _is_silent(member.address)):
                    raise _Stopped(
                        f"the client port of member {member.number} is silent or unknown, and a client that waits for "
                        "it may lose its session; if no client can, name the other members"
                    )

    def _shed_api(self, included: list[int]) -> None:
        """Close HTTP API connections at overloaded members, in one pass only, as reconnects cannot be tracked."""
        left = Counter(self._excess({each: self.members[each] for each in included}, "api_connections"))
        while step := shares(left, self._rate):
            left -= Counter(step)
            self._api_closed_count += self._move({"api_connections": step}, sum(step.values()))["api_connections"]
            self._recount(included)

    def _move(self, body: dict[str, object], count: int) -> MovedConnections:
        began_s, within_s = time.monotonic(), count / self._rate
        if began_s > self._ends_s:
            raise _Stopped("the time is over (--time-limit); run it again to go on")
        endpoint = MOVE_CONNECTIONS.with_query(f"within_ms={round(within_s * 1000)}")
        response = self._admin.json(endpoint, body, STEP_TIMEOUT_S)
        time.sleep(max(0.0, began_s + within_s - time.monotonic()))
        return response

    def _recount(self, included: list[int]) -> None:
        """Fetch the connection counts again. Raise _Stopped if an `included` member has failed or was removed.

        That member's clients are then reconnecting anyway, and the cluster is busy enough with them.
        """
        self.members = self._count()
        for number in included:
            if number not in self.members:
                raise _Stopped(f"member {number} was removed")
            if problem := self.members[number]["problem"]:
                raise _Stopped(problem)

    def _why_uneven(self) -> str:
        plan = self._plan
        if plan.closed_count and plan.bounced_count == plan.closed_count:
            return "the clients came back to the same member; they seem to know only its address"
        if plan.unreached:
            names = " or ".join(map(str, sorted(plan.unreached)))
            return f"no client went to member {names}; the clients seem not to know its address"
        return (
            "no more connections can be moved: their clients return to the same members, or are spared by "
            "--min-timeout or --spare-ephemerals"
        )

    def report(self, before: Members) -> dict[str, Any]:
        over, api_over = self._excess(before), self._excess(before, "api_connections")
        rows = [
            {
                "member": number,
                "before": row.get("connections"),
                "excess": over.get(number, 0),
                "after": (now := self.members.get(number, {"member": number, "problem": None})).get("connections"),
                "api_before": row.get("api_connections"),
                "api_excess": api_over.get(number, 0),
                "api_after": now.get("api_connections"),
                "problem": row["problem"] or now.get("problem"),
            }
            for number, row in before.items()
        ]
        closed = {"closed": self._plan.closed_count, "api_closed": self._api_closed_count}
        counted_count = sum(not row["problem"] for row in self.members.values())
        is_even = counted_count >= min(2, len(self.members)) and not self._excess(self.members)
        return {"members": rows, **closed, "even": is_even}


def _is_silent(address: tuple[str, int]) -> bool:
    try:
        send_word(address, b"ruok", PROBE_TIMEOUT_S)
    except OSError as error:
        return not isinstance(error, ConnectionError | socket.gaierror)
    return False


def _print(report: dict[str, Any], dry_run: bool) -> None:
    keys = ["before", "excess" if dry_run else "after"]
    if any(row["api_before"] for row in report["members"]):
        keys += [f"api_{key}" for key in keys]
    headings = [key.replace("_", " ").upper().replace("BEFORE", "NOW" if dry_run else "BEFORE") for key in keys]
    print_table(["MEMBER", *headings], ([row["member"], *(row[key] for key in keys)] for row in report["members"]))
    if dry_run:
        print_line("nothing was closed (--dry-run)")
    else:
        closed = counted(report["closed"], "connection")
        print_line(f"closed {closed}; the members are {'even' if report['even'] else 'not even'}")
        if report["api_closed"]:
            closed = counted(report["api_closed"], "connection")
            print_line(f"closed {closed} of the HTTP API, once; --dry-run shows in a minute whether they are even")
