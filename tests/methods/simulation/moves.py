"""Moves a run's tenant to another cluster and back during the faults. The move may crash, resume or be aborted.

The mover and the admin routes are the real code. The other cluster is one member in memory, without faults. The checks:

- one writable cluster: the tenant is never writable in both clusters, and leaves only when it has no ephemeral left
- move keeps the data: the tenant arrives with all the values that it had
- zxids grow across a move: the tenant's zxids keep growing from one cluster to the other, and back
"""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.api.harness import b64
from tests.methods.simulation.machine import Machine
from tests.methods.simulation.reference import Step
from tests.methods.simulation.rules import NAME, POLICY, TOP, Access, Nodes, Rules, is_within
from tests.methods.simulation.tenants import has_tenant
from tests.methods.simulation.world import Process
from tests.tenants.moves.cells import SUPER, MemoryCell, Report
from tests.zab_raft.core.history import require
from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.routes import moves as tenant_moves
from znoded.api.reads import Reads
from znoded.cli.tenants.mover import Aborter, MoveFailed, Mover, StepRefused
from znoded.common.feature_level import Level
from znoded.net.http.errors import RouteError
from znoded.tree.commands import Command as StoredCommand
from znoded.tree.moves.state import Phase, decode_sessions
from znoded.tree.tree import Tree
from znoded.tree.znode import data_of, owner_of

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: The share of the runs with a tenant in which it moves.
ODDS = 0.6
HERE, THERE = "here", "there"
LATENCY_S = 0.002
RETRY_S = 0.1
REQUEST_TIMEOUT_S = 1.0
#: For each request.
CRASH_ODDS = 0.02
ABORT_ODDS = 0.5
MAX_MOVES = 2

Request = tuple[str, Endpoint[Any], dict[str, Any]]


def has_moves(seed: int) -> bool:
    return has_tenant(seed) and random.Random(f"{seed} has moves").random() < ODDS


class Unanswered(Exception):
    """Interrupts the replay of a `Command` at its first request without an answer. Its `args` are that request."""


class Command:
    """One run of `znoded tenant move`, or of its abort, advanced one request at a time.

    The real command blocks on each request, which a simulated event cannot do. So `next_request` replays the command
    from its start with the answers so far.
    """

    def __init__(self, source: str, target: str, move_id: int, is_abort: bool) -> None:
        #: JSON text, or the refusal.
        self.answers: list[str | StepRefused] = []
        self._urls, self._move_id, self._is_abort = (source, target), move_id, is_abort

    def next_request(self) -> Request | None:
        answers = iter(self.answers)

        def call(url: str, endpoint: Endpoint[Any], **fields: Any) -> Any:
            answer = next(answers, None)
            if answer is None:
                raise Unanswered(url, endpoint, fields)
            if isinstance(answer, StepRefused):
                raise answer
            return json.loads(answer)

        source, target = (SimpleNamespace(url=url, call=partial(call, url)) for url in self._urls)
        try:
            with suppress(MoveFailed):
                if self._is_abort:
                    Aborter(NAME.decode(), source, target, Report()).run()
                else:
                    Mover(NAME.decode(), source, target, Report(), lambda: self._move_id).run()
        except Unanswered as unanswered:
            return unanswered.args
        return None


def values_of(nodes: Nodes) -> dict[bytes, bytes]:
    """What a move has to keep."""
    paths = [path for path in nodes if is_within(path, TOP) or path == POLICY]
    return {path: data_of(nodes[path]) for path in paths if not owner_of(nodes[path])}


class Moves:
    """Plays an operator who moves a tenant's subtree between two clusters, and checks its data after each move.

    "Here" is the simulated cluster, and "there" is the other one.
    """

    def __init__(self, simulation: Simulation, rules: Rules, is_possible: bool) -> None:
        self._simulation = simulation
        self._world = simulation.world
        self._rules = rules
        self._chance = random.Random(f"{simulation.seed} moves")
        self._is_on = is_possible and has_moves(simulation.seed)
        self._other: MemoryCell
        self._routes: dict[Process, tenant_moves.Moves] = {}
        self._command: Command | None = None
        self._begun = 0
        self._is_there = False
        #: The last zxid at which the tenant was writable here.
        self._writable_zxid = 0
        self._values: dict[bytes, bytes] = {}
        #: The sessions without an ephemeral that a move ended.
        self._empty: set[int] = set()

    def start(self) -> None:
        if self._is_on:
            self._other = MemoryCell(THERE)
            self._other.tree.move_zxid(self._other.tree.zxid + self._chance.choice((0, 500, 1 << 40)))
            self._later(self._begin, self._chance.uniform(0.5, 2.0))

    def give_up(self) -> None:
        """Stop moving and checking. After a restore or recovery, both clusters may have the tenant, as documented."""
        self._is_on, self._command = False, None

    def finish(self) -> None:
        """Wait until no move is unfinished. Running the command again must be enough to end any move."""
        self._simulation._await("end of the tenant's move", lambda: not self._is_on or self._is_over)
        self._is_on = False

    @property
    def _is_over(self) -> bool:
        self._simulation._tidy()
        is_here_over = self._rules.access_at(self._simulation.reference.last).phase in ("settled", "away")
        return is_here_over and not self._other.placement.is_unfinished and self._command is None

    # ---- the operator

    def _later(self, act: Callable[[], None], delay_s: float) -> None:
        self._world.at(delay_s, "mover", lambda: self._is_on and act())

    def _begin(self) -> None:
        """Resume or abort what is unfinished, or begin the next move."""
        chance, there = self._chance, self._other.placement
        phase = self._rules.access_at(self._simulation.reference.last).phase
        is_unfinished = there.is_unfinished or phase not in ("settled", "away")
        is_leaving = phase in ("frozen", "released", "purging") or there.phase in (Phase.INCOMING, Phase.DISCARDING)
        may_begin = self._begun < (1 if self._simulation.is_calm and not self._is_there else MAX_MOVES)
        if is_unfinished:
            is_abort = chance.random() < ABORT_ODDS
        elif may_begin and self._rules.level >= Level.TENANT_MOVES and (self._is_there or POLICY in self._rules.nodes):
            is_leaving, is_abort = not self._is_there, False
            self._begun += 1
        else:
            self._later(self._begin, RETRY_S)
            return
        urls = (HERE, THERE) if is_leaving else (THERE, HERE)
        self._world.note(f"the operator {'aborts' if is_abort else 'moves'} from {urls[0]} to {urls[1]}")
        self._command = Command(*urls, chance.getrandbits(60) + 1, is_abort)
        self._go_on(self._command)

    def _go_on(self, command: Command) -> None:
        request = command.next_request()
        if request is not None:
            self._send(command, request, len(command.answers))
        if request is None or (not self._simulation.is_calm and self._chance.random() < CRASH_ODDS):
            self._simulation.reached["mover crashed"] += request is not None
            self._command = None
            self._later(self._begin, self._chance.uniform(0.05, 0.5))

    def _send(self, command: Command, request: Request, place: int) -> None:
        """Again and again, until it is answered."""
        if self._command is not command or len(command.answers) > place:
            return
        url, endpoint, fields = request
        answered = partial(self._answered, command, place, RETRY_S if endpoint.name == "drain" else LATENCY_S)
        again = partial(self._send, command, request, place)
        if url == THERE:
            self._ask_other(endpoint, fields, answered)
        elif machines := [each for each in self._simulation.machines.values() if each.is_listening]:
            machine = self._chance.choice(machines)
            machine.process.run(partial(self._ask_member, machine, endpoint.name, fields, answered))
            self._later(again, REQUEST_TIMEOUT_S)
        else:
            self._later(again, RETRY_S)

    def _answered(self, command: Command, place: int, delay_s: float, answer: str | StepRefused) -> None:
        if self._command is command and len(command.answers) == place:
            command.answers.append(answer)
            self._later(lambda: self._command is command and self._go_on(command), delay_s)

    def _ask_member(self, machine: Machine, route: str, fields: dict[str, Any], answered: Callable[..., None]) -> None:
        member = machine.member
        if machine.process not in self._routes:
            reads, propose = (
                Reads(member.tree, member.availability, member.gate, member.reactor),
                member.backend.propose,
            )
            self._routes[machine.process] = tenant_moves.Moves(reads, machine.parts.moves, propose, lambda: HERE)
        handler = getattr(self._routes[machine.process], "step" if route in tenant_moves.STEPS else route)
        serving = Deferred.fromCoroutine(handler(SimpleNamespace(name=route, body=json.dumps(fields).encode())))

        def refused(failure: Failure) -> None:
            if not failure.check(RouteError):
                self._world.fault = self._world.fault or failure.getTraceback()
            elif failure.value.status == 409:
                answered(StepRefused(failure.getErrorMessage()))

        serving.addCallback(json.dumps).addCallbacks(answered, refused)

    def _ask_other(self, endpoint: Endpoint[Any], fields: dict[str, Any], answered: Callable[..., None]) -> None:
        try:
            answered(json.dumps(self._other.call(endpoint, **fields)))
        except StepRefused as refusal:
            answered(refusal)
        if self._other.placement.phase is Phase.SETTLED and POLICY in self._other.tree.nodes and not self._is_there:
            self._arrived_there()

    # ---- the checks

    def _arrived_there(self) -> None:
        nodes, other = self._rules.nodes, self._other
        require(Access.of(nodes).phase == "released", "one writable cluster", "the tenant is writable in both clusters")
        locks = [path for path, node in nodes.items() if is_within(path, TOP) and owner_of(node)]
        require(
            not locks,
            "one writable cluster",
            f"the tenant is writable in the other cluster, and {locks} are still held here",
        )
        require(
            values_of(other.tree.nodes) == self._values,
            "move keeps the data",
            "the tenant arrives there with other values",
        )
        require(
            other.tree.zxid > self._writable_zxid,
            "zxids grow across a move",
            f"the other cluster is at zxid {other.tree.zxid}",
        )
        other.done("txn", {"then": [{"op": "put", "key": TOP.decode(), "value": b64(b"")}]}, user=SUPER)
        self._values, self._writable_zxid, self._is_there = values_of(other.tree.nodes), other.tree.zxid, True
        self._simulation.reached["tenant left"] += 1

    def cut_short(self, session_id: int) -> bool:
        """Whether a move may end this session before its timeout: it has no ephemeral, so it holds no lock."""
        return session_id in self._empty

    def may_disconnect(self, tree: Tree, session_id: int) -> bool:
        """Whether a move is a reason for a server with this tree to close the session's connection."""
        step = self._simulation.reference.steps.get(tree.zxid)
        is_switch = step is not None and step.op in (StoredCommand.MOVE_RELEASE, StoredCommand.MOVE_ACTIVATE)
        clients = [client for client in self._simulation.clients if client.session_id == session_id]
        is_stale = tree.moves.of(NAME).left_zxid and any(client.restores_watch_in(TOP) for client in clients)
        return is_switch or bool(is_stale) or session_id in tree.moves.ending

    def applied(self, tree: Tree, step: Step) -> None:
        if step.op == StoredCommand.END_SESSIONS and not step.result[3]:
            sessions = filter(None, map(tree.sessions.get, decode_sessions(step.record)))
            self._empty.update(session.id for session in sessions if not session.ephemerals)
            self._simulation.reached["session ended by a move"] += 1
        if not self._is_on or POLICY not in tree.nodes or tree.moves.of(NAME).phase is not Phase.SETTLED:
            return
        self._simulation.reached["move aborted"] += step.op == StoredCommand.MOVE_THAW and not step.result[3]
        if self._is_there:
            require(self._other.placement.has_left, "one writable cluster", "the tenant is writable in both clusters")
            require(
                values_of(tree.nodes) == self._values, "move keeps the data", "the tenant comes back with other values"
            )
            require(
                tree.zxid > self._writable_zxid,
                "zxids grow across a move",
                f"the tenant comes back at zxid {tree.zxid}",
            )
            self._simulation.reached["tenant came back"] += 1
        self._values, self._writable_zxid, self._is_there = values_of(tree.nodes), tree.zxid, False
