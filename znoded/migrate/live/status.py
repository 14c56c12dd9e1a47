"""Builds a migration's status (the next step and its blockers), and masks paths that a caller may not see. No I/O."""

from __future__ import annotations

import ast
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from znoded.access.viewer import Viewer
from znoded.migrate.checks.named import RETIRE_OLD_SERVERS, Check, Problem, judge
from znoded.migrate.checks.old_ports import accepting
from znoded.migrate.checks.probe import UNIDENTIFIED
from znoded.migrate.checks.session_locator import Straggler
from znoded.migrate.checks.survey import Report, SurveyResult
from znoded.migrate.live.old_servers import retreat_targets
from znoded.tree.acl import SUPER
from znoded.tree.migration.state import Phase
from znoded.tree.paths import parent_of
from znoded.tree.tree import Tree
from znoded.tree.visibility import Visibility

SESSIONS_SHOWN = 100
GUESSABLE = "session passwords are ZooKeeper's, which are guessable from a session id, until znoded migrate finish"
_STEPS = {
    "none": "nothing: this cluster is not migrating",
    "follow": "wait until the cluster is linked to ZooKeeper's leader",
    "move": "give the remaining clients the cluster's addresses",
    "close": "restart the old servers one by one, the leader last, without client ports",
    "list-addresses": "list the old servers' client addresses in migrate.client_addresses",
    "cutover": "znoded migrate cutover",
    "retreat": "move the remaining clients back to ZooKeeper and stop the cluster; "
    "znoded migrate follow ends the retreat",
    "finish": f"{RETIRE_OLD_SERVERS}; when you need no way back, znoded migrate finish",
    "start-zookeeper": "start ZooKeeper from the export, without client ports; or znoded export --live --abort",
    "decide": "znoded migrate cutover --force keeps the cluster's data, znoded migrate follow --discard ZooKeeper's",
}
#: The step that fixes each check. While the cluster follows, the first failing check determines the next step.
_FIXED_BY = {
    Check.LINK: "follow",
    Check.RETREAT: "retreat",
    Check.SESSIONS: "move",
    Check.PORTS_CLOSED: "close",
    Check.PORTS_REACHABLE: "close",
    Check.ADDRESSES: "list-addresses",
}


@dataclass(slots=True)
class Status:
    """The response to GET /migration. `step` names the next step (a key of `_STEPS`), and `next` describes it."""

    phase: str
    zxid: int
    step: str = "none"
    next: str = _STEPS["none"]
    blockers: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    link: str = "down"
    link_address: str = ""
    lag_txns: int = 0
    sessions: int = 0
    sessions_elsewhere_count: int = 0
    sessions_elsewhere: list[str] = field(default_factory=list)
    #: Details of `sessions_elsewhere`, only for a caller who may read the tree.
    stragglers: list[Straggler] = field(default_factory=list)
    last_foreign_write_ms: int = 0
    open_ports: list[str] = field(default_factory=list)
    stray_writes: int = 0
    passwords_guessable: bool = False
    #: `blockers` by the name of their check, and the problems that the caller has waived.
    failed_checks: dict[str, list[str]] = field(default_factory=dict)
    waived_checks: dict[str, list[str]] = field(default_factory=dict)

    def add(self, problems: Iterable[Problem], waived: Collection[Check]) -> None:
        """Record `problems` as blocking the next step, unless `waived`. Add all problems of one check in one call."""
        judgement = judge(problems, waived)
        self.blockers += judgement.blockers
        self.failed_checks |= judgement.failed
        self.waived_checks |= judgement.waived


def status_of(tree: Tree, surveyed: SurveyResult | None, is_configured: bool, waived: Collection[Check]) -> Status:
    """Build the migration's status from `surveyed`, the members' reports, which is None if there was no migration."""
    migration = tree.migration
    status = Status(
        "none" if migration is None else migration.phase.name.lower(), tree.zxid, sessions=len(tree.sessions)
    )
    if migration is None or surveyed is None:
        if is_configured:
            status.warnings.append("[migrate] is set, but this cluster has finished its migration or was not new when "
                                   "it was set; only a cluster that is founded with it follows ZooKeeper")  # fmt: skip
        return status
    reports = surveyed.reports
    status.passwords_guessable, status.stray_writes = True, migration.stray_writes
    status.last_foreign_write_ms = migration.foreign_write_ms
    status.link = "up" if migration.is_up else "syncing" if migration.link else "down"
    status.warnings.append(GUESSABLE)
    if (leader := _leader(reports)) is not None:
        status.link_address, status.lag_txns = leader.link_address, leader.lag_txns
    if unconfigured := sorted(number for number, report in reports.items() if not report.is_configured):
        status.warnings.append(
            f"member {_join_numbers(unconfigured)} has no [migrate] zoo_cfg, and cannot link when it leads"
        )
    problems = problems_of(tree, surveyed)
    status.open_ports = sorted(accepting(_open_ports(reports)))
    if migration.phase is Phase.FOLLOWING:
        status.add((problem for problem in problems if "cutover" in problem.check.steps), waived)
        status.step = next((_FIXED_BY[each] for each in _FIXED_BY if each.label in status.failed_checks), "cutover")
        elsewhere = surveyed.strays.sessions
        status.sessions_elsewhere_count = len(elsewhere)
        status.sessions_elsewhere = [f"{each % (1 << 64):#x}" for each in sorted(elsewhere)[:SESSIONS_SHOWN]]
        status.open_ports = sorted(_open_ports(reports))
    elif migration.phase is Phase.FROZEN:
        status.step = "start-zookeeper"
        status.add([Problem(Check.LINK, _link_problem(leader))], ())
    elif migration.phase is Phase.DIVERGED:
        status.step = "decide"
        status.add((problem for problem in problems if problem.check is Check.DIVERGED), waived)
    else:
        status.step = "finish"
        status.add((problem for problem in problems if "finish" in problem.check.steps), waived)
        if migration.is_up:
            status.warnings.append("the old ensemble is still running")
    status.next = _STEPS[status.step]
    return status


def problems_of(tree: Tree, surveyed: SurveyResult) -> Iterator[Problem]:
    """Yield everything that could block any step of the migration, from its state and the members' reports."""
    migration, reports = tree.migration, surveyed.reports
    if migration is None:
        return
    if migration.phase is Phase.DIVERGED:
        yield Problem(Check.DIVERGED, migration.reason.decode(errors="replace"))
    elif not migration.is_up:
        yield Problem(Check.LINK, _link_problem(_leader(reports)))
    if migration.own_config is not None:
        yield Problem(Check.RETREAT, "/zookeeper/config shows ZooKeeper's servers")
    if elsewhere := surveyed.strays.sessions:
        counted = f"{len(elsewhere)} of {len(tree.sessions)} sessions"
        yield Problem(Check.SESSIONS, f"{counted} have no connection at the cluster")
    if migration.stray_writes:
        yield Problem(
            Check.STRAY_WRITES,
            f"ALARM: ZooKeeper took {migration.stray_writes} writes of clients after the cutover, which the cluster "
            "does not have; the log of the cluster's leader shows them",
        )
    if migration.phase is Phase.OWN and not migration.is_up and any(each.link_address for each in reports.values()):
        yield Problem(Check.STRAY_WRITES, "the old ensemble runs, and its writes since the cutover are not counted yet")
    yield from _port_problems(surveyed, migration.phase is Phase.OWN)
    yield from _retreat_problems(surveyed)
    if silent := sorted(surveyed.members - reports.keys()):
        yield Problem(Check.MEMBERS, f"member {_join_numbers(silent)} did not answer")


def _open_ports(reports: Mapping[int, Report]) -> dict[str, str]:
    """Merge the members' probes of ZooKeeper's ports into address -> finding. A successful connection has priority."""
    views = [(number, report.open_ports) for number, report in sorted(reports.items())]
    views += [(number, accepting(ports)) for number, ports in views]
    return {address: f"{text}, seen from member {number}" for number, ports in views for address, text in ports.items()}


def _port_problems(surveyed: SurveyResult, has_cut_over: bool) -> Iterator[Problem]:
    reports = surveyed.reports.values()
    ports = _open_ports(surveyed.reports)
    accepted = accepting(ports)
    for address, text in sorted(ports.items()):
        alarm = "ALARM: " if has_cut_over and not text.startswith(UNIDENTIFIED) else ""
        yield Problem(Check.PORTS_CLOSED if address in accepted else Check.PORTS_REACHABLE, f"{alarm}{address} {text}")
    known = sorted({address for report in reports for address in report.addresses_known})
    if len(known) < (needed := max(report.addresses_needed for report in reports)):
        yield Problem(
            Check.ADDRESSES,
            f"the old servers have at least {needed} client addresses, and only {len(known)} can be checked "
            f"({', '.join(known) or 'migrate.zoo_cfg gives none'}): list the others in migrate.client_addresses",
        )


def _retreat_problems(surveyed: SurveyResult) -> Iterator[Problem]:
    """Yield problems unless a majority of ZooKeeper's voters serves clients, so that clients can return to ZooKeeper.

    Curator clients replace their server list with those servers, so it must still work if one server fails.
    """
    candidates = [server for server in surveyed.servers if server.clients]
    wanted = [server for server in candidates if not server.is_observer] or candidates
    targets = {server.number for server in retreat_targets(candidates, surveyed.serving, surveyed.listed)}
    missing = [server.clients[0] for server in wanted if server.number not in targets]
    if 2 * len(missing) >= len(wanted):
        ports = _open_ports(surveyed.reports)
        for address in missing:
            found = ports.get(address, "is closed, or is this cluster's")
            yield Problem(Check.PORTS_OPEN, f"ZooKeeper's ensemble serves no clients at {address}, which {found}")


def _leader(reports: Mapping[int, Report]) -> Report | None:
    return next((report for report in reports.values() if report.leads), None)


def _link_problem(leader: Report | None) -> str:
    if leader is None:
        return "no link: the cluster has no leader"
    if not leader.is_configured:
        return f"no link: the cluster's leader, member {leader.member}, has no [migrate] zoo_cfg"
    return f"no link: {leader.link_problem or 'connecting'}"


def _join_numbers(numbers: list[int]) -> str:
    return ", ".join(map(str, numbers))


# ---- hidden paths

HIDDEN = "<hidden path>"
#: Matches a path from `quote_path`. `repr` uses double quotes only if the path contains a single quote.
_QUOTED_PATH = re.compile(r"""'/(?:[^'\\]|\\.)*'?|"/[^"']*'[^"]*"?""")


def without_hidden_paths(response: Any, tree: Tree, viewer: Viewer | None) -> Any:
    """Return a JSON-like `response` with the znode paths hidden that lie below a znode that `viewer` may not read.

    A `viewer` of None may read no znodes. The strings in `response` were built without knowing the caller, some by
    other members. So paths are found in them by the quotes that `quote_path` puts around a path.
    """
    if viewer and SUPER in viewer.identities:
        return response
    if isinstance(response, dict):
        return {key: without_hidden_paths(value, tree, viewer) for key, value in response.items()}
    if isinstance(response, list | tuple):
        return [without_hidden_paths(each, tree, viewer) for each in response]
    if isinstance(response, str):
        return _QUOTED_PATH.sub(lambda found: found[0] if _may_find(found[0], tree, viewer) else HIDDEN, response)
    return response


def _may_find(quoted: str, tree: Tree, viewer: Viewer | None) -> bool:
    """Return whether `viewer` may read all ancestors of a path, given as its repr. False if its parent is deleted."""
    with suppress(SyntaxError, ValueError):  # the message was truncated
        path = ast.literal_eval(quoted).encode()
        if viewer and parent_of(path) in tree.nodes:
            return Visibility(tree, viewer.identities).may_find(path)
    return False
