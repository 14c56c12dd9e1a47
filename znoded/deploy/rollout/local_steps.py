"""Runs the steps of a roll-out that belong on the operator's machine. The playbook retries a step that fails."""

from __future__ import annotations

import json
import os
import time
from dataclasses import asdict, dataclass
from pathlib import Path

import click

from znoded.cli.backup.backup import backup
from znoded.cli.cluster.members import members
from znoded.cli.cluster.status import status
from znoded.deploy.init.bundles import CONFIG_FILE, INSTALLER
from znoded.deploy.init.init import init
from znoded.deploy.init.pki import write_file
from znoded.deploy.installer.facts import DEPLOYED, LEARNER, Deployment
from znoded.deploy.planner.backups import LATEST, kept_name
from znoded.deploy.planner.membership import matches_line
from znoded.deploy.planner.steps import Action
from znoded.deploy.rollout.survey import Survey
from znoded.deploy.rollout.targets import Target

_REPAIR_HINT = "If a roll-out would mend a server, run `systemctl stop znoded` there first."


@dataclass(frozen=True)
class LocalStep:
    """A deployment step that runs on the operator's machine: the name of its `Action`, and the servers it concerns."""

    action: str
    servers: tuple[Target, ...]
    listed: tuple[Target, ...]
    cluster_id: str
    profile: str


def run_step(directory: Path, step: LocalStep) -> None:
    """Run one roll-out step. A wait step checks its condition only once. Raises ClickException on failure."""
    match Action[step.action]:
        case Action.GENERATE:
            _run(init, str(directory), "--update")
        case Action.RECORD:
            peers = tuple(each.line.peer for each in step.listed if each.line)
            text = json.dumps(asdict(Deployment(step.cluster_id, peers))) + "\n"
            for folder in "", *(each.name for each in step.listed):
                write_file(directory / folder / DEPLOYED, text.encode())
        case Action.RETIRE:
            for path in (directory / each.name / name for each in step.servers for name in (INSTALLER, CONFIG_FILE)):
                path.unlink(missing_ok=True)
            _run(init, str(directory), "--update")
        case _:
            _run_cluster_step(directory, step, Survey(directory / step.profile, step.listed))


def _run_cluster_step(directory: Path, step: LocalStep, survey: Survey) -> None:
    match action := Action[step.action]:
        case Action.WAIT_LEADER:
            _check_leader(step, survey)
        case Action.WAIT_ROLE:
            for server in step.servers:
                row = survey.members(step.cluster_id).get(server.number or 0)
                if row is None or row["blocks"] or row["phase"] != row["role"]:
                    why = (row["blocks"] or row["phase"]) if row else "it is not in the cluster"
                    raise click.ClickException(f"{server.name} has not caught up: {why}")
        case Action.WAIT_SERVING:
            _check_serving(step, survey)
        case Action.WAIT_HEALTHY:
            _check_serving(step, survey)
            if _run(status, **survey.flags(step.cluster_id)):
                raise click.ClickException(f"The cluster is not healthy. {_REPAIR_HINT}")
        case Action.BACKUP:
            save_backup(directory, survey.flags(step.cluster_id))
        case Action.ADD | Action.REPLACE | Action.REMOVE:
            for server in step.servers:
                _change_member(action, server, step.cluster_id, survey)


def _run(command: click.Command, *arguments: str, **flags: str) -> int:
    """Run a subcommand of `znoded`, and return its exit status."""
    options = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
    return int(command.main([*arguments, *options], f"znoded {command.name}", standalone_mode=False) or 0)


def _check_leader(step: LocalStep, survey: Survey) -> None:
    """Raise ClickException unless the members have a leader. Their cluster id may be new, and is checked later."""
    listed = [each for each in step.listed if each.line]
    formed = map(survey.cluster_of, listed) if any(each.addresses for each in listed) else survey.cluster_ids
    try:
        survey.members(max(formed, default="") or step.cluster_id)
    except click.ClickException as error:
        advice = "Start deleted members that the quorum needs. If half of the voters are lost, see `znoded recover -h`."
        raise click.ClickException(f"{error.message}\n{_REPAIR_HINT} {advice}") from error


def _check_serving(step: LocalStep, survey: Survey) -> None:
    for server in step.servers:
        serves = survey.cluster_of(server) or server.number in survey.serving_members(step.cluster_id)
        if server.addresses and not serves:
            raise click.ClickException(f"{survey.fault(server)}. Repair it, or take the edit back. {_REPAIR_HINT}")


def save_backup(directory: Path, flags: dict[str, str]) -> None:
    """Back up the cluster to `LATEST` in `directory`. The previous backup is renamed once the new one is complete."""
    latest, new = directory / LATEST, directory / f"unfinished-{os.urandom(4).hex()}.backup"
    _run(backup, str(new), **flags)
    if latest.exists():
        stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(latest.stat().st_mtime))
        latest.rename(directory / kept_name(os.listdir(directory), stamp))
    new.rename(latest)


def _change_member(action: Action, server: Target, cluster_id: str, survey: Survey) -> None:
    """Add, replace or remove a member, unless an earlier attempt or the leader has already done so."""
    member, flags, line = survey.membership(cluster_id).get(server.number or 0), survey.flags(cluster_id), server.line
    if line is None:
        if member:
            _run(members, "remove", str(server.number), **flags)
    elif not matches_line(member, line):
        text = f"server.{line.number}={line.peer}" + ":observer" * (line.role == LEARNER)
        is_replaced = action is Action.REPLACE and member and member.line.peer != line.peer
        command = ["replace", str(line.number)] if is_replaced else ["add"]
        _run(members, *command, f"{text};{line.client}" if line.client else text, **flags)
