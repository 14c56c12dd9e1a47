"""What `znoded migrate run` prints before it begins, and when it is done."""

from __future__ import annotations

import difflib
import shlex
from collections.abc import Iterator
from pathlib import Path

from znoded.config.zookeeper_data import ASIDE, FENCE
from znoded.migrate.in_place.commands import Options
from znoded.migrate.in_place.edits import LOOPBACK
from znoded.migrate.in_place.member import Member
from znoded.migrate.in_place.plan import Plan, address_of
from znoded.migrate.in_place.ports import port_count
from znoded.migrate.in_place.round_trip import round_trips_s
from znoded.migrate.in_place.work_dir import Mark, WorkDir


def plan_lines(plan: Plan, options: Options) -> Iterator[str]:
    ports, offer = plan.ports, plan.offer
    clients = " and ".join(address_of(place, "*") for place in (offer.plain, offer.secure) if place)
    start = f"run: {options.start_command}" if options.start_command else "start the member without a supervisor"
    last_port = plan.first_port + port_count(len(plan.servers)) - 1
    yield f"server.{plan.server} of {len(plan.servers)} becomes member {plan.table['member']}"
    yield f"  configuration:  {plan.config_path}"
    yield f"  data:           {plan.data_dir}"
    if plan.log_dir:
        yield f"  log:            {plan.log_dir} (--log-dir)"
    yield f"  clients:        {clients}"
    yield f"  admin listener: {LOOPBACK}:{ports.admin}"
    yield f"  other machines: {ports.rendezvous} and {ports.peer} (each has two of {plan.first_port}-{last_port})"
    yield f"1. Meet the other machines, write the configuration, and {start}"
    yield f"2. Follow ZooKeeper and verify{'' if options.is_confirmed else '; ask before going on'}"
    yield f"3. In turn, the leader last: edit as below, and run: {options.restart_command or '--restart-command'}"
    yield "4. Open the client ports at the member, and wait until ZooKeeper has rejoined"
    yield f"5. Cut over, and run: {options.stop_command or '--stop-command'}"
    yield f"6. Move ZooKeeper's myid and data to *{ASIDE}*; version-2/{FENCE} keeps it from starting"
    for edit in plan.edits:
        yield from _difference(edit.path, edit.before, edit.after)
    yield from _client_lines(plan)
    yield from (f"note: {note}" for note in plan.notes)
    if options.start_command:
        yield f"note: the supervisor {plan.supervisor_needs}"
    else:
        yield "warning: without --start-command, nothing starts the member after a reboot or a crash"


def _client_lines(plan: Plan) -> Iterator[str]:
    yield "What changes for clients (docs/reference/compatibility.md has the whole list):"
    if plan.reads == "serializable":
        yield "  Reads stay serializable: local and possibly stale, as ZooKeeper's."
    elif len(plan.servers) == 1:
        yield "  Reads become linearizable, which costs no round trip with one server."
    else:
        yield "  Reads become linearizable: never stale, but each waits for a round trip between machines, and for the"
        yield "  end of a failover. --reads serializable, on every machine, keeps ZooKeeper's local reads."
        trips = (f"server.{server} {_round_trip_text(each)}" for server, each in round_trips_s(plan).items())
        yield f"  Round trip from here: {', '.join(trips)}."
    yield "  A persistent watch gets the events that it missed during a reconnect, and may get its last ones again."
    yield "  The high bits of a zxid no longer count elections. Every session is global. There is no JMX."


def _round_trip_text(measured_s: float | None) -> str:
    return "not measured (no answer)" if measured_s is None else f"{measured_s * 1000:.2f} ms"


def undo_lines(plan: Plan, work_dir: WorkDir) -> Iterator[str]:
    yield "1. After a cutover: stop ZooKeeper, set its data aside, freeze the cluster, export it, start ZooKeeper"
    yield "2. In turn, the leader last: make the edits below, close the member's client ports, restart ZooKeeper"
    yield f"3. Stop the member, and rename {work_dir.path}"
    for edit in plan.edits if work_dir.has(Mark.EDITING) else ():
        yield from _difference(edit.path, edit.after, edit.before)


def _difference(path: str, before: str, after: str) -> Iterator[str]:
    """Without context, which may have passwords."""
    for line in difflib.unified_diff(before.splitlines(), after.splitlines(), path, path, n=0, lineterm=""):
        yield "".join(filter(str.isprintable, line))


# ---- the closing lines


def done_lines(plan: Plan, member: Member, unused: list[str], is_finished: bool) -> Iterator[str]:
    """`unused` are the options whose commands were not run."""
    serve = f"znoded serve --config {shlex.quote(plan.config_path)}"
    if unused:
        yield f"Not run, because an earlier run had done that step: {', '.join(unused)}."
    if member.is_unsupervised:
        yield "NOT READY FOR A REBOOT: no supervisor runs the member, so nothing starts it after a reboot or a crash."
        yield f"  1. Install and enable a unit that runs: {serve}"
        yield "  2. Repeat this command with --start-command, which hands the member to that unit."
        yield "  3. Disable ZooKeeper's unit (systemctl disable zookeeper)."
    else:
        yield f"For a reboot, enable the member's unit (systemctl enable znoded), which runs: {serve}"
        yield "Disable ZooKeeper's unit (systemctl disable zookeeper)."
    yield f"The member's data is in {' and '.join(plan.member_directories)}; never move or delete a directory above it."
    if not is_finished:
        yield f"You can go back with --undo until you run: znoded migrate finish {member.admin_options}"


def undone_lines(plan: Plan, work_dir: Path, renamed: Path) -> Iterator[str]:
    """The log's directory has got the same suffix as the work directory."""
    left = [str(renamed), *([] if Path(plan.data_dir).is_relative_to(work_dir) else [plan.data_dir])]
    left += [plan.log_dir + renamed.name.removeprefix(work_dir.name)] if plan.log_dir else []
    yield "For a reboot, enable ZooKeeper's unit again (systemctl enable zookeeper)."
    yield "Disable the member's unit, if it has one (systemctl disable znoded)."
    yield f"When the undo has ended on every machine, you may delete {' and '.join(left)}."
