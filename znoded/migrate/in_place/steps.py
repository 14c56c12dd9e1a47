"""What one machine does next, from what it sees. No I/O and no memory, so a run can be killed between any two steps.

    NEW -> READY -> AGREED -> MOVED -> (cutover, ZooKeeper stops)
                       |        |                   |
    undo:              |        |                STANDBY -> (freeze) -> EXPORTED -> (ZooKeeper starts)
                       +--------+---------------------------------------------------------+-> RETURNED -> LEAVING

The stages and the turn are on the replicated `Board`. A ZooKeeper server that runs is restarted only in its machine's
turn, and a turn begins only while all servers are in the quorum.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, IntEnum, auto

from znoded.tree.migration.board import Board

#: What `srvr` calls a server that is in the quorum.
SERVING_MODES = ("leader", "follower", "observer")


class Stage(IntEnum):
    """How far a machine has come. The numbers are stored."""

    NEW = 0
    #: The checks have passed, and the operator has said yes.
    READY = 1
    #: It has seen all machines ready. From here on it does not leave without the others.
    AGREED = 2
    #: The member has the client ports, and ZooKeeper has rejoined without them.
    MOVED = 3
    #: ZooKeeper is stopped, and its data is set aside.
    STANDBY = 4
    #: The frozen cluster's tree is in ZooKeeper's data directory.
    EXPORTED = 5
    #: ZooKeeper has its files and ports back.
    RETURNED = 6
    #: It has seen that no machine needs the cluster any more.
    LEAVING = 7


class Listens(Enum):
    """Where this machine's ZooKeeper takes clients: at the ports of its own file, or at that of the edited one."""

    NOWHERE = auto()
    PUBLIC = auto()
    PRIVATE = auto()


class Action(Enum):
    WAIT = auto()
    START_MEMBER = auto()
    #: Verify, and ask the operator. Then `Machine.is_confirmed` holds.
    CONFIRM = auto()
    #: Record on disk what `Machine.has_agreed` and `Machine.may_leave` tell.
    RECORD_AGREED = auto()
    RECORD_MAY_LEAVE = auto()
    #: Propose `Step.board`. It has no effect if the board has changed meanwhile.
    SET_BOARD = auto()
    EDIT_FILES = auto()
    RESTORE_FILES = auto()
    #: Enable ZooKeeper, run the restart command, and wait until it listens where its files say.
    RESTART_ZOOKEEPER = auto()
    #: Run the stop command, wait until it listens nowhere, and disable it.
    STOP_ZOOKEEPER = auto()
    TAKE_PORTS = auto()
    RELEASE_PORTS = auto()
    CUT_OVER = auto()
    SET_DATA_ASIDE = auto()
    #: Freeze the cluster unless it is frozen, and write its tree into ZooKeeper's data directory.
    EXPORT = auto()
    #: The ends of a run: migrated; undone, so that the member is stopped and its files are put away; or neither.
    DONE = auto()
    LEAVE = auto()
    GIVE_UP = auto()


@dataclass(frozen=True, slots=True)
class Step:
    """`text` is for the operator."""

    action: Action
    text: str
    board: Board | None = None


@dataclass(frozen=True, slots=True)
class Cluster:
    """What this machine's member answers after a linearizable read."""

    #: As in the status, or "switching" while a cutover or the end of a freeze is under way.
    phase: str
    zxid: int
    is_linked: bool
    board: Board


@dataclass(frozen=True, slots=True)
class Machine:
    """What a machine sees of itself. All but `is_confirmed` survives a crash of the command."""

    server: int
    #: Every ZooKeeper server id, with the mode that its machine tells now: empty if that is not known.
    modes: Mapping[int, str]
    zookeeper: Listens
    member_runs: bool = False
    has_ports: bool = False
    is_confirmed: bool = False
    has_agreed: bool = False
    may_leave: bool = False
    #: Both are false after a crash in the middle of an edit.
    is_edited: bool = False
    is_original: bool = True
    #: ZooKeeper cannot start, because `myid` is set aside.
    is_disabled: bool = False
    #: ZooKeeper's directories have snapshots or logs.
    has_data: bool = True
    #: If they have one snapshot and nothing else, its zxid.
    exported_zxid: int | None = None
    #: ZooKeeper answers at the client address of every server. Needed only for an undo that finds no cluster.
    is_all_public: bool = False


_EDIT = Step(Action.EDIT_FILES, "taking the client ports out of ZooKeeper's configuration")
_RESTORE = Step(Action.RESTORE_FILES, "restoring ZooKeeper's configuration")


def next_step(machine: Machine, cluster: Cluster | None, is_undo: bool) -> Step:
    """`cluster` is None if the member does not run or reaches no leader."""
    if is_undo and (leaving := _leave(machine, cluster)):
        return leaving
    if not machine.member_runs:
        return Step(Action.START_MEMBER, "starting the member")
    if cluster is None:
        return _wait("the cluster to have a leader")
    if cluster.phase == "diverged":
        return Step(Action.GIVE_UP, "the cluster has diverged from ZooKeeper; znoded migrate status says what to do")
    if cluster.phase == "switching":
        return _wait("the cluster to change its phase")
    return _backward(machine, cluster) if is_undo else _forward(machine, cluster)


def _forward(machine: Machine, cluster: Cluster) -> Step:
    board = cluster.board
    if board.is_undoing:
        return Step(Action.GIVE_UP, "the migration is being undone: run the command with --undo on this machine too")
    if cluster.phase == "frozen":
        return Step(Action.GIVE_UP, "the cluster is frozen for an export; go back with --undo, or abort the export")
    if cluster.phase != "following":
        return _after_cutover(machine)
    if board.turn == machine.server:
        return _move(machine, board)
    stage = _stage(board, machine.server)
    if stage is Stage.MOVED and machine.zookeeper is Listens.NOWHERE:
        return Step(Action.RESTART_ZOOKEEPER, "ZooKeeper is down: starting it")
    if not cluster.is_linked:
        return _wait("the cluster to follow ZooKeeper's leader")
    if stage < Stage.AGREED:
        return _agree(machine, board)
    if behind := _before(Stage.AGREED, machine, board):
        return _wait(f"the command at {_named(behind)}")
    if remaining := _before(Stage.MOVED, machine, board):
        return _take_turn(machine, board, remaining)
    return Step(Action.CUT_OVER, "cutting over")


def _agree(machine: Machine, board: Board) -> Step:
    if _stage(board, machine.server) is Stage.NEW:
        if machine.modes[machine.server] not in SERVING_MODES:  # a verification passes over a closed port
            return _wait("ZooKeeper on this machine to be in the quorum, so that its tree can be compared")
        if not machine.is_confirmed:
            return Step(Action.CONFIRM, "following ZooKeeper; verifying")
        return _reach(Stage.READY, machine, board, "ready")
    if behind := _before(Stage.READY, machine, board):
        return _wait(f"{_named(behind)} to be verified and confirmed")
    if not machine.has_agreed:
        return Step(Action.RECORD_AGREED, "all machines are ready")
    return _reach(Stage.AGREED, machine, board, "all machines are ready")


def _take_turn(machine: Machine, board: Board, remaining: list[int]) -> Step:
    """`remaining` are the servers that have yet to be restarted."""
    if board.turn is not None:
        return _wait(f"{_named([board.turn])}, whose turn it is")
    if absent := [server for server, mode in machine.modes.items() if mode not in SERVING_MODES]:
        return _wait(f"{_named(absent)}: ZooKeeper must be in the quorum there, and the command must run")
    first = min(remaining, key=lambda server: (machine.modes[server] == "leader", server))
    if first != machine.server:
        return _wait(f"{_named([first])}, whose turn it is")
    return _set(board, "it is this machine's turn", turn=machine.server)


def _move(machine: Machine, board: Board) -> Step:
    if not machine.is_edited:
        return _EDIT
    if machine.zookeeper is not Listens.PRIVATE:
        return Step(Action.RESTART_ZOOKEEPER, "restarting ZooKeeper without its client ports")
    if not machine.has_ports:
        return Step(Action.TAKE_PORTS, "opening the client ports at the member")
    return _end_turn(Stage.MOVED, machine, board)


def _end_turn(stage: Stage, machine: Machine, board: Board) -> Step:
    if machine.modes[machine.server] not in SERVING_MODES:
        return _wait("ZooKeeper to rejoin its ensemble")
    return _reach(stage, machine, replace(board, turn=None), "ZooKeeper has rejoined its ensemble")


def _after_cutover(machine: Machine) -> Step:
    if not machine.has_agreed:
        return Step(Action.GIVE_UP, "the cluster does not follow ZooKeeper, and this command has not cut it over")
    if machine.zookeeper is not Listens.NOWHERE or not machine.is_disabled:
        return Step(Action.STOP_ZOOKEEPER, "the cluster orders the writes; stopping ZooKeeper")
    if not machine.has_ports:
        return Step(Action.TAKE_PORTS, "opening the client ports at the member")
    return Step(Action.DONE, "migrated: znoded serves ZooKeeper's clients on this machine")


# ---- undo


def _leave(machine: Machine, cluster: Cluster | None) -> Step | None:
    """The last steps of an undo, or None while a machine may need this one. None has moved before all have agreed."""
    leave = Step(Action.LEAVE, "stopping the member")
    if cluster is None:
        is_unneeded = not machine.has_agreed or machine.may_leave or (machine.is_all_public and not machine.is_disabled)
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
    # One whose command does not run may have left while it reached no leader. If not, it can leave without a cluster.
    running = [each for each in _before(Stage.LEAVING, machine, board) if machine.modes[each]]
    if staying := [each for each in running if _stage(board, each) >= Stage.AGREED]:
        return _wait(f"the command with --undo at {_named(staying)}")
    return leave


def _backward(machine: Machine, cluster: Cluster) -> Step:
    board = cluster.board
    if cluster.phase == "none":
        return Step(Action.GIVE_UP, "the migration is finished; only znoded export leads back, without the sessions")
    if not board.is_undoing:
        return _set(board, "undoing the migration", is_undoing=True)
    if cluster.phase != "following":
        return _hand_data_back(machine, cluster)
    if board.turn == machine.server:
        return _give_back(machine, board)
    stage = _stage(board, machine.server)
    if stage >= Stage.MOVED and machine.zookeeper is Listens.NOWHERE:
        return Step(Action.RESTART_ZOOKEEPER, "starting ZooKeeper")
    remaining = [each for each in _before(Stage.RETURNED, machine, board) if _stage(board, each) >= Stage.MOVED]
    if remaining or board.turn is not None:
        return _take_turn(machine, board, remaining)
    return Step(Action.RECORD_MAY_LEAVE, "ZooKeeper has all client ports")


def _hand_data_back(machine: Machine, cluster: Cluster) -> Step:
    """Writes wait from the freeze on, so all that can be done before it comes first, on every machine."""
    board, stage = cluster.board, _stage(cluster.board, machine.server)
    if cluster.phase == "own" and (board.turn is not None or max(board.stages.values(), default=0) > Stage.STANDBY):
        stages = dict.fromkeys(machine.modes, Stage.MOVED)
        return _set(board, "the cluster has taken writes since the last export", turn=None, stages=stages)
    if stage < Stage.STANDBY:
        if not machine.is_edited and (machine.has_ports or not machine.is_original):  # after a cutover by hand
            return _EDIT
        if machine.zookeeper is not Listens.NOWHERE or not machine.is_disabled:
            return Step(Action.STOP_ZOOKEEPER, "stopping ZooKeeper")
        if machine.has_data:
            return Step(Action.SET_DATA_ASIDE, "setting ZooKeeper's outdated data aside")
        return _reach(Stage.STANDBY, machine, board, "ready for the export")
    if behind := _before(Stage.STANDBY, machine, board):
        return _wait(f"the command with --undo at {_named(behind)}")
    if stage < Stage.EXPORTED:
        if cluster.phase == "own" or machine.exported_zxid != cluster.zxid:
            return Step(Action.EXPORT, "exporting the tree; writes wait until ZooKeeper has started")
        return _reach(Stage.EXPORTED, machine, board, "the tree is exported")
    if behind := _before(Stage.EXPORTED, machine, board):
        return _wait(f"the export at {_named(behind)}")
    if machine.zookeeper is Listens.NOWHERE:
        return Step(Action.RESTART_ZOOKEEPER, "starting ZooKeeper")
    return _wait("the cluster to follow ZooKeeper's leader")


def _give_back(machine: Machine, board: Board) -> Step:
    if not machine.is_original:
        return _RESTORE
    if machine.has_ports:
        return Step(Action.RELEASE_PORTS, "closing the client ports at the member")
    if machine.zookeeper is not Listens.PUBLIC:
        return Step(Action.RESTART_ZOOKEEPER, "restarting ZooKeeper with its client ports")
    return _end_turn(Stage.RETURNED, machine, board)


# ---- the board


def _stage(board: Board, server: int) -> Stage:
    return Stage(board.stages.get(server, Stage.NEW))


def _before(stage: Stage, machine: Machine, board: Board) -> list[int]:
    return [server for server in machine.modes if _stage(board, server) < stage]


def _reach(stage: Stage, machine: Machine, board: Board, text: str) -> Step:
    return _set(board, text, stages={**board.stages, machine.server: stage})


def _set(board: Board, text: str, **changes: object) -> Step:
    return Step(Action.SET_BOARD, text, replace(board, version=board.version + 1, **changes))  # type: ignore[arg-type]


def _wait(what: str) -> Step:
    return Step(Action.WAIT, f"waiting for {what}")


def _named(servers: Iterable[int]) -> str:
    return ", ".join(f"server.{server}" for server in sorted(servers))
