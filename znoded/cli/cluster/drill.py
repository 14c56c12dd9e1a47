"""`znoded drill`: rehearses a failover on a running cluster, with clients that hold a lock and write continuously."""

from __future__ import annotations

import os
import secrets
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from http import HTTPStatus
from itertools import pairwise
from typing import Any

import click
from click.core import ParameterSource
from kazoo.exceptions import CancelledError
from kazoo.protocol.states import KazooState

from znoded.admin.responses.cluster import TRANSFER_LEADER
from znoded.cli.cluster.cluster_view import ClusterView, MemberView, fetch_metrics, fetch_view
from znoded.cli.cluster.probe import run_probe
from znoded.cli.cluster.status import why_unavailable
from znoded.cli.cluster.transfer_leader import TRANSFER_TIMEOUT_S
from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.connection.kazoo_errors import ERRORS, errors_for
from znoded.cli.connection.options import connection_options
from znoded.cli.connection.zk_client import Connection, checked_path
from znoded.cli.output import Coloured, json_option, print_json, print_line, print_table, session_text, warn
from znoded.cli.retries import Retrier
from znoded.cli.seconds import Seconds
from znoded.cli.subtree.paths import child_path
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.cli.subtree.walk import Walk
from znoded.cli.subtree.writer import Writer
from znoded.cli.subtree.writes import REFUSALS, Action, Plan, Write
from znoded.common.acl_rule import Use
from znoded.common.kazoo_types import KazooLike
from znoded.common.units import counted
from znoded.recipes.inheritance import Inheritance

WRITE_PAUSE_S = 0.01


def longest_gap_s(times_s: Iterable[float], start_s: float, end_s: float) -> float:
    """Return the longest gap between the write times `times_s` that overlaps the period from `start_s` to `end_s`."""
    times_s = sorted(times_s)
    last_before_s = max((each for each in times_s if each <= start_s), default=start_s)
    marks_s = [last_before_s, *(each for each in times_s if start_s < each < end_s), end_s]
    return max(later - earlier for earlier, later in pairwise(marks_s))


class DrillClient:
    """A session that holds a lock and writes continuously during a failover rehearsal. Its znodes are below `path`."""

    def __init__(self, connection: Connection, client: KazooLike, path: str, first_host: str) -> None:
        self._connection = connection
        self._client = client
        self._path = path
        self.first_host = first_host
        self.session_id: int = client.client_id[0]  # type: ignore[index]
        self.acknowledged_s: list[float] = []
        self.reconnects = 0
        self.has_expired = False
        self.lost_writes = False
        self.token = 0
        self._version = 0
        self._lock = client.Lock(f"{path}/lock", "drill holder")
        self._stopping = threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._successor_token = 0
        self._is_released = False
        self._was_overtaken = False
        self._handed_over = threading.Event()
        client.add_listener(self._state_changed)

    def start(self, rival: DrillClient) -> None:
        """Take a test lock, make the client `rival` wait for it, and start a thread that keeps writing a test znode."""
        result = self._connection.result
        result(self._client.create_async(f"{self._path}/counter", makepath=True))
        self._lock.acquire(timeout=self._connection.timeout_s)
        stat = result(self._client.exists_async(f"{self._lock.path}/{self._lock.node}"))
        self.token = stat.czxid  # type: ignore[union-attr]
        self._rival_lock = rival._client.Lock(self._lock.path, "drill waiter")
        threading.Thread(target=self._wait_for_lock, daemon=True).start()
        self._writer.start()

    def _state_changed(self, state: str) -> None:
        self.reconnects += state == KazooState.SUSPENDED
        self.has_expired |= state == KazooState.LOST

    def _write(self) -> None:
        while not self._stopping.wait(WRITE_PAUSE_S):
            with suppress(*ERRORS):
                version = self._connection.result(self._client.set_async(f"{self._path}/counter", b"")).version
                self.acknowledged_s.append(time.monotonic())
                self.lost_writes |= version <= self._version
                self._version = version

    def _wait_for_lock(self) -> None:
        lock = self._rival_lock
        with suppress(CancelledError, *ERRORS):
            lock.acquire()
            self._was_overtaken = not self._is_released
            self._successor_token = lock.client.retry(lock.client.exists, f"{lock.path}/{lock.node}").czxid
            self._handed_over.set()

    def stop(self) -> None:
        self._stopping.set()

    def check_lock(self) -> str:
        """Release the test lock, and check that it was never lost and passes to the next client. Return any fault."""
        node = f"{self._lock.path}/{self._lock.node}"
        try:
            stat = self._connection.result(self._client.exists_async(node))
            if stat is None or stat.czxid != self.token:
                return "lost"
            self._is_released = True
            self._connection.result(self._client.delete_async(node))
        except ERRORS:
            return "cannot be checked"
        if not self._handed_over.wait(self._connection.timeout_s):
            return "not passed on to the waiter"
        if self._was_overtaken:
            return "held twice"
        return "" if self._successor_token > self.token else "token did not grow"


WARM_UP_S = 0.5
#: Observation time beyond one session timeout. A new leader resets all timeouts, and expires sessions only on a tick.
EXPIRY_MARGIN_S = 3.0
FAILOVER_TIMEOUT_S = 60.0
EXPIRED_KEY = "stale_sessions_expired"


@click.command()
@click.option("--path", default="/", show_default=True, help="An existing znode to work below.")
@click.option(
    "--run", "command", metavar="COMMAND", help="Cause the failover by this shell command, not by a transfer."
)
@click.option(
    "--observe",
    "observe_s",
    metavar="SECONDS",
    type=Seconds(0.1, 3600),
    help="How long to watch after it.  [default: --timeout + 3]",
)
@click.option("--max-gap", "max_gap_s", metavar="SECONDS", type=Seconds(0), help="Fail above this write gap.")
@click.option("--probe", is_flag=True, help="No failover: take a lock regularly and export metrics.")
@click.option("--listen", metavar="HOST:PORT", default="127.0.0.1:9797", show_default=True, help="The probe's metrics.")
@click.option(
    "--interval",
    "interval_s",
    metavar="SECONDS",
    type=Seconds(0.01, 86_400),
    default=10.0,
    show_default=True,
    help="Between probes.",
)
@click.option("--count", type=click.IntRange(1), help="Exit after so many probes.")
@json_option
@connection_options
def drill(
    connection: Connection,
    path: str,
    command: str | None,
    observe_s: float | None,
    max_gap_s: float | None,
    probe: bool,
    listen: str,
    interval_s: float,
    count: int | None,
    as_json: bool,
) -> int:
    """Rehearse a failover with real sessions and locks, and report the write gap and whether a session expired.

    It transfers leadership, which needs the operator token or the superuser. It refuses a cluster without redundancy.
    """
    path = checked_path(path)
    _refuse_unused(probe)
    if probe:
        return run_probe(connection, path, listen, interval_s, count, as_json)
    admin = connection.admin
    before = fetch_view(connection, admin)
    leader = _require_redundancy(before)
    root, leftovers = child_path(path, f"znoded-drill-{secrets.token_hex(4)}"), list[str]()
    with _clients(connection, root, leftovers.append) as clients:
        time.sleep(WARM_UP_S)
        warn(f"{counted(len(clients), 'session')} hold locks and write; failing over from {leader.name}")
        start_s = time.monotonic()
        successor = _transfer(admin) if command is None else _fail_over(command, connection, admin, before, leader)
        observe_s = observe_s or connection.timeout_s + EXPIRY_MARGIN_S
        warn(f"{'no new leader' if successor is None else f'member {successor} leads'}; watching for {observe_s:g} s")
        time.sleep(observe_s)
        report = _report(clients, start_s, time.monotonic(), max_gap_s, successor)
    report |= {"previous_leader": leader.number, "expired_in_cluster": _expired_since(connection, before)}
    if as_json:
        print_json(report)
    else:
        _print(report)
    return int(not report["passed"] or bool(leftovers))


def _refuse_unused(probe: bool) -> None:
    """Reject options that need `--probe` if it is absent, and vice versa, so that forgetting it starts no failover."""
    context = click.get_current_context()
    unused = ("command", "observe_s", "max_gap_s") if probe else ("listen", "interval_s", "count")
    for option in context.command.params:
        if option.name in unused and context.get_parameter_source(option.name) is ParameterSource.COMMANDLINE:
            raise click.ClickException(f"{option.opts[0]} {'cannot be used with' if probe else 'needs'} --probe")


def _require_redundancy(view: ClusterView) -> MemberView:
    """Return the leader. Raise ClickException unless the cluster would keep its quorum without the leader."""
    voters = [member for member in view.members if member.is_voter]
    if view.has_only_proxies:
        raise click.ClickException("refusing the drill: --admin names a proxy; give the admin listener of a member")
    if view.leader is None:
        raise click.ClickException(f"refusing the drill: {why_unavailable(view)}")
    if view.is_changing:
        raise click.ClickException("refusing the drill: a membership change is in progress; retry after it")
    if view.spare_voters < 1:
        causes = [f"{member.name}: {member.problem}" for member in voters if member.problem]
        cause = "; ".join(causes) or f"it has {counted(len(voters), 'voter')} and needs 3"
        raise click.ClickException(f"refusing the drill: the cluster has no redundancy ({cause})")
    return view.leader


@contextmanager
def _clients(connection: Connection, root: str, on_leftover: Callable[[str], None]) -> Iterator[list[DrillClient]]:
    """Yield one running drill client per host. Their sessions and znodes are removed on exit, even after an error.

    If that fails, `on_leftover` is called with `root`.
    """
    hosts = connection.probed_addresses()
    with connection.open(hosts, writes=True) as client, errors_for(root):
        connection.require_same_cluster(client)
        acl = Inheritance(client, lambda send: connection.result(send())).for_missing(root, Use.VALUE)
        connection.result(client.create_async(root, acl=acl))
        try:
            with ExitStack() as stack:
                clients = []
                for number, host in enumerate(hosts):
                    session = stack.enter_context(connection.open(hosts[number:] + hosts[:number]))
                    session.default_acl = acl
                    clients.append(DrillClient(connection, session, f"{root}/{number}", str(host)))
                    stack.callback(clients[-1].stop)
                for number, each in enumerate(clients):
                    each.start(rival=clients[number - 1])
                yield clients
        finally:
            if not _remove(connection, client, root):
                warn(f"cleanup failed; remove the drill's znodes with: znoded rm -r {root}")
                on_leftover(root)


def _remove(connection: Connection, client: KazooLike, root: str) -> bool:
    """Delete the drill's znodes, and return whether all are gone."""
    with suppress(click.ClickException, *ERRORS):
        tree = LiveTree(connection, client)
        writes = [Write(Action.DELETE, znode, REFUSALS) for znode, _ in Walk(tree, root)]
        writer = Writer(tree, Plan(tuple(reversed(writes)), repeats=0))
        writer.run("cleaning up")
        return not writer.warn_of_skipped(missing_is_done=True)
    return False


def _transfer(admin: AdminClient) -> int | None:
    """Transfer leadership, and return the new leader's number, or None on a timeout."""
    try:
        return admin.json(TRANSFER_LEADER, timeout_s=TRANSFER_TIMEOUT_S)["leader"]
    except AdminError as error:
        if error.status != HTTPStatus.GATEWAY_TIMEOUT:
            raise
        return None


def _fail_over(
    command: str, connection: Connection, admin: AdminClient, view: ClusterView, leader: MemberView
) -> int | None:
    """Run the user's command that causes a failover, and wait for a new leader. Return its number; None on a timeout.

    Client ports are polled too, because the command may stop the member that serves `admin`.
    """
    named = {"ZNODED_LEADER": str(leader.number), "ZNODED_LEADER_HOST": leader.address[0] if leader.address else ""}
    done = subprocess.run(command, shell=True, env=os.environ | named, stdout=sys.stderr, check=False)
    if done.returncode:
        raise click.ClickException(f"the command of --run exited with status {done.returncode}")
    retrier = Retrier(timeout_s=FAILOVER_TIMEOUT_S)
    while True:
        for member in view.members:
            with suppress(OSError):
                is_other = member is not leader
                if (
                    is_other
                    and member.address
                    and fetch_metrics(connection, member.address).get("server_state") == "leader"
                ):
                    return member.number
        with suppress(AdminError):
            if (now := fetch_view(connection, admin).leader) and now.number != leader.number:
                return now.number
        if not retrier.pause():
            return None


def _expired_since(connection: Connection, before: ClusterView) -> int | None:
    """Return how many sessions of any client have expired since `before`, or None if no member reports that."""
    counts = []
    for member in before.members:
        earlier = member.count(EXPIRED_KEY)
        if earlier is not None and member.address:
            with suppress(OSError, KeyError):
                counts.append(int(fetch_metrics(connection, member.address)[EXPIRED_KEY]) - earlier)
    return max(0, *counts) if counts else None


def _report(
    clients: Sequence[DrillClient], start_s: float, end_s: float, max_gap_s: float | None, successor: int | None
) -> dict[str, Any]:
    for client in clients:
        client.stop()
    sessions: list[dict[str, Any]] = [
        {
            "session": session_text(client.session_id),
            "first_host": client.first_host,
            "writes": len(client.acknowledged_s),
            "write_gap_s": round(longest_gap_s(client.acknowledged_s, start_s, end_s), 3),
            "reconnects": client.reconnects,
            "expired": client.has_expired,
            "lock_problem": client.check_lock() or None,
        }
        for client in clients
    ]
    gap_s = longest_gap_s((each for client in clients for each in client.acknowledged_s), start_s, end_s)
    checks = {
        "leadership did not move": successor is None,
        "a session expired": any(each["expired"] for each in sessions),
        "a lock failed": any(each["lock_problem"] for each in sessions),
        "an acknowledged write was lost": any(client.lost_writes for client in clients),
        "writes did not resume": any(max(client.acknowledged_s, default=0) <= start_s for client in clients),
        "the write gap is above --max-gap": max_gap_s is not None and gap_s > max_gap_s,
    }
    problems = [problem for problem, has_happened in checks.items() if has_happened]
    return {
        "passed": not problems,
        "problems": problems,
        "leader": successor,
        "write_gap_s": round(gap_s, 3),
        "sessions": sessions,
    }


def _print(report: dict[str, Any]) -> None:
    sessions, in_cluster = report["sessions"], report["expired_in_cluster"]
    rows = (
        (
            *(each[key] for key in ("session", "first_host", "writes")),
            f"{each['write_gap_s']:.3f} s",
            each["reconnects"],
            Coloured("expired", "red") if each["expired"] else "alive",
            Coloured(each["lock_problem"], "red") if each["lock_problem"] else "kept",
        )
        for each in sessions
    )
    print_table(("SESSION", "FIRST HOST", "WRITES", "WRITE GAP", "RECONNECTS", "STATE", "LOCK"), rows)
    if report["leader"] is not None:
        print_line(f"leader: member {report['previous_leader']} -> member {report['leader']}")
    print_line(f"write gap: {report['write_gap_s']:.3f} s")
    others = "unknown" if in_cluster is None else in_cluster
    print_line(f"sessions expired: {sum(each['expired'] for each in sessions)} of the drill's, {others} in the cluster")
    if report["passed"]:
        print_line("passed", "green")
    else:
        print_line(f"failed: {'; '.join(report['problems'])}", "red")
