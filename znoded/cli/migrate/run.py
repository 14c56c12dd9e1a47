"""The command-line options of `znoded migrate run`. The implementation is in `znoded.migrate.in_place`."""

from __future__ import annotations

from typing import Any

import click

from znoded.cli.migrate.client import waive_option
from znoded.cli.seconds import Seconds
from znoded.common.platforms import require_linux


@click.command()
@click.option("--zoo-cfg", metavar="FILE", required=True, help="The zoo.cfg of this machine's ZooKeeper.")
@click.option(
    "--restart-command",
    metavar="COMMAND",
    help="Restarts that ZooKeeper, or starts it after --stop-command, and returns. "
    "For example: systemctl enable zookeeper && systemctl restart zookeeper",
)
@click.option(
    "--stop-command",
    metavar="COMMAND",
    help="Stops that ZooKeeper for good; it is tried once before the cutover. "
    "For example: systemctl disable zookeeper && systemctl stop zookeeper",
)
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
) -> None:
    """Replace ZooKeeper on its own machines and ports. Run it on every machine of the ensemble.

    After a crash or an error, the same command goes on where it was.
    """
    require_linux("znoded migrate run")  # it finds processes in /proc
    from znoded.cli.migrate.console import run_migration  # imported late, because these load the server's code
    from znoded.migrate.in_place.interface import Options
    from znoded.migrate.in_place.start import Choices

    if not dry_run and (restart_command is None or stop_command is None):
        raise click.UsageError("--restart-command and --stop-command are needed, except for --dry-run")
    options = Options(restart_command or "", stop_command or "", start_command, command_timeout, waive, yes, undo)
    run_migration(zoo_cfg, Choices(**choices), options, dry_run)
