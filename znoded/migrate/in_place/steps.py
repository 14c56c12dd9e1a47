"""Decides a machine's next migration step. It has no I/O and no state, so a run can be killed between any two steps.

    NEW -> READY -> AGREED -> MOVED -> (fences, cutover, ZooKeeper stops)
                       |        |                   |
    undo:              |        |                STANDBY -> (freeze) -> EXPORTED -> (ZooKeeper starts)
                       +--------+---------------------------------------------------------+-> RETURNED -> LEAVING

The replicated `Board` holds each machine's *stage*, and the *turn*: the exclusive right to restart ZooKeeper. A running
server is restarted only in its machine's turn, and only while all servers are in the quorum. A stage (see `Stage`)
tells the others how far a machine has got. It says nothing about files, ports and processes, which configuration
management and reboots can change at any time.

At the *cutover*, the cluster takes over the ordering of writes. An *undo* goes back to ZooKeeper. A *fence* is an
invalid snapshot that keeps ZooKeeper from starting. A *freeze* blocks the cluster's writes while its tree is exported
to ZooKeeper, and a *thaw* cancels the freeze.

After a step fails, the run continues with `Machine.failures` set. It then only restores service, and gives up.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, IntEnum, auto

from znoded.tree.migration.state import Board

#: The modes that `srvr` reports for a server that is in the quorum.
SERVING_MODES = ("leader", "follower", "observer")
#: After more failed steps than this, a run stops trying to restore service.
MAX_FAILURES = 2
#: The key under which `Board.stages` stores the `Freeze` state. No server has this id.
FREEZE_KEY = -1
#: `Board.stages` stores a machine's `Fence` state under this key minus the machine's server id.
FENCE_KEY = -2


class Stage(IntEnum):
    """A machine's progress through the migration or its undo. The numbers are stored."""

    NEW = 0
    #: The checks have passed, and the operator has confirmed.
    READY = 1
    #: The machine has seen that all machines are ready. From now on it does not back out alone.
    AGREED = 2
    #: The member has the client ports, and ZooKeeper has rejoined without them.
    MOVED = 3
    #: ZooKeeper is stopped and fenced, and has taken no write from an export.
    STANDBY = 4
    #: The frozen cluster's tree is in ZooKeeper's data directory, and ZooKeeper may be running from it.
    EXPORTED = 5
    #: ZooKeeper has its files and ports back.
    RETURNED = 6
    #: The machine has seen that no machine needs the cluster any more.
    LEAVING = 7


class Freeze(IntEnum):
    """How far the pause of writes has got while a migration is undone, and so if it may end. The numbers are stored."""

    #: Any freeze was started by hand or by version 0.4, so there may be exports anywhere.
    FOREIGN = 0
    #: The undo itself freezes the cluster, so the stages show which machines have an export.
    PLANNED = 1
    #: The freeze is being cancelled: the machines go back to STANDBY, and no ZooKeeper is started.
    CALLED_OFF = 2
    #: No machine is at EXPORTED. This holds until the cluster has thawed, so a late request cannot end the next freeze.
    THAWING = 3
    #: A ZooKeeper started from an export has accepted a write. The undo can no longer be cancelled.
    SERVED = 4


class Fence(IntEnum):
    """The state of a machine's fence before the cutover. The numbers are stored.

    The fence is an invalid snapshot file that keeps ZooKeeper from starting.
    """

    #: The machine may remove the fence, to start ZooKeeper.
    LIFTED = 0
    #: The machine is writing the fence. Removing it requires a board update, which voids any in-flight proposal of UP.
    PLANNED = 1
    #: ZooKeeper cannot start on the machine. The cutover requires this of every machine.
    UP = 2


class Listens(Enum):
    """Where the local ZooKeeper accepts clients: on its original ports (PUBLIC), or on a loopback port (PRIVATE)."""

    NOWHERE = auto()
    PUBLIC = auto()
    PRIVATE = auto()


class Action(Enum):
    WAIT = auto()
    START_MEMBER = auto()
    #: Verify, and ask the operator. Then `Machine.is_confirmed` holds.
    CONFIRM = auto()
    #: Record `Machine.has_agreed` or `Machine.may_leave` on disk.
    RECORD_AGREED = auto()
    RECORD_MAY_LEAVE = auto()
    #: Propose `Step.board`. It has no effect if the board has changed meanwhile.
    SET_BOARD = auto()
    EDIT_FILES = auto()
    RESTORE_FILES = auto()
    #: Remove the fence, and put `myid` back.
    ENABLE_ZOOKEEPER = auto()
    #: Run the restart command, and wait until ZooKeeper listens on the configured port.
    RESTART_ZOOKEEPER = auto()
    #: Run the stop command, check that ZooKeeper stays down, and restart it. Then `Machine.is_proven` holds.
    TRY_COMMANDS = auto()
    FENCE = auto()
    #: Fence ZooKeeper, run the stop command, wait until it is down, and move `myid` aside.
    STOP_ZOOKEEPER = auto()
    TAKE_PORTS = auto()
    RELEASE_PORTS = auto()
    #: Make a stopped member start without the client ports.
    FORGET_PORTS = auto()
    CUT_OVER = auto()
    SET_DATA_ASIDE = auto()
    FREEZE = auto()
    #: Write the frozen cluster's tree into ZooKeeper's data directory, which stays fenced.
    EXPORT = auto()
    THAW = auto()
    #: The final actions. DONE: migrated. LEAVE: undone, so stop the member and archive its files. GIVE_UP: neither.
    DONE = auto()
    LEAVE = auto()
    GIVE_UP = auto()


@dataclass(frozen=True, slots=True)
class Step:
    """A migration action, with a message for the operator. `board` is the new progress record for SET_BOARD."""

    action: Action
    text: str
    board: Board | None = None


@dataclass(frozen=True, slots=True)
class Cluster:
    """The cluster's migration state, as the local member reports it after a linearizable read."""

    #: The phase as in `znoded migrate status`, or "switching" while a cutover or the end of a freeze is in progress.
    phase: str
    zxid: int
    is_linked: bool
    board: Board

    @property
    def is_undoing(self) -> bool:
        """Whether an undo of the migration has begun: the shared progress record has the undo flag and no fences.

        A fence entry says that a ZooKeeper is blocked from starting. With those, the flag only postpones the cutover.
        """
        return self.board.is_undoing and all(key > FENCE_KEY for key in self.board.stages)


@dataclass(frozen=True, slots=True)
class Machine:
    """What `znoded migrate run` knows about the local machine: its ZooKeeper, its member, and its progress.

    When `znoded migrate run` restarts, it loses only `is_confirmed` and the three fields that are declared last.
    """

    server: int
    #: The current `srvr` mode of every ZooKeeper server, by id; empty if unknown.
    modes: Mapping[int, str]
    zookeeper: Listens
    member_runs: bool = False
    has_ports: bool = False
    is_confirmed: bool = False
    has_agreed: bool = False
    may_leave: bool = False
    #: Whether this run's stop command and restart command have passed their test.
    is_proven: bool = False
    #: Whether ZooKeeper's configuration is edited, or original. Both are false after a crash in mid-edit, or if
    #: somebody else has replaced an edited file.
    is_edited: bool = False
    is_original: bool = True
    is_fenced: bool = False
    #: Disabled: ZooKeeper is fenced and has no `myid`. Enabled: the opposite. Both are false in between.
    is_disabled: bool = False
    is_enabled: bool = True
    #: Whether ZooKeeper's data directories have files other than the fence.
    has_data: bool = True
    #: The zxid of ZooKeeper's oldest snapshot, and the highest zxid of a write in the names of its data files.
    first_zxid: int | None = None
    last_zxid: int = 0
    #: Whether ZooKeeper serves at every server's client address. Needed only for an undo that finds no cluster.
    is_all_public: bool = False
    #: The other machines on which `znoded migrate run` does not respond.
    unattended: Collection[int] = ()
    observers: Collection[int] = ()
    #: Whether, for a whole --command-timeout, no leader was reachable or another machine seemed to have left.
    is_stalled: bool = False
    #: Whether `is_freeze_active` was true at any poll of this run.
    has_seen_freeze: bool = False
    #: The number of failed steps in this run. While `is_urgent` holds, a step that times out counts as failed.
    failures: int = 0


_EDIT = Step(Action.EDIT_FILES, "taking the client ports out of ZooKeeper's configuration")
_RESTORE = Step(Action.RESTORE_FILES, "restoring ZooKeeper's configuration")
_ENABLE = Step(Action.ENABLE_ZOOKEEPER, "removing the fence from ZooKeeper's data directory")
_TRY = Step(Action.TRY_COMMANDS, "trying the commands: stopping ZooKeeper, and starting it again")
_STOP = Step(Action.STOP_ZOOKEEPER, "fencing and stopping ZooKeeper")
_TAKE_PORTS = Step(Action.TAKE_PORTS, "opening the client ports at the member")
_FAILED = Step(Action.GIVE_UP, "a step has failed")


def next_step(machine: Machine, cluster: Cluster | None, is_undo: bool) -> Step:
    """Decide this machine's next step in the migration, or its undo. `cluster` is None without a member or a leader."""
    if machine.failures > MAX_FAILURES or (machine.failures and not (machine.member_runs and machine.has_agreed)):
        return _FAILED
    if not machine.member_runs and machine.has_ports and machine.zookeeper is Listens.PUBLIC:
        return Step(Action.FORGET_PORTS, "ZooKeeper has the client ports again; the member starts without them")
    if is_undo and not machine.failures and (leaving := _leave(machine, cluster)):
        return leaving
    if not machine.member_runs:
        return Step(Action.START_MEMBER, "starting the member")
    if cluster is None:
        return _wait("the cluster to have a leader")
    if cluster.phase == "diverged":
        return Step(Action.GIVE_UP, "the cluster has diverged from ZooKeeper; znoded migrate status says what to do")
    if cluster.phase == "switching":
        return _wait("the cluster to change its phase")
    if _has_thawed(cluster):  # reset at once, or a later manual freeze would be mistaken for this one
        return _reset(machine, replace(cluster.board, is_undoing=False), "the cluster takes writes again")
    if machine.failures:
        step = _recover(machine, cluster, is_undo)
    else:
        step = _backward(machine, cluster) if is_undo else _forward(machine, cluster)
    if step is _ENABLE and _fence(cluster.board, machine.server) is not Fence.LIFTED:
        barred = replace(cluster.board, is_undoing=True)  # the flag also voids a cutover that was requested already
        return _set_fence(Fence.LIFTED, machine, barred, "putting off the cutover, because ZooKeeper has to start")
    return step


def is_urgent(machine: Machine, cluster: Cluster | None) -> bool:
    """Return whether clients may be without service until the next migration step: after a failure, or in a freeze."""
    return bool(machine.failures or (cluster and cluster.phase == "frozen"))


def may_have_left(modes: Mapping[int, str], unattended: Iterable[int]) -> list[int]:
    """Return the servers that may have gone back to ZooKeeper while the cluster had no leader to record that.

    These are the `unattended` servers (`znoded migrate run` is not running there) whose `srvr` mode shows them serving.
    """
    return [server for server in unattended if modes[server] in SERVING_MODES]


def is_freeze_active(cluster: Cluster | None) -> bool:
    """Return whether the cluster has paused its writes to hand its data back to ZooKeeper, and is still doing so.

    That ends when the hand-back is called off, or when ZooKeeper is known to have accepted a write.
    """
    return cluster is not None and cluster.phase == "frozen" and freeze_of(cluster.board) <= Freeze.PLANNED


def _has_thawed(cluster: Cluster) -> bool:
    """Return whether the cluster accepts writes again, although the migration's progress record shows them paused."""
    board = cluster.board
    was_frozen = freeze_of(board) > Freeze.PLANNED or max(board.stages.values(), default=0) > Stage.STANDBY
    return cluster.phase == "own" and was_frozen


def _forward(machine: Machine, cluster: Cluster) -> Step:
    board = cluster.board
    stage = _stage(board, machine.server)
    if cluster.phase in ("own", "none"):
        return _after_cutover(machine, board)
    if cluster.phase == "frozen" and stage >= Stage.STANDBY and freeze_of(board) is not Freeze.SERVED:
        return _cancel_freeze(machine, cluster)
    if cluster.is_undoing:
        return Step(Action.GIVE_UP, "the migration is being undone: run the command with --undo on this machine too")
    if cluster.phase == "frozen":
        return Step(Action.GIVE_UP, "the cluster is frozen for an export; go back with --undo, or abort the export")
    if board.turn == machine.server:
        return _move(machine, cluster)
    if stage >= Stage.MOVED and machine.zookeeper is Listens.PUBLIC:
        return _reach(Stage.AGREED, machine, board, "ZooKeeper has the client ports again, and needs another turn")
    if stage >= Stage.MOVED and (repair := _keep_moved(machine)):
        return repair
    if not cluster.is_linked:
        return _wait("the cluster to follow ZooKeeper's leader")
    if stage < Stage.AGREED:
        return _agree(machine, board)
    if behind := _yet_to_reach(Stage.AGREED, machine, board):
        return _wait(f"the command at {_names(behind)}")
    if remaining := _yet_to_reach(Stage.MOVED, machine, board):
        return _take_turn(machine, board, remaining)
    if not machine.is_proven or board.turn is not None:
        return _take_turn(machine, board, [machine.server])
    if machine.unattended:  # ZooKeeper would not be stopped on those machines
        return _wait(f"the command at {_names(machine.unattended)}")
    return _cut_over(machine, board)


def _cut_over(machine: Machine, board: Board) -> Step:
    """Return the next cutover step: first block every running ZooKeeper from starting again, then cut over."""
    fence, text = _fence(board, machine.server), "fencing ZooKeeper: it runs on, but cannot start again"
    if fence is Fence.LIFTED:
        return _set_fence(Fence.PLANNED, machine, board, text)
    if not machine.is_fenced:
        return Step(Action.FENCE, text)
    if fence is Fence.PLANNED:
        return _set_fence(Fence.UP, machine, board, text)
    if unfenced := [server for server in machine.modes if _fence(board, server) is not Fence.UP]:
        return _wait(f"the fence at {_names(unfenced)}")
    if board.is_undoing:
        return _set(board, "every ZooKeeper is fenced again", is_undoing=False)
    return Step(Action.CUT_OVER, "cutting over")


def _agree(machine: Machine, board: Board) -> Step:
    if _stage(board, machine.server) is Stage.NEW:
        if machine.modes[machine.server] not in SERVING_MODES:  # verification skips a server whose port is closed
            return _wait("ZooKeeper on this machine to be in the quorum, so that its tree can be compared")
        if not machine.is_confirmed:
            return Step(Action.CONFIRM, "following ZooKeeper; verifying")
        return _reach(Stage.READY, machine, board, "ready")
    if behind := _yet_to_reach(Stage.READY, machine, board):
        return _wait(f"{_names(behind)} to be verified and confirmed")
    if not machine.has_agreed:
        return Step(Action.RECORD_AGREED, "all machines are ready")
    return _reach(Stage.AGREED, machine, board, "all machines are ready")


def _take_turn(machine: Machine, board: Board, remaining: list[int]) -> Step:
    """Return the migration step that acquires, or waits for, the exclusive right to restart ZooKeeper.

    `remaining` are the servers that have yet to be restarted. They go in order of id, with ZooKeeper's leader last.
    """
    if board.turn is not None:
        return _wait(f"{_names([board.turn])}, whose turn it is")
    if waiting := _wait_for_quorum(machine, machine.modes):
        return waiting
    first = min(remaining, key=lambda server: (machine.modes[server] == "leader", server))
    if first != machine.server:
        return _wait(f"{_names([first])}, whose turn it is")
    return _set(board, "it is this machine's turn", turn=machine.server)


def _wait_for_quorum(machine: Machine, servers: Iterable[int]) -> Step | None:
    if absent := [server for server in servers if machine.modes[server] not in SERVING_MODES]:
        return _wait(f"{_names(absent)}: ZooKeeper must be in the quorum there, and the command must run")
    return None


def _wait_to_stop(machine: Machine) -> Step | None:
    """Return a "wait" step if ZooKeeper must not stop yet because another server is out of the quorum, else None.

    The quorum was checked when this machine got the right to restart ZooKeeper, but that may be long ago.
    """
    return _wait_for_quorum(machine, machine.modes.keys() - {machine.server})


def _move(machine: Machine, cluster: Cluster) -> Step:
    """Return the next step to move the client ports to the member, and test the operator's ZooKeeper commands."""
    if machine.zookeeper is Listens.PUBLIC and (waiting := _wait_to_stop(machine)):
        return waiting
    if not machine.is_edited:
        return _EDIT
    if machine.zookeeper is not Listens.PRIVATE:
        return _restart(machine, "restarting ZooKeeper without its client ports")
    if not machine.has_ports:
        return _TAKE_PORTS
    if machine.is_proven or machine.modes[machine.server] not in SERVING_MODES:
        return _end_turn(Stage.MOVED, machine, cluster.board)
    if not cluster.is_linked:
        return _wait("the cluster to follow ZooKeeper's leader")
    # Test only after the first restart: otherwise a restart command that does nothing would leave ZooKeeper down.
    return _wait_to_stop(machine) or _enable(machine) or _TRY


def _keep_moved(machine: Machine) -> Step | None:
    """Return a step that gives the member the client ports and runs ZooKeeper without them, or None if that is so."""
    if not machine.has_ports:
        return _TAKE_PORTS
    if not machine.is_edited:
        return _EDIT
    return _restart(machine, "starting ZooKeeper") if machine.zookeeper is Listens.NOWHERE else None


def _restart(machine: Machine, text: str) -> Step:
    return _enable(machine) or Step(Action.RESTART_ZOOKEEPER, text)


def _enable(machine: Machine) -> Step | None:
    if not machine.is_enabled and not machine.has_data:
        return Step(
            Action.GIVE_UP,
            "ZooKeeper is fenced on this machine and has no data. Once the other servers have a quorum, empty its "
            "version-2 directories, put myid back, start it, and repeat the command",
        )
    return None if machine.is_enabled else _ENABLE


def _end_turn(stage: Stage, machine: Machine, board: Board) -> Step:
    if machine.modes[machine.server] not in SERVING_MODES:
        return _wait("ZooKeeper to rejoin its ensemble")
    return _reach(stage, machine, replace(board, turn=None), "ZooKeeper has rejoined its ensemble")


def _after_cutover(machine: Machine, board: Board) -> Step:
    if not machine.has_agreed:
        return Step(Action.GIVE_UP, "the cluster does not follow ZooKeeper, and this command has not cut it over")
    if step := _retire(machine):
        return step
    if board.is_undoing and _stage(board, machine.server) >= Stage.STANDBY:
        return _reset(machine, replace(board, is_undoing=False), "the undo is called off")
    return Step(Action.DONE, "migrated: znoded serves ZooKeeper's clients on this machine")


def _retire(machine: Machine, keeps_data: bool = False) -> Step | None:
    """Return the next step to stop ZooKeeper for good and give its client ports to the member, or None when done."""
    if machine.zookeeper is not Listens.NOWHERE or not machine.is_disabled:
        return _STOP
    if not machine.has_ports:
        return _TAKE_PORTS
    if machine.has_data and not keeps_data:
        return Step(Action.SET_DATA_ASIDE, "setting ZooKeeper's outdated data aside")
    return None


# ---- undo


def _leave(machine: Machine, cluster: Cluster | None) -> Step | None:
    """Return the next step to shut the member down after an undone migration, or None while it may still be needed.

    If this machine never committed to migrating, no member has taken over client ports, so no client needs the member.
    """
    leave = Step(Action.LEAVE, "stopping the member")
    if cluster is None:
        # A server whose ports were restored by anything but this command may be stale, which only the cluster knows.
        is_returned = machine.is_all_public and machine.is_enabled and (machine.is_original or machine.is_stalled)
        is_unneeded = not machine.has_agreed or machine.may_leave or is_returned
        return (leave if machine.is_original else _RESTORE) if is_unneeded else None
    board = cluster.board
    if not machine.has_agreed:
        if cluster.phase in ("own", "frozen"):
            return Step(Action.GIVE_UP, "the cluster was cut over by hand; go back with znoded export --live")
        return leave if board.is_undoing or cluster.phase in ("diverged", "none") else None
    if not machine.may_leave:
        return None
    if _stage(board, machine.server) is not Stage.LEAVING:
        return _reach(Stage.LEAVING, machine, board, "ZooKeeper has all client ports")
    # Skip machines without a running command: they may have left while there was no leader, or can leave alone later.
    running = [each for each in _yet_to_reach(Stage.LEAVING, machine, board) if machine.modes[each]]
    running = [each for each in running if each not in machine.unattended]
    if staying := [each for each in running if _stage(board, each) >= Stage.AGREED]:
        return _wait(f"the command with --undo at {_names(staying)}")
    return leave


def _backward(machine: Machine, cluster: Cluster) -> Step:
    board = cluster.board
    if cluster.phase == "none":
        return Step(Action.GIVE_UP, "the migration is finished; only znoded export leads back, without the sessions")
    if cluster.phase == "own" and machine.has_seen_freeze:
        return _retire(machine) or Step(Action.GIVE_UP, "the undo has failed on another machine, or was called off")
    if not cluster.is_undoing:
        without_fences = {key: value for key, value in board.stages.items() if key > FENCE_KEY}
        return _set(board, "undoing the migration", is_undoing=True, stages=without_fences)
    if cluster.phase != "following":
        return _prepare_freeze(machine, board) if cluster.phase == "own" else _hand_data_back(machine, cluster)
    if board.turn == machine.server:
        return _return_ports(machine, board, Stage.RETURNED)
    if repair := _keep_running(machine, board):
        return repair
    remaining = [each for each in _yet_to_reach(Stage.RETURNED, machine, board) if _stage(board, each) >= Stage.MOVED]
    gone = may_have_left(machine.modes, machine.unattended) if machine.is_stalled else []
    if board.turn is not None and board.turn in gone:  # if its command does come back, it takes another turn
        text = f"going on without {_names([board.turn])}, where ZooKeeper has its client ports"
        return _set(board, text, turn=None, stages={**board.stages, board.turn: Stage.MOVED})
    remaining = [each for each in remaining if each not in gone]
    if remaining or board.turn is not None:
        return _take_turn(machine, board, remaining)
    return Step(Action.RECORD_MAY_LEAVE, "ZooKeeper has all client ports")


def _keep_running(machine: Machine, board: Board) -> Step | None:
    """Return a step that keeps ZooKeeper up while the migration is undone, or None if no step is needed.

    Used outside this machine's turn, also in a freeze after the export. It never restarts a running ZooKeeper.
    """
    stage = _stage(board, machine.server)
    if stage < Stage.MOVED or machine.zookeeper is Listens.PUBLIC:
        return None
    if stage < Stage.RETURNED:
        return _keep_moved(machine) or _enable(machine)
    return _restart(machine, "starting ZooKeeper") if machine.zookeeper is Listens.NOWHERE else None


def _prepare_freeze(machine: Machine, board: Board) -> Step:
    """Return the next step towards pausing writes to go back to ZooKeeper. Machines prepare first, to keep it short."""
    if board.turn is not None:
        return _reset(machine, board, "the cluster was cut over during a turn")
    if step := _stand_by(machine, board, keeps_data=False):
        return step
    if machine.server != min(machine.modes):  # only one machine freezes: a second request could arrive after a thaw
        return _wait(f"{_names([min(machine.modes)])} to freeze the cluster")
    if machine.unattended:
        return _wait(f"the command with --undo at {_names(machine.unattended)}")
    if freeze_of(board) is not Freeze.PLANNED:
        return _set_freeze(Freeze.PLANNED, board, "all machines are ready for the export")
    return Step(Action.FREEZE, "freezing the cluster; writes wait until ZooKeeper has started")


def _stand_by(machine: Machine, board: Board, keeps_data: bool) -> Step | None:
    """Return the next step to stop ZooKeeper and, unless `keeps_data`, move its old data aside for the cluster's.

    Return None once that is done here, and the shared progress record, `board`, shows it done on all machines.
    """
    if step := _retire(machine, keeps_data):
        return step
    if not machine.is_edited:
        return _EDIT
    if _stage(board, machine.server) < Stage.STANDBY:
        return _reach(Stage.STANDBY, machine, board, "ready for the export")
    behind = _yet_to_reach(Stage.STANDBY, machine, board)
    return _wait(f"the command with --undo at {_names(behind)}") if behind else None


def _hand_data_back(machine: Machine, cluster: Cluster) -> Step:
    """Return the next step back to ZooKeeper while writes are paused: export the tree, then start ZooKeeper from it."""
    board, stage = cluster.board, _stage(cluster.board, machine.server)
    if freeze_of(board) in (Freeze.CALLED_OFF, Freeze.THAWING):
        return _cancel_freeze(machine, cluster)
    has_export = machine.first_zxid == cluster.zxid or (stage is Stage.EXPORTED and machine.last_zxid > cluster.zxid)
    if stage < Stage.EXPORTED or not has_export:
        if step := _stand_by(machine, board, keeps_data=has_export):
            return step
        if not has_export:
            return Step(Action.EXPORT, "exporting the tree")
        return _reach(Stage.EXPORTED, machine, board, "the tree is exported")
    if freeze_of(board) is not Freeze.SERVED and (behind := _yet_to_reach(Stage.EXPORTED, machine, board)):
        return _wait(f"the export at {_names(behind)}")
    return _keep_running(machine, board) or _wait("the cluster to follow ZooKeeper's leader")


def _return_ports(machine: Machine, board: Board, stage: Stage) -> Step:
    """Return the next step to hand the client ports back to ZooKeeper. The last step records `stage` as progress."""
    if machine.zookeeper is Listens.PRIVATE and (waiting := _wait_to_stop(machine)):
        return waiting if machine.has_ports else _TAKE_PORTS
    if step := _enable(machine):
        return step
    if not machine.is_original:
        return _RESTORE
    if machine.has_ports:
        return Step(Action.RELEASE_PORTS, "closing the client ports at the member")
    if machine.zookeeper is not Listens.PUBLIC:
        return Step(Action.RESTART_ZOOKEEPER, "restarting ZooKeeper with its client ports")
    return _end_turn(stage, machine, board)


# ---- after a failure


def _recover(machine: Machine, cluster: Cluster, is_undo: bool) -> Step:
    """Return the next step after a migration step has failed: first restore service to clients, then fail the run."""
    board = cluster.board
    if cluster.phase == "frozen":
        return _FAILED if freeze_of(board) in (Freeze.FOREIGN, Freeze.SERVED) else _cancel_freeze(machine, cluster)
    if cluster.phase != "following":
        return _FAILED
    if board.turn == machine.server:
        return _roll_back_turn(machine, board, is_undo)
    # ZooKeeper may have been stopped for a thaw just as the cluster began to follow it.
    is_missed = freeze_of(board) > Freeze.PLANNED and not cluster.is_linked
    return (_keep_running(machine, board) if is_missed else None) or _FAILED


def _roll_back_turn(machine: Machine, board: Board, is_undo: bool) -> Step:
    """Return the next step to get the client ports served again after this machine failed to restart ZooKeeper.

    Normally ZooKeeper gets the ports back, and always if it still listens on them. Otherwise the member takes them in
    three cases: during an undo, if it already has them, or if more than one step of this run has failed.
    """
    if machine.zookeeper is Listens.PUBLIC or not (is_undo or machine.has_ports or machine.failures > 1):
        return _return_ports(machine, board, Stage.RETURNED if is_undo else Stage.AGREED)
    step = _keep_moved(machine) or _end_turn(Stage.MOVED, machine, board)
    return _FAILED if step.action is Action.RESTART_ZOOKEEPER and machine.failures > 1 else step


def _cancel_freeze(machine: Machine, cluster: Cluster) -> Step:
    """Return the next step to call off the return to ZooKeeper, and resume the cluster's paused writes.

    Each ZooKeeper that got the cluster's data is first disabled. If any has accepted a write, writes stay paused.
    """
    board = cluster.board
    if freeze_of(board) is Freeze.THAWING:
        return Step(Action.THAW, "thawing the cluster")
    if freeze_of(board) is Freeze.FOREIGN:  # any machine may have an export
        board = replace(board, stages=dict.fromkeys(machine.modes, Stage.EXPORTED))
    if freeze_of(board) is not Freeze.CALLED_OFF:
        return _set_freeze(Freeze.CALLED_OFF, board, "calling off the freeze")
    exported = [each for each in machine.modes if _stage(board, each) is Stage.EXPORTED]
    if machine.server not in exported:
        if exported:
            return _wait(f"{_names(exported)} to start ZooKeeper, or to fence its export")
        return _set_freeze(Freeze.THAWING, board, "no export has served, and all are fenced")
    if machine.last_zxid > cluster.zxid:
        return _set_freeze(Freeze.SERVED, board, "ZooKeeper has taken a write, so the cluster must not thaw")
    voters = machine.modes.keys() - set(machine.observers)
    may_elect = machine.zookeeper is not Listens.NOWHERE and 2 * len(voters.intersection(exported)) > len(voters)
    if may_elect and not machine.failures:
        return _wait("the cluster to follow ZooKeeper's leader")
    if machine.zookeeper is not Listens.NOWHERE or not machine.is_disabled:
        return _STOP
    return _reach(Stage.STANDBY, machine, board, "this machine's export is fenced")


# ---- the board


def freeze_of(board: Board) -> Freeze:
    return Freeze(board.stages.get(FREEZE_KEY, Freeze.FOREIGN))


def _set_freeze(freeze: Freeze, board: Board, text: str) -> Step:
    return _set(board, text, stages={**board.stages, FREEZE_KEY: freeze})


def _fence(board: Board, server: int) -> Fence:
    return Fence(board.stages.get(FENCE_KEY - server, Fence.LIFTED))


def _set_fence(fence: Fence, machine: Machine, board: Board, text: str) -> Step:
    return _set(board, text, stages={**board.stages, FENCE_KEY - machine.server: fence})


def _reset(machine: Machine, board: Board, text: str) -> Step:
    return _set(board, text, turn=None, stages=dict.fromkeys(machine.modes, Stage.MOVED))


def _stage(board: Board, server: int) -> Stage:
    return Stage(board.stages.get(server, Stage.NEW))


def _yet_to_reach(stage: Stage, machine: Machine, board: Board) -> list[int]:
    return [server for server in machine.modes if _stage(board, server) < stage]


def _reach(stage: Stage, machine: Machine, board: Board, text: str) -> Step:
    return _set(board, text, stages={**board.stages, machine.server: stage})


def _set(board: Board, text: str, **changes: object) -> Step:
    return Step(Action.SET_BOARD, text, replace(board, version=board.version + 1, **changes))  # type: ignore[arg-type]


def _wait(what: str) -> Step:
    return Step(Action.WAIT, f"waiting for {what}")


def _names(servers: Iterable[int]) -> str:
    return ", ".join(f"server.{server}" for server in sorted(servers))
