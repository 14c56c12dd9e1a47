"""`znoded migrate`: the steps of a live migration from ZooKeeper, through any member's admin listener."""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Any
from urllib.parse import urlencode

import click

from znoded.cli.connection.admin_client import AdminClient, AdminError, admin_options
from znoded.cli.seconds import Seconds
from znoded.migrate.checks.named import CHECKS, RETIRE_OLD_SERVERS, lines_of
from znoded.platforms import require_linux

#: A step may walk a large tree, or wait for a lock-delay.
STEP_TIMEOUT_S = 300.0
#: A verification reads the whole tree from every old server.
VERIFY_TIMEOUT_S = 3 * 3600.0
SESSIONS_SHOWN = 10

_json_option = click.option("--json", "as_json", is_flag=True, help="Print the member's answer as JSON.")
waive_option = click.option(
    "--waive",
    multiple=True,
    type=click.Choice(list(CHECKS)),
    metavar="CHECK",
    help="Go on although this check fails. A refusal shows the name in brackets. Repeatable.",
)


def ask(
    admin: AdminClient, method: str, step: str = "", body: dict[str, object] | None = None, waive: Sequence[str] = ()
) -> Any:
    """The answer of /migration/STEP. A refusal is shown without the URL. Raises click.ClickException."""
    path = f"/migration/{step}".rstrip("/")
    if waive and method == "GET":
        path += f"?{urlencode({'waive': waive}, doseq=True)}"
    elif waive:
        body = {**(body or {}), "waive": list(waive)}
    try:
        return admin.json(method, path, body, VERIFY_TIMEOUT_S if step == "verify" else STEP_TIMEOUT_S)
    except AdminError as error:
        if error.status == HTTPStatus.CONFLICT:
            raise click.ClickException(error.message.partition(f" answers {error.status}: ")[2]) from error
        raise


def take_step(admin: AdminClient, step: str, waive: Sequence[str], **switches: object) -> Any:
    """The answer of a step, after printing the problems that it passed over. Raises click.ClickException."""
    told = ask(admin, "POST", step, switches, waive)
    for line in _waived(told):
        click.echo(f"waived: {line}")
    return told


def _failed(told: dict[str, Any], plain: str) -> list[str]:
    """A member of version 0.3 names no checks."""
    return lines_of(told.get("failed_checks", {})) or told[plain]


def _waived(told: dict[str, Any]) -> list[str]:
    return lines_of(told.get("waived_checks", {}))


@click.group()
def migrate() -> None:
    """Take over from a running ZooKeeper ensemble, keeping its sessions and locks.

    `run` does it all, on ZooKeeper's own machines. The other commands are single steps, for a cluster that was founded
    with [migrate] zoo_cfg; `status` names the next one.
    """


@migrate.command()
@click.option("--zoo-cfg", metavar="FILE", required=True, help="The zoo.cfg of this machine's ZooKeeper.")
@click.option("--restart-command", metavar="COMMAND", help="Restarts that ZooKeeper, or starts it, and returns.")
@click.option("--stop-command", metavar="COMMAND", help="Stops that ZooKeeper.")
@click.option(
    "--start-command",
    metavar="COMMAND",
    help="Makes your supervisor run: znoded serve --config $ZNODED_MEMBER_CONFIG. "
    "Without it, the member outlives this command, but not a reboot; repeat the command with it later.",
)
@click.option("--dry-run", is_flag=True, help="Print the plan and the edits, and change nothing.")
@click.option("--yes", is_flag=True, help="Do not ask before the first restart.")
@click.option("--undo", is_flag=True, help="Give ZooKeeper its files, its ports and all writes back.")
@waive_option
@click.option(
    "--config", metavar="FILE", help="Where to write the member's configuration.  [default: in dataDir/znoded]"
)
@click.option("--data-dir", metavar="DIRECTORY", help="The member's data directory.  [default: dataDir/znoded/data]")
@click.option(
    "--log-dir",
    metavar="DIRECTORY",
    help="The member's write-ahead log goes in DIRECTORY/znoded-log; name its data directory to keep the log in that.  "
    "[default: dataLogDir, if there is one]",
)
@click.option(
    "--reads",
    type=click.Choice(["linearizable", "serializable"]),
    help="How this machine answers reads: never stale, for a round trip between machines; or locally, as ZooKeeper "
    "does.  [default: linearizable]",
)
@click.option(
    "--user", metavar="NAME", help="Who owns the member's files, if root runs this.  [default: dataDir's owner]"
)
@click.option(
    "--first-port",
    metavar="PORT",
    type=click.IntRange(1, 65535),
    help="The first of the ports to choose from, 16 for each server. The same on every machine.  [default: 7800]",
)
@click.option(
    "--command-timeout",
    type=Seconds(0, min_open=True),
    default=120,
    show_default=True,
    help="For each of your commands, and again for its effect.",
)
def run(
    zoo_cfg: str,
    restart_command: str | None,
    stop_command: str | None,
    start_command: str | None,
    dry_run: bool,
    yes: bool,
    undo: bool,
    waive: tuple[str, ...],
    command_timeout: float,
    **choices: Any,
) -> int:
    """Replace ZooKeeper on its own machines and ports. Run it on every machine of the ensemble.

    After a crash or an error, the same command goes on where it was.
    """
    require_linux("znoded migrate run")  # it finds processes in /proc
    from znoded.migrate.in_place.commands import Options  # these load the server, which the other commands do not need
    from znoded.migrate.in_place.start import Choices, run_migration

    if not dry_run and (restart_command is None or stop_command is None):
        raise click.UsageError("--restart-command and --stop-command are needed, except for --dry-run")
    options = Options(restart_command or "", stop_command or "", start_command, command_timeout, waive, yes, undo)
    return run_migration(zoo_cfg, Choices(**choices), options, dry_run)


@migrate.command()
@_json_option
@waive_option
@admin_options
def status(admin: AdminClient, as_json: bool, waive: tuple[str, ...]) -> None:
    """Show the phase, the next step and what blocks it."""
    told = ask(admin, "GET", waive=waive)
    click.echo(json.dumps(told, indent=2) if as_json else "\n".join(_status_lines(told)))


def _status_lines(told: dict[str, Any]) -> list[str]:
    rows = [("phase", told["phase"]), ("zxid", f"{told['zxid']:#x}")]
    if told["phase"] != "none":
        rows.append(("link", f"{told['link']} {told['link_address']}".strip()))
    if told["phase"] == "following":
        count, shown = told["sessions_elsewhere_count"], told["sessions_elsewhere"][:SESSIONS_SHOWN]
        ids = f": {' '.join(shown)}{' ...' if count > len(shown) else ''}" if shown else ""
        written = datetime.fromtimestamp(told["last_foreign_write_ms"] / 1000, UTC)
        rows += [
            ("lag", f"{told['lag_txns']} txns"),
            ("sessions", f"{told['sessions'] - count} at the cluster, {count} elsewhere{ids}"),
            (
                "last foreign write",
                f"{written:%Y-%m-%d %H:%M:%S} UTC" if told["last_foreign_write_ms"] else "none seen",
            ),
            ("open old ports", ", ".join(told["open_ports"]) or "none"),
        ]
    stragglers = told.get("stragglers", [])[:SESSIONS_SHOWN]
    rows += [("straggler", _straggler_text(each)) for each in stragglers]
    rows.append(("next step", told["next"]))
    rows += [("blocked by", line) for line in _failed(told, "blockers")]
    rows += [("waived", line) for line in _waived(told)] + [("warning", line) for line in told["warnings"]]
    return [f"{name + ':':20}{text}" for name, text in rows]


def _straggler_text(straggler: dict[str, Any]) -> str:
    """Clients choose the paths, so those are quoted."""
    parts = [f"{straggler['session']} from {straggler['address'] or 'an unknown address'}"]
    if straggler["connected_at"]:
        parts.append(f"connected at {straggler['connected_at']}")
    elif straggler["opened_at"]:
        parts.append(f"opened at {straggler['opened_at']}")
    count, paths = straggler["ephemerals_count"], [repr(path[:200]) for path in straggler["ephemerals"]]
    shown = f": {' '.join(paths)}{' ...' if count > len(paths) else ''}" if paths else ""
    return ", ".join([*parts, f"{count} ephemerals{shown}"])


@migrate.command()
@_json_option
@waive_option
@admin_options
def verify(admin: AdminClient, as_json: bool, waive: tuple[str, ...]) -> int:
    """Compare the tree with ZooKeeper's digest, and every member's settings with ZooKeeper's and its writes."""
    told = ask(admin, "GET", "verify", waive=waive)
    click.echo(json.dumps(told, indent=2) if as_json else "\n".join(verdict_lines(told)))
    return 1 if told["problems"] else 0


def verdict_lines(told: dict[str, Any]) -> list[str]:
    """The answer of a verification."""
    lines = [f"{told['znodes']} znodes at zxid {told['zxid']:#x}; digest: {told['digest']}"]
    lines += rehearsal_lines(told["rehearsal"]) if told.get("rehearsal") else []
    lines += [f"problem: {line}" for line in _failed(told, "problems")]
    lines += [f"waived: {line}" for line in _waived(told)] + [f"note: {line}" for line in told["notes"]]
    return [*lines, "verification failed" if told["problems"] else "verification passed"]


def rehearsal_lines(seen: dict[str, Any]) -> list[str]:
    """The figures in the `rehearsal` of a verification."""
    rows = [("writes rehearsed", "none yet")]
    if seen["writes"]:
        since = datetime.fromtimestamp(seen["since_ms"] / 1000, UTC)
        rows = [
            ("writes rehearsed", f"{seen['writes']} since {since:%Y-%m-%d %H:%M:%S} UTC"),
            ("peak write rate", f"{seen['peak_writes_per_second']} per second"),
            ("largest request", f"{seen['largest_request_bytes']} bytes, for {seen['largest_request_path']}"),
        ]
    clients = [f"{count} at {host}" for host, count in seen["clients_by_address"].items()]
    if more := seen["addresses"] - len(clients):
        clients.append(f"and {more} more addresses")
    if unknown := seen["clients_without_address"]:
        clients.append(f"{unknown} of unknown address (an old server tells it only if cons is in its whitelist)")
    rows.append(("clients", ", ".join(clients) or "none"))
    for each in seen["short_timeouts"]:
        where = f" at {each['address']}" if each["address"] else ""
        rows.append(("short timeout", f"{each['timeout_ms']} ms, session {each['session']}{where}"))
    return [f"{name + ':':18}{text}" for name, text in rows]


@migrate.command()
@click.option("--force", is_flag=True, help="Skip the checks. Without a link, writes that only ZooKeeper has are lost.")
@waive_option
@admin_options
def cutover(admin: AdminClient, force: bool, waive: tuple[str, ...]) -> None:
    """Let the cluster order the writes from now on."""
    told = take_step(admin, "cutover", waive, force=force)
    click.echo(f"the cluster orders the writes now, at zxid {told['zxid']:#x}; the switch took {told['took_ms']} ms")
    click.echo(f"ZooKeeper would still take writes: {RETIRE_OLD_SERVERS}.")


@migrate.command()
@waive_option
@admin_options
def retreat(admin: AdminClient, waive: tuple[str, ...]) -> None:
    """Before the cutover: send Curator clients back to ZooKeeper. Open its client ports first."""
    told = take_step(admin, "retreat", waive)
    click.echo(
        f"/zookeeper/config shows {','.join(told['addresses'])}; all clients of the cluster are made to reconnect"
    )
    click.echo("Curator goes there by itself. Give other clients these addresses, then stop the cluster.")


@migrate.command()
@click.option("--discard", is_flag=True, help="Replace the cluster's tree by ZooKeeper's, after they have diverged.")
@waive_option
@admin_options
def follow(admin: AdminClient, discard: bool, waive: tuple[str, ...]) -> None:
    """End a retreat, or with --discard follow ZooKeeper again after a divergence."""
    take_step(admin, "follow", waive, discard=discard)
    click.echo(
        "the cluster loads ZooKeeper's tree and follows it"
        if discard
        else "/zookeeper/config shows the cluster's members"
    )


@migrate.command()
@waive_option
@admin_options
def finish(admin: AdminClient, waive: tuple[str, ...]) -> None:
    """End the migration. New sessions get secret passwords, which ZooKeeper would not accept."""
    take_step(admin, "finish", waive)
    click.echo("the migration is finished: new sessions get secret passwords; existing ones keep theirs until they end")
    click.echo("Remove [migrate] from the members' configuration.")
