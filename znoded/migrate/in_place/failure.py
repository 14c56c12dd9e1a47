"""The failure report of `znoded migrate run`: the causes, whether clients are served, and what to do next."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from znoded.migrate.in_place.steps import Cluster, Freeze, Listens, Machine, freeze_of

FENCED_TEXT = "ZooKeeper is FENCED on this machine: after a crash or a reboot, only this command can start it."


def failure_text(errors: Sequence[Exception]) -> str:
    """Join errors into one message. The first is the cause; the rest occurred while restoring service."""
    return "\nThen, while restoring service: ".join(dict.fromkeys(map(_text, errors)))


def _text(error: Exception) -> str:
    if isinstance(error, OSError) and error.filename:
        return f"{error.filename}: {error.strerror}"
    return str(error)


def state_lines(machine: Machine, cluster: Cluster | None, is_undo: bool, admin_options: str) -> Iterator[str]:
    """Yield the end of a failed migration's message: who serves clients at present, and what to do next.

    Use it only once this machine is committed to migrating. `admin_options` are the flags for the suggested commands.
    """
    if cluster is None or cluster.phase == "switching":
        yield f"The cluster's state is not known here; znoded migrate status {admin_options} shows it."
        if is_undo:
            yield f"If it is frozen, writes wait. {_freeze_advice(Freeze.FOREIGN, admin_options)}"
    elif cluster.phase == "frozen":
        yield frozen_text(cluster, admin_options)
    elif cluster.phase == "following":
        if machine.zookeeper is Listens.PUBLIC or machine.has_ports:
            owner = "ZooKeeper" if machine.zookeeper is Listens.PUBLIC else "The member"
            yield f"{owner} has this machine's client ports."
        else:
            yield "NOBODY has this machine's client ports."
        if machine.zookeeper is Listens.NOWHERE:
            yield "ZooKeeper is DOWN on this machine."
        if machine.is_fenced:
            yield FENCED_TEXT
        if not cluster.is_linked:
            yield "The cluster has no link to ZooKeeper's leader, and serves no client until it has one."
        if cluster.is_undoing:
            yield "ZooKeeper orders the writes, and the undo has to be finished."
            yield "Remove the cause, and run the command with --undo on every machine where it has ended."
        else:
            yield "To go on, remove the cause and repeat the command. To go back, add --undo on every machine."
    elif cluster.phase == "own" and is_undo:
        yield "The undo has stopped, and the cluster takes writes. To go on, remove the cause and repeat the undo."
        yield "To stay with znoded, end the undo and run the command without --undo on every machine."


def frozen_text(cluster: Cluster, admin_options: str) -> str:
    if not cluster.is_undoing:
        return (
            "The cluster is FROZEN by znoded export --live, and writes wait. To thaw it, stop every ZooKeeper that "
            f"was started from the export, and run: znoded export --live --abort {admin_options}"
        )
    return f"The cluster is FROZEN, and writes wait. {_freeze_advice(freeze_of(cluster.board), admin_options)}"


def _freeze_advice(freeze: Freeze, admin_options: str) -> str:
    resume = "To go on, remove the cause and run the command with --undo on every machine."
    if freeze is Freeze.SERVED:
        return f"ZooKeeper has taken writes that a thaw would lose. {resume}"
    return (
        f"{resume}\nTo thaw the cluster and stay with znoded, end the undo and run the command without --undo on every "
        "machine.\nIf a machine is lost or an export was made by hand, thaw it in this order:\n"
        "  1. End the undo and stop ZooKeeper on every machine, and keep it stopped.\n"
        f"  2. Run once: znoded export --live --abort {admin_options}\n"
        "  3. Run the command without --undo on every machine that is left."
    )
