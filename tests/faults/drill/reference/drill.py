"""Takes zones away from a Kazoo scheduler and from an asyncio one, and deposes each at the end of its turn."""

from __future__ import annotations

import json
import signal
import sqlite3
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import product
from pathlib import Path

from kazoo.client import KazooClient

from tests.faults.drill.faults import chance
from tests.faults.drill.reference.deployment import SESSION_TIMEOUT_S, VOTERS, Deployment, started_kazoo
from tests.faults.drill.reference.history import Event, check_one_leader, check_writes
from tests.faults.drill.reference.programs import BATCH, CONTENDERS, DATABASE, ELECTION, PAUSE_S, RUNS, TENANT
from tests.support.server_process import ROOT, ServerProcess
from tests.support.waiting import wait_until
from znoded.fencing import FencingGuard
from znoded.testing.reaper import spawn

WRITES_PER_SECOND = 50
POLICY = {"writes_per_second": WRITES_PER_SECOND, "roles": {"writer": ["x509:CN=app"]}}
FAULTS = {"dead": ServerProcess.kill, "silent": ServerProcess.pause}
OUTAGE_S = 35.0
GOAL_S = 5.0
#: A zone stays away for this long beside a quorum, so that a session that does not find its way back expires.
DEGRADED_S = SESSION_TIMEOUT_S + 3


class Program:
    """Runs one of `programs` as a process, connected through the proxies."""

    def __init__(self, deployment: Deployment, kind: str) -> None:
        self.kind = kind
        self._output = deployment.directory / f"{kind}.events"
        self._events: list[Event] = []
        hosts = ",".join(proxy.api_hosts if kind == "asyncio" else proxy.hosts for proxy in deployment.proxies)
        command = [
            sys.executable,
            "-m",
            "tests.faults.drill.reference.programs",
            kind,
            str(deployment.directory),
            hosts,
        ]
        with self._output.open("wb") as output, self._output.with_suffix(".log").open("wb") as log:
            self.process = spawn(command, cwd=ROOT, stdout=output, stderr=log)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def events(self) -> list[Event]:
        assert self.process.poll() is None, f"the {self.kind} program exited; see {self.kind}.log"
        lines = self._output.read_text().split("\n")[len(self._events) : -1]
        self._events += [Event(*json.loads(line)) for line in lines]
        return self._events

    def first(self, since_s: float, *whats: str) -> Event:
        """Wait for the first such event that began after `since_s`."""
        return wait_until(
            lambda: next((each for each in self.events() if each.began_s > since_s and each.what in whats), None),
            f"the {self.kind} contender reported none of {whats}",
            min_pause_s=PAUSE_S,
        )

    def works(self, since_s: float, token: int) -> float:
        """Return when it had first been safe and written to both stores after `since_s`. Fail without this token."""
        for store in "database", "tree":
            event = self.first(since_s, f"{store} accepted", f"{store} refused", "lost")
            assert event[:2] == (f"{store} accepted", token), f"the {self.kind} scheduler lost token {token}: {event}"
            since_s = event.began_s
        return event.ended_s


@contextmanager
def operator(deployment: Deployment) -> Iterator[KazooClient]:
    with closing(
        started_kazoo(deployment.directory, "admin", ",".join(each.hosts for each in deployment.voters))
    ) as client:
        try:
            yield client
        finally:
            client.stop()


def count_contenders(client: KazooClient) -> int:
    stats = [client.exists(f"{ELECTION}/{name}") for name in client.get_children(ELECTION)]
    return len({stat.ephemeralOwner for stat in stats if stat})


def settle(deployment: Deployment) -> list[str]:
    """Wait for all servers, both contenders and a tenant at its rate. Return the zones, the leader's first."""
    deployment.bring_all_up()
    with operator(deployment) as client:
        wait_until(lambda: count_contenders(client) == len(CONTENDERS), "a contender is not in the queue")
    enough = deployment.throttled() + WRITES_PER_SECOND
    wait_until(lambda: deployment.throttled() > enough, "the tenant is not at its rate", min_pause_s=0.5)
    leading = deployment.leader_zone()
    return [leading, *sorted({*VOTERS.values()} - {leading})]


def lose_zones(deployment: Deployment, scheduler: Program, token: int, fault: str, zones: list[str]) -> float:
    """Lose one zone, or two of which the first returns. Return the time from the quorum to the scheduler's write."""
    for server in deployment.in_zones(*zones):
        FAULTS[fault](server)
    lost_s = since_s = time.monotonic()
    cause = "the loss"
    if len(zones) > 1:
        time.sleep(OUTAGE_S)
        late = {event.what for event in scheduler.events() if event.began_s > lost_s + SESSION_TIMEOUT_S}
        assert late == {"jeopardy"}, f"without a quorum, the {scheduler.kind} scheduler reported {late or 'nothing'}"
        since_s, cause = time.monotonic(), f"the return of {zones[0]}"
        deployment.bring_up(zones[0])
    quorum_s = deployment.wait_for_quorum()
    delay_s = scheduler.works(since_s, token) - quorum_s
    print(
        f"{scheduler.kind}, zone {' and '.join(zones)} {fault}: quorum {quorum_s - since_s:.1f} s after {cause}, "
        f"first write {delay_s:.1f} s after the quorum, token {token}{' (goal missed)' if delay_s > GOAL_S else ''}",
        flush=True,
    )
    scheduler.works(quorum_s + DEGRADED_S, token)
    return delay_s


def depose(scheduler: Program, successor: Program) -> int:
    """Freeze the scheduler until its successor has written, and let it write then. Return the successor's token."""
    since_s = time.monotonic()
    scheduler.process.send_signal(signal.SIGUSR1)
    frozen = scheduler.first(since_s, "frozen")
    token = successor.first(since_s, "tree accepted").token
    scheduler.process.send_signal(signal.SIGCONT)
    for store in "database", "tree":
        event = scheduler.first(frozen.ended_s, f"{store} accepted", f"{store} refused")
        assert event[:2] == (f"{store} refused", frozen.token), f"a stale write was accepted: {event}"
    print(f"{scheduler.kind}, deposed by token {token}: the database and the tree refused {frozen.token}", flush=True)
    return token


def drill_reference(directory: Path) -> bool:
    """Run the whole drill, and return whether every time met the goal. Raises AssertionError."""
    with ExitStack() as stack:
        database = stack.enter_context(closing(sqlite3.connect(directory / DATABASE)))
        with database:
            FencingGuard().create_table(database)
            database.execute("CREATE TABLE runs (token INTEGER)")
        deployment = stack.enter_context(closing(Deployment(directory)))
        deployment.bring_all_up()
        with operator(deployment) as client:
            for path in ELECTION, RUNS, BATCH:
                client.ensure_path(path)
            client.create(f"/zookeeper/tenants/{TENANT}", json.dumps(POLICY).encode(), makepath=True)

        def start(kind: str) -> Program:
            return stack.enter_context(closing(Program(deployment, kind)))

        start("batch")
        kinds = chance.sample(list(CONTENDERS), len(CONTENDERS))
        scheduler = start(kinds[0])
        token = scheduler.first(0, "tree accepted").token
        standby = start(kinds[1])
        # Places in the result of `settle`: the leader's zone is lost with either other one, and either returns.
        pairs = chance.sample([(0, 1), (1, 0), (0, 2), (2, 0)], 4)
        delays_s = []
        for _ in kinds:
            # Each loss leaves one proxy, in the new leader's zone. So the next one takes the scheduler's proxy.
            for count, fault in product((1, 2), FAULTS):
                zones = settle(deployment)
                lost = zones[:1] if count == 1 else [zones[place] for place in pairs.pop()]
                delays_s.append(lose_zones(deployment, scheduler, token, fault, lost))
            settle(deployment)
            token = depose(scheduler, standby)
            scheduler, standby = standby, scheduler
        check_history(deployment, database, scheduler.events() + standby.events())
    missed = sum(delay_s > GOAL_S for delay_s in delays_s)
    print(f"slowest first write {max(delays_s):.1f} s; {missed} of {len(delays_s)} missed the goal of {GOAL_S:g} s")
    return not missed


def check_history(deployment: Deployment, database: sqlite3.Connection, events: list[Event]) -> None:
    check_one_leader(events)
    rows = [token for (token,) in database.execute("SELECT token FROM runs ORDER BY rowid")]
    check_writes(events, "database", rows)
    with operator(deployment) as client:
        names = sorted((name.split("-") for name in client.get_children(RUNS)), key=lambda parts: parts[1])
    check_writes(events, "tree", [int(token) for token, _ in names])
    print(f"{len(rows)} rows and {len(names)} znodes: none stale, none lost, never two safe leaders")
