"""The roll-out planner's output: a `Plan` of ordered steps."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum

from znoded.deploy.installer.changes import Changes, Options


class Action(Enum):
    """The kind of a roll-out step. The value is the step's title, in which {} stands for its servers."""

    # The installer runs these, on all machines of the step at once.
    CLAIM = "claim {} for this roll-out"
    BUILD = "download and build the program on {}"
    STOP = "stop {}"
    KEYS = "install keys and revocations on {}"
    START = "install and start {}"
    RESTART = "install and restart {}"
    INSTALL = "install files on {}, which keep running"
    UNINSTALL = "stop and uninstall {}"

    # The operator's machine runs these.
    GENERATE = "generate the bundles"
    RECORD = "record the cluster in the file deployed"
    BACKUP = "save before-upgrade.backup"
    ADD = "add {} to the cluster, or change its line"
    REPLACE = "replace {} in the cluster by its new machine"
    REMOVE = "remove {} from the cluster"
    RETIRE = "retire the bundle of {}"
    WAIT_LEADER = "wait for a leader"
    WAIT_ROLE = "wait for {} to catch up"
    WAIT_SERVING = "wait for {} to serve"
    WAIT_HEALTHY = "wait until the cluster is healthy"  # and the step's servers respond to the operator's machine

    #: The steps after a REPLAN are only a forecast.
    REPLAN = "collect the facts again"


@dataclass(frozen=True)
class Step:
    """One step of a deployment: an action, and the names of the servers that it applies to or checks."""

    action: Action
    servers: tuple[str, ...] = ()

    def __str__(self) -> str:
        return self.action.value.format(", ".join(self.servers))


def step_for(action: Action, names: Iterable[str]) -> list[Step]:
    """Return a list with one deployment step that runs `action` on the named servers; empty if there are none."""
    servers = tuple(names)
    return [Step(action, servers)] if servers else []


@dataclass(frozen=True)
class Plan:
    """The ordered steps that deploy or update a cluster, with their options. The first step that fails ends the run."""

    steps: tuple[Step, ...]
    #: The only cluster that commands may go to. Empty if the cluster has yet to bootstrap.
    cluster_id: str
    #: The operator whose profile the commands use.
    operator: str
    #: By server: the installer's options for START, RESTART and INSTALL, and what it changes with them.
    options: Mapping[str, Options]
    changes: Mapping[str, Changes]
    #: Messages for the operator about the servers that the roll-out skips, and why.
    notes: tuple[str, ...]
