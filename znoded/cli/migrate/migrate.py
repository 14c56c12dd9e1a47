"""`znoded migrate`: the steps of a live migration from ZooKeeper, through any member's admin listener."""

from __future__ import annotations

from datetime import UTC, datetime

import click

from znoded.admin.responses.migration import (
    CUTOVER,
    FINISH,
    FOLLOW,
    RETREAT,
    STATUS,
    VERIFY,
    MigrationStatus,
    StragglerRow,
)
from znoded.cli.migrate.client import (
    MigrationClient,
    failed_lines,
    migration_options,
    report,
    verdict_lines,
    waived_lines,
)
from znoded.cli.migrate.run import run
from znoded.migrate.checks.named import RETIRE_OLD_SERVERS

SESSIONS_SHOWN = 10


@click.group()
def migrate() -> None:
    """Take over from a running ZooKeeper ensemble, keeping its sessions and locks.

    `run` does it all, on ZooKeeper's own machines. The other commands are single steps, for a cluster that was
    bootstrapped with [migrate] zoo_cfg; `status` names the next one.
    """


migrate.add_command(run)


@migrate.command()
@migration_options
def status(admin: MigrationClient, as_json: bool, waive: tuple[str, ...]) -> None:
    """Show the phase, the next step and what blocks it."""
    response = admin.request(STATUS, waive=waive)
    report(response, as_json, *_status_lines(response))


def _status_lines(response: MigrationStatus) -> list[str]:
    rows = [("phase", response["phase"]), ("zxid", f"{response['zxid']:#x}")]
    if response["phase"] != "none":
        rows.append(("link", f"{response['link']} {response['link_address']}".strip()))
    if response["phase"] == "following":
        count, shown = response["sessions_elsewhere_count"], response["sessions_elsewhere"][:SESSIONS_SHOWN]
        ids = f": {' '.join(shown)}{' ...' if count > len(shown) else ''}" if shown else ""
        written = datetime.fromtimestamp(response["last_foreign_write_ms"] / 1000, UTC)
        rows += [
            ("lag", f"{response['lag_txns']} txns"),
            ("sessions", f"{response['sessions'] - count} at the cluster, {count} elsewhere{ids}"),
            (
                "last foreign write",
                f"{written:%Y-%m-%d %H:%M:%S} UTC" if response["last_foreign_write_ms"] else "none seen",
            ),
            ("open old ports", ", ".join(response["open_ports"]) or "none"),
        ]
    stragglers = response["stragglers"][:SESSIONS_SHOWN]
    rows += [("straggler", _straggler_text(each)) for each in stragglers]
    rows.append(("next step", response["next"]))
    rows += [("blocked by", line) for line in failed_lines(response)]
    rows += [("waived", line) for line in waived_lines(response)] + [("warning", line) for line in response["warnings"]]
    return [f"{name + ':':20}{text}" for name, text in rows]


def _straggler_text(straggler: StragglerRow) -> str:
    """Describe a session that blocks the cutover. Its ephemerals' paths are quoted, because clients choose them."""
    parts = [f"{straggler['session']} from {straggler['address'] or 'an unknown address'}"]
    if straggler["connected_at"]:
        parts.append(f"connected at {straggler['connected_at']}")
    elif straggler["opened_at"]:
        parts.append(f"opened at {straggler['opened_at']}")
    count, paths = straggler["ephemerals_count"], [repr(path[:200]) for path in straggler["ephemerals"]]
    shown = f": {' '.join(paths)}{' ...' if count > len(paths) else ''}" if paths else ""
    return ", ".join([*parts, f"{count} ephemerals{shown}"])


@migrate.command()
@migration_options
def verify(admin: MigrationClient, as_json: bool, waive: tuple[str, ...]) -> int:
    """Check the tree against ZooKeeper's digest, and that each member's settings suit ZooKeeper's setup and traffic."""
    response = admin.request(VERIFY, waive=waive)
    report(response, as_json, *verdict_lines(response))
    return 1 if response["problems"] else 0


@migrate.command()
@click.option("--force", is_flag=True, help="Skip the checks. Without a link, writes that only ZooKeeper has are lost.")
@migration_options
def cutover(admin: MigrationClient, force: bool, as_json: bool, waive: tuple[str, ...]) -> None:
    """Make the znoded cluster commit writes itself from now on, instead of following ZooKeeper."""
    response = admin.take_step(CUTOVER, waive, as_json, force=force)
    done = f"the cluster orders the writes now, at zxid {response['zxid']:#x}; the switch took {response['took_ms']} ms"
    report(response, as_json, done, f"ZooKeeper would still take writes: {RETIRE_OLD_SERVERS}.")


@migrate.command()
@migration_options
def retreat(admin: MigrationClient, as_json: bool, waive: tuple[str, ...]) -> None:
    """Before the cutover: send Curator clients back to ZooKeeper. Open ZooKeeper's client ports first."""
    response = admin.take_step(RETREAT, waive, as_json)
    report(
        response,
        as_json,
        f"/zookeeper/config shows {','.join(response['addresses'])}; all clients of the cluster are made to reconnect",
        "Curator goes there by itself. Give other clients these addresses, then stop the cluster.",
    )


@migrate.command()
@click.option("--discard", is_flag=True, help="Replace the cluster's tree by ZooKeeper's, after they have diverged.")
@migration_options
def follow(admin: MigrationClient, discard: bool, as_json: bool, waive: tuple[str, ...]) -> None:
    """Undo `migrate retreat`, which sent clients back to ZooKeeper. With --discard, reload ZooKeeper's tree instead."""
    response = admin.take_step(FOLLOW, waive, as_json, discard=discard)
    if discard:
        report(response, as_json, "the cluster loads ZooKeeper's tree and follows it")
    else:
        report(response, as_json, "/zookeeper/config shows the cluster's members")


@migrate.command()
@migration_options
def finish(admin: MigrationClient, as_json: bool, waive: tuple[str, ...]) -> None:
    """End the migration. New sessions get secret passwords, so they cannot move back to ZooKeeper."""
    response = admin.take_step(FINISH, waive, as_json)
    done = "the migration is finished: new sessions get secret passwords; existing ones keep theirs until they end"
    report(response, as_json, done, "Remove [migrate] from the members' configuration.")
