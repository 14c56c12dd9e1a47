"""Passes the machines' state, as Ansible collected it, to the planner, and converts the plan to playbook steps."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from itertools import takewhile
from pathlib import Path

import click

from znoded.common.addresses import with_port
from znoded.deploy.init.pki import Pki
from znoded.deploy.installer.changes import shown_settings
from znoded.deploy.installer.facts import InstallError, Machine, Peek
from znoded.deploy.installer.inspection import read_deployment
from znoded.deploy.planner.planner import plan
from znoded.deploy.planner.state import Membership, Server, State
from znoded.deploy.planner.steps import Action, Plan, Step
from znoded.deploy.rollout.decoding import decode
from znoded.deploy.rollout.local_steps import LocalStep
from znoded.deploy.rollout.survey import Survey
from znoded.deploy.rollout.targets import Target, Targets

MAX_ROUNDS = 6
_WAITS = (Action.WAIT_LEADER, Action.WAIT_ROLE, Action.WAIT_SERVING, Action.WAIT_HEALTHY)
_INSTALLS = (Action.START, Action.RESTART, Action.INSTALL)
_ON_MACHINES = (*_INSTALLS, Action.CLAIM, Action.BUILD, Action.STOP, Action.KEYS, Action.UNINSTALL)
#: Ansible does not count these as changes, and the printed plan leaves them out.
_BOOKKEEPING = (Action.CLAIM, Action.RECORD, Action.REPLAN)


@dataclass(frozen=True)
class Request:
    """Ansible's input to `rollout plan`. `reports` has each `selected` machine's state as JSON; "" if unreachable."""

    run: str
    round: int
    targets: Targets
    selected: tuple[str, ...]
    reports: tuple[str, ...]
    #: The operator's connection profile; empty unless the user chose one.
    profile: str
    #: The paths of the program to install and of the backup to restore, on the target machines; empty for none.
    program: str
    restore: str
    has_identity: bool
    bootstrap: bool
    force: bool
    #: The output of `install.sh --peek` on each member outside --limit.
    peeks: tuple[str, ...]


def playbook_plan(directory: Path, request: Request) -> dict[str, object]:
    """Plan a deployment. Return its description, and the steps to run before planning anew. Raises ClickException."""
    if request.round > MAX_ROUNDS:
        raise click.ClickException("The cluster or the directory keeps changing. See `znoded status`, and run again.")
    reports = zip(request.selected, request.reports, strict=True)
    machines = {name: _parse_report(name, text) for name, text in reports if text}
    targets = {each.name: _with_installed(each, machines.get(each.name)) for each in request.targets.servers}
    peeks = {each.name: each for each in _parse_peeks(request.peeks)}
    try:
        made = plan(_state(directory, request, targets, machines, tuple(peeks.values())))
    except InstallError as error:
        raise click.ClickException(f"{error}{' Nothing was changed.' * (request.round == 1)}") from error
    listed = tuple(each for each in targets.values() if not each.is_deleted)
    profile, steps = request.profile or f"{made.operator}.toml", []
    for number, step in enumerate(takewhile(lambda each: each.action is not Action.REPLAN, made.steps), 1):
        local = LocalStep(
            step.action.name, tuple(targets[each] for each in step.servers), listed, made.cluster_id, profile
        )
        on_machines = step.servers if step.action in _ON_MACHINES else ()
        names = [each for each in on_machines if each not in peeks]
        steps.append(
            {
                "number": number,
                "title": str(step),
                "is_wait": step.action in _WAITS,
                "changes": step.action not in _BOOKKEEPING + _WAITS,
                "options": {name: list(_installer_options(step, machines[name], made, request)) for name in names},
                "outside": {name: f"--claim={peeks[name].claim.run}" for name in on_machines if name in peeks},
                "input": asdict(local),
            }
        )
    return {
        "round": request.round,
        "text": list(_text(made, machines)),
        "steps": steps,
        "is_last": len(steps) == len(made.steps),
    }


def _parse_report(name: str, output: str) -> Machine:
    try:
        return decode(Machine, output)
    except ValueError as error:
        raise click.ClickException(f"cannot read what the install.sh of {name} has printed: {error}") from error


def _parse_peeks(outputs: Iterable[str]) -> Iterator[Peek]:
    """Yield the answers among `outputs`. Warnings may come before an answer, or an error in its place."""
    for output in outputs:
        with suppress(ValueError):
            yield decode(Peek, output.strip().rpartition("\n")[2])


def _with_installed(target: Target, machine: Machine | None) -> Target:
    """Add to a server's client addresses those that are configured on its `machine`, which apply until an update."""
    if machine is None or machine.installed is None:
        return target
    old = machine.installed.configuration
    addresses = [
        with_port(each, port) for each in filter(None, [old.peer, *target.addresses]) for port in old.client_ports
    ]
    return replace(target, addresses=tuple(dict.fromkeys([*target.addresses, *addresses])))


def _state(
    directory: Path,
    request: Request,
    targets: Mapping[str, Target],
    machines: Mapping[str, Machine],
    peeks: tuple[Peek, ...],
) -> State:
    serves, clusters = _query_servers(directory, request, targets)
    servers = tuple(
        Server(
            name,
            each.hosts,
            each.line,
            each.is_deleted,
            name in request.selected,
            machines.get(name),
            serves.get(name, ""),
        )
        for name, each in targets.items()
    )
    return State(
        servers=servers,
        clusters=clusters,
        operators=(Path(request.profile).stem,) if request.profile else request.targets.operators,
        deployment=read_deployment(directory),
        is_preview=request.targets.is_preview,
        run=request.run,
        restore=bool(request.restore),
        bootstrap=request.bootstrap,
        force=request.force,
        peeks=peeks,
    )


def _query_servers(
    directory: Path, request: Request, targets: Mapping[str, Target]
) -> tuple[dict[str, str], dict[str, Membership]]:
    """Query the running servers. Return (server name -> cluster id, cluster id -> membership).

    It connects with the first connection profile whose file exists, because a newly added operator has none yet.
    """
    others = [name for name in Pki(directory).holders() if name not in request.targets.clients]
    names = [request.profile, *(f"{name}.toml" for name in (*request.targets.operators, *others))]
    if (profile := next(filter(Path.is_file, map(directory.joinpath, names)), None)) is None:
        return {}, {}
    survey, clusters = Survey(profile, targets.values()), {}
    for cluster_id in survey.cluster_ids:
        with suppress(click.ClickException):  # the plan then waits for a leader, which reports the error
            clusters[cluster_id] = survey.membership(cluster_id)
    return {name: survey.cluster_of(each) for name, each in targets.items()}, clusters


def _installer_options(step: Step, machine: Machine, made: Plan, request: Request) -> Iterator[str]:
    yield {
        Action.CLAIM: f"--claim={machine.claim.run}",
        Action.BUILD: "--build",
        Action.STOP: "--stop",
        Action.KEYS: "--join",
        Action.UNINSTALL: "--remove",
    }.get(step.action, "--update")
    if request.program and step.action in (*_INSTALLS, Action.BUILD):
        yield f"--program={request.program}"
    if request.force and step.action is Action.KEYS:
        yield "--force"
    if step.action in _INSTALLS:
        options = made.options[machine.name]
        yield from (f"--{name}" for name in ("force", "bootstrap", "join") if getattr(options, name))
        if options.restore and machine.is_member:
            yield f"--restore={request.restore}"
            yield from ["--identity=/dev/stdin"] * request.has_identity


def _text(made: Plan, machines: Mapping[str, Machine]) -> Iterator[str]:
    for name, changes in made.changes.items():
        yield f"{name} gets {', '.join(changes.names)}" if changes.names else f"{name} is up to date"
        if installed := machines[name].installed:
            old, new = (set(each.configuration.settings) for each in (installed, machines[name].bundle))
            yield from (f"{name} {each}" for each in shown_settings(new - old, old - new))
        if changes.mark:
            yield f"{name} starts with an empty tree"
        yield from (f"{name}: {each}" for each in changes.warnings)
    yield from made.notes
    steps = (each for each in made.steps if each.action not in _BOOKKEEPING)
    yield from (f"{number}. {step}" for number, step in enumerate(steps, 1))
