"""Rehearses a cutover: each member records which of ZooKeeper's writes it would have refused under its own limits.

The records never affect a write. They are bounded and in memory, so a restart, such as for a new configuration, resets
them. `survey.py` collects them from all members, and `judge_rehearsal` merges them. No I/O.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass
from typing import Any, NamedTuple

from znoded.admin.responses.migration import RehearsalStats, ShortTimeout, WriteLoad
from znoded.config import Config
from znoded.config.zoo_cfg import Translation
from znoded.jute.ops import Op
from znoded.jute.txns import Change, Txn
from znoded.migrate.checks.named import CHECKS, Check, Problem
from znoded.migrate.checks.refusals import RULES, Rules, request_bytes
from znoded.migrate.checks.settings import differences
from znoded.migrate.errors import quote_path
from znoded.tree.tree import Tree

#: Shorter session timeouts get a warning: a ZooKeeper leader restart pauses writes for up to 12 s, plus a reconnect.
SAFE_TIMEOUT_MS = 15_000
ADDRESSES_SHOWN = SESSIONS_SHOWN = 20


_NO_WRITES = WriteLoad(writes=0, since_ms=0, peak_writes_per_second=0, largest_request_bytes=0, largest_request_path="")


@dataclass(slots=True)
class Refusals:
    """How many of ZooKeeper's writes one of this member's limits would have refused, and the latest such write."""

    writes: int
    path: str
    zxid: int


class Rehearsal:
    """Records which of ZooKeeper's writes this member's limits would refuse. `service` has ZooKeeper's settings."""

    def __init__(self, tree: Tree, config: Config, service: Translation) -> None:
        self._tree, self._config, self._service = tree, config, service
        self._rules = Rules(config)
        self._load = _NO_WRITES.copy()
        self._refused: dict[str, Refusals] = {}
        self._zxid = self._second = self._writes_in_second = 0

    @property
    def largest_request_bytes(self) -> int:
        """The size of the largest request that ZooKeeper has been seen to accept."""
        return self._load["largest_request_bytes"]

    def note(self, txn: Txn, change: Change) -> None:
        """Count a ZooKeeper write, and record which limits would have refused it. Call this before it is applied."""
        if txn.op == Op.RECONFIG:
            return
        if txn.zxid != self._zxid:
            self._zxid = txn.zxid
            self._count(txn)
        for rule in self._rules.broken_by(self._tree, change, txn.session):
            self._refuse(rule, txn.zxid, change)

    def _count(self, txn: Txn) -> None:
        load, second = self._load, txn.time_ms // 1000
        load["writes"], load["since_ms"] = load["writes"] + 1, load["since_ms"] or txn.time_ms
        self._second, self._writes_in_second = second, self._writes_in_second + 1 if second == self._second else 1
        load["peak_writes_per_second"] = max(load["peak_writes_per_second"], self._writes_in_second)
        size_bytes = request_bytes(txn.op, txn.changes)
        if size_bytes > load["largest_request_bytes"]:
            load["largest_request_bytes"], load["largest_request_path"] = size_bytes, _path_of(txn.changes[0])
        if size_bytes > self._config.limits.frame_bytes:
            self._refuse("frame_bytes", txn.zxid, txn.changes[0])

    def _refuse(self, rule: str, zxid: int, change: Change) -> None:
        before = self._refused.get(rule, Refusals(0, "", 0))
        if before.zxid != zxid:  # a multi is one write
            self._refused[rule] = Refusals(before.writes + 1, _path_of(change), zxid)

    def report(self) -> dict[str, Any]:
        """Return ZooKeeper's write load, the writes that this member would refuse, and differing settings, for JSON."""
        found = list(differences(self._config, self._service, self._tree))
        return {
            "problems": [(each.check.label, each.text) for each in found if isinstance(each, Problem)],
            "notes": [each for each in found if isinstance(each, str)],
            "load": self._load.copy(),
            "refused": {rule: asdict(each) for rule, each in self._refused.items()},
            "connections_per_address": self._config.limits.connections_per_address,
            "connections": self._config.limits.connections,
        }


def _path_of(change: Change) -> str:
    return quote_path(path) if (path := getattr(change, "path", b"")) else "a session"


class Result(NamedTuple):
    """What would go wrong under the members' own settings after a cutover. `metrics` goes into the verify response."""

    problems: list[Problem]
    notes: list[str]
    metrics: RehearsalStats


def _merged(reports: Mapping[int, Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield the label and text of each problem and note once. Name the members that report it, unless all do."""
    reporters: dict[tuple[str, str], list[int]] = {}
    for member, report in sorted(reports.items()):
        for label, text in (*report["problems"], *(("", note) for note in report["notes"])):
            reporters.setdefault((label, text), []).append(member)
    for (label, text), members in reporters.items():
        yield label, text if len(members) == len(reports) else f"member {', '.join(map(str, members))}: {text}"


def judge_rehearsal(tree: Tree, reports: Mapping[int, Mapping[str, Any]], hosts: Mapping[int, str]) -> Result:
    """Merge the members' `reports` of what they would do differently from ZooKeeper, such as refuse a write.

    The result has the problems that block a cutover, harmless notes, and figures on load and clients. `hosts` maps
    session ids to client hosts.
    """
    texts = list(_merged(reports))
    problems = [Problem(CHECKS.get(label, Check.SETTINGS), text) for label, text in texts if label]
    notes = [text for label, text in texts if not label]
    refused = _most_refused(reports.values())
    for rule, each in refused.items():
        writes = f"{each['writes']} of ZooKeeper's writes would have been refused"
        last = f"the last: {each['path']} at zxid {each['zxid']:#x}"
        problems.append(Problem(Check.REHEARSAL, f"{writes} ({last}), because {RULES.get(rule, rule)}"))
    clients = Counter(hosts[session_id] for session_id in tree.sessions if session_id in hosts)
    problems += _connection_problems(clients, len(tree.sessions), reports)
    short = sorted((each.timeout_ms, each.id) for each in tree.sessions.values() if each.timeout_ms < SAFE_TIMEOUT_MS)
    named: list[ShortTimeout] = [
        {"session": f"{session_id % (1 << 64):#x}", "timeout_ms": timeout_ms, "address": hosts.get(session_id, "")}
        for timeout_ms, session_id in short[:SESSIONS_SHOWN]
    ]
    if short:
        notes.append(
            f"{len(short)} sessions have timeouts below {SAFE_TIMEOUT_MS} ms. A restart of ZooKeeper's leader can "
            "pause them for 12 s, and Java and Curator clients then give up their session: raise the timeouts first"
        )
    metrics: RehearsalStats = {
        **_merge_loads([report["load"] for report in reports.values()]),
        "refused": refused,
        "clients_by_address": dict(clients.most_common(ADDRESSES_SHOWN)),
        "addresses": len(clients),
        "clients_without_address": len(tree.sessions) - clients.total(),
        "short_timeouts": named,
        "short_timeouts_count": len(short),
    }
    return Result(problems, notes, metrics)


def _most_refused(reports: Iterable[Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """For each limit, return the figures of the member where it would have refused the most of ZooKeeper's writes.

    The worst case counts because any member may become the leader, whose limits then apply.
    """
    counts = [each for report in reports for each in report["refused"].items()]
    return dict(sorted(counts, key=lambda each: each[1]["writes"]))


def _merge_loads(loads: list[WriteLoad]) -> WriteLoad:
    """Merge the members' write statistics by maximum. Each has seen the same writes, but only since its own start."""
    loads = loads or [_NO_WRITES]
    largest = max(loads, key=lambda load: load["largest_request_bytes"])
    return max(loads, key=lambda load: load["writes"]) | {
        "peak_writes_per_second": max(load["peak_writes_per_second"] for load in loads),
        "largest_request_bytes": largest["largest_request_bytes"],
        "largest_request_path": largest["largest_request_path"],
    }


def _connection_problems(
    clients: Counter[str], sessions: int, reports: Mapping[int, Mapping[str, Any]]
) -> Iterator[Problem]:
    """Yield a problem if the clients exceed the members' combined connection limits, in total or from one host."""
    for key, groups in (("connections_per_address", clients.most_common(1)), ("connections", [("all", sessions)])):
        capacity = sum(report[key] or math.inf for report in reports.values()) or math.inf
        for host, count in groups:
            if count > capacity:
                who = f"there are {count} clients" if key == "connections" else f"{host} has {count} clients"
                yield Problem(Check.CONNECTIONS, f"{who}, and the members together take {capacity}: raise limits.{key}")
