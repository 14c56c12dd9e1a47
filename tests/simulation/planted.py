"""Bugs that are planted in the product, one at a time: the simulator has to find each.

python -m tests.simulation.planted                     all of them, until each is found
python -m tests.simulation.planted --seeds 100 [NAME ..]   in how many of so many seeds each is found
"""

from __future__ import annotations

import argparse
import itertools
import re
import struct
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest import mock

from tests.simulation.planted_in_features import IN_FEATURES
from tests.simulation.planted_in_operations import IN_OPERATIONS
from tests.simulation.planted_in_proxies import IN_PROXIES, Plant
from tests.simulation.proxies import has_proxies
from tests.simulation.scenarios import run_scenario
from tests.simulation.simulation import run
from tests.zab_raft.core.history import Violation
from znoded.daemon.front_end import FrontEnd
from znoded.member.application import Leadership
from znoded.member.peer_messages import SessionReportReceiver
from znoded.net.reactor.interface import wall_ms
from znoded.server.delivery import set_watches
from znoded.server.delivery.delivery import Delivery
from znoded.server.delivery.flusher import Flusher
from znoded.server.handshake import Handshake
from znoded.server.requests import pipeline
from znoded.server.requests.pipeline import Pipeline
from znoded.server.sessions.expiry import SessionClock
from znoded.server.sessions.live import SessionTracker
from znoded.tree.ages import Ages
from znoded.tree.commands import HEAD, HEAD_BYTES
from znoded.tree.tree import Tree
from znoded.watches.catch_up import catch_up
from znoded.zab_raft.core.messages import HardState
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.loop.own_proposals import OwnProposals
from znoded.zab_raft.replica.loop.read_barrier import ReadBarrier
from znoded.zab_raft.replica.loop.ready_loop import ReadyLoop
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.recovery import Recovery

#: Python's errors for a planted bug that uses an old name or signature. Such a crash does not count as finding it.
STALE_PLANT = re.compile("has no attribute|(positional|keyword|keyword-only) argument")
MAX_SEEDS = 200


def _reads_without_the_gate() -> list[Plant]:
    return [(pipeline, "GATED", lambda _: frozenset())]


def _reads_confirmed_by_nobody() -> list[Plant]:
    def ask(barrier: Any, node: Any) -> None:
        reads, barrier._collected = barrier._collected, []
        for then in reads:
            then(True)

    return [(ReadBarrier, "request_index", lambda _: ask)]


def _proposals_are_forwarded_once() -> list[Plant]:
    return [(OwnProposals, "resend", lambda _: lambda own: None)]


def _acknowledged_before_it_is_durable() -> list[Plant]:
    def change(take: Any) -> Any:
        def early(loop: Any, node: Any, ready: Any) -> None:
            for message in ready.messages_after_sync:
                loop._peers.send(message.to, FrameKind.RAFT, message)  # past the replica's own invariants
            take(loop, node, ready)

        return early

    return [(ReadyLoop, "_process", change)]


def _the_last_entry_is_lost_at_a_restart() -> list[Plant]:
    def change(read: Any) -> Any:
        def lossy(recovery: Any) -> None:
            read(recovery)
            if recovery.entries and recovery.hard_state.commit < recovery.last_index:
                recovery.entries.pop()
                recovery.last_index -= 1
                if recovery.entries:
                    recovery.last_term = recovery.entries[-1].term

        return lossy

    return [(Recovery, "read", change)]


def _the_vote_is_forgotten_at_a_restart() -> list[Plant]:
    def change(read: Any) -> Any:
        def forgetful(recovery: Any) -> None:
            read(recovery)
            state = recovery.hard_state
            recovery.hard_state = HardState(state.term, 0, state.commit)

        return forgetful

    return [(Recovery, "read", change)]


def _before_each_command(tamper: Callable[[Tree, bytes], bytes]) -> list[Plant]:
    def change(apply_batch: Any) -> Any:
        return lambda tree, zxid, commands: apply_batch(tree, zxid, (tamper(tree, command) for command in commands))

    return [(Tree, "apply_batch", change)]


def _admitting(keep: Callable[[Any, int, int], None]) -> list[Plant]:
    def lenient(tree: Tree, command: bytes) -> bytes:
        if len(command) >= HEAD_BYTES:
            _, session_id, attach, sequence, _, _ = HEAD.unpack_from(command)
            session = tree.sessions.get(session_id)
            if session is not None and sequence > 0:
                keep(session, attach, sequence)
        return command

    return _before_each_command(lenient)


def _commands_apply_twice() -> list[Plant]:
    def keep(session: Any, attach: int, sequence: int) -> None:
        if attach == session.attach:
            session.sequence = sequence - 1

    return _admitting(keep)


def _commands_of_an_old_attach_apply() -> list[Plant]:
    def keep(session: Any, attach: int, sequence: int) -> None:
        session.attach, session.sequence = attach, sequence - 1

    return _admitting(keep)


def _attaches_of_two_processes_are_alike() -> list[Plant]:
    def change(init: Any) -> Any:
        def unmarked(handshake: Any, *arguments: Any, **keywords: Any) -> None:
            init(handshake, *arguments, **keywords)
            handshake._mark = 0
            handshake._first_attach = handshake._next_attach(0)

        return unmarked

    return [(Handshake, "__init__", change)]


def _no_grace_when_the_leader_changes() -> list[Plant]:
    return [(SessionTracker, "restart_clock", lambda _: lambda *arguments: False)]


def _touches_are_not_heard_by_the_leader() -> list[Plant]:
    return [(SessionReportReceiver, "reported", lambda _: lambda heard, raft_id, payload: None)]


def _a_paused_leader_goes_on_to_expire() -> list[Plant]:
    def change(end: Any) -> Any:
        def blind(expiry: Any) -> None:
            expiry._checked_ms = expiry._time_ms = expiry._state.monotonic_ms()
            end(expiry)

        return blind

    return [(SessionClock, "_check", change)]


def _notified_behind_the_replies() -> list[Plant]:
    late: list[tuple[Any, int, list[Any]]] = []

    def notify(delivery: Any, zxid: int, ends_batch: bool) -> None:
        late.append((delivery, zxid, list(delivery._state.tree.events)))

    def change(original: Any) -> Any:
        def flush(flusher: Any) -> None:
            tree = flusher._tree
            for each, zxid, events in list(late):
                if each._flusher is flusher:
                    before, tree.events = tree.events, events
                    original_notify(each, zxid, False)
                    tree.events = before
                    late.remove((each, zxid, events))
            original(flusher)

        return flush

    original_notify = Delivery._notify
    return [(Delivery, "_notify", lambda _: notify), (Flusher, "flush", change)]


def _nothing_is_caught_up() -> list[Plant]:
    def blind(watches: Any, watcher: Any, view: Any, zxid: int, **lists: Any) -> Any:
        return catch_up(watches, watcher, view, view._tree.zxid, **lists)

    return [(set_watches, "catch_up", lambda _: blind)]


def _reads_overtake_their_sessions_writes() -> list[Plant]:
    def in_turn(_pipeline: Any, connection: Any, xid: int, send: Any, record: bytes) -> None:
        send(connection, xid, record)

    return [(Pipeline, "_reply_in_order", lambda _: in_turn)]


def _clients_stay_when_a_snapshot_comes() -> list[Plant]:
    def load(member: Any, read_table: Any) -> None:
        member.tree.load(read_table)
        member.state.track_sessions()

    return [(FrontEnd, "load", lambda _: load)]


def _each_member_has_its_own_time() -> list[Plant]:
    return _before_each_command(lambda _tree, command: struct.pack(">q", wall_ms()) + command[8:])


def _a_checkpoint_without_the_sequence_numbers() -> list[Plant]:
    def change(take: Any) -> Any:
        return lambda tree: {**take(tree), b"created": {}}

    return [(Tree, "take_changes", change)]


def _forwarded_commands_keep_their_time() -> list[Plant]:
    return [(Leadership, "stamped", lambda _: lambda leadership, commands: commands)]


def _ttl_nodes_expire_by_the_wall_clock() -> list[Plant]:
    return [(Ages, "is_older", lambda _: lambda ages, now_ms, wall, zxid, time_ms, age_ms: wall - time_ms > age_ms)]


def _the_level_is_not_stored() -> list[Plant]:
    return [(DataDirectory, "require_level", lambda _: lambda directory, level: None)]


PLANTED: dict[str, Callable[[], list[Plant]]] = {
    plant.__name__.strip("_").replace("_", "-"): plant
    for plant in (
        _reads_without_the_gate,
        _reads_confirmed_by_nobody,
        _proposals_are_forwarded_once,
        _acknowledged_before_it_is_durable,
        _the_last_entry_is_lost_at_a_restart,
        _the_vote_is_forgotten_at_a_restart,
        _commands_apply_twice,
        _commands_of_an_old_attach_apply,
        _attaches_of_two_processes_are_alike,
        _no_grace_when_the_leader_changes,
        _touches_are_not_heard_by_the_leader,
        _a_paused_leader_goes_on_to_expire,
        _notified_behind_the_replies,
        _nothing_is_caught_up,
        _reads_overtake_their_sessions_writes,
        _clients_stay_when_a_snapshot_comes,
        _each_member_has_its_own_time,
        _a_checkpoint_without_the_sequence_numbers,
        _forwarded_commands_keep_their_time,
        _ttl_nodes_expire_by_the_wall_clock,
        _the_level_is_not_stored,
        *IN_PROXIES,
        *IN_OPERATIONS,
        *IN_FEATURES,
    )
}


@contextmanager
def planted(name: str) -> Iterator[None]:
    """For as long as this lasts, the product has this bug."""
    with ExitStack() as stack:
        for owner, attribute, change in PLANTED[name]():
            stack.enter_context(mock.patch.object(owner, attribute, change(getattr(owner, attribute))))
        yield


def seeds_for(name: str, count: int) -> Iterator[int]:
    """The first seeds that could find this bug."""
    plant = PLANTED[name]
    can_find = has_proxies if plant in IN_PROXIES else IN_FEATURES.get(plant, lambda _seed: True)
    return itertools.islice(filter(can_find, itertools.count()), count)


def finds(name: str, seed: int) -> str:
    """What a run of this seed finds, in the bug's scenario if it has one; empty for nothing."""
    scenario = IN_OPERATIONS.get(PLANTED[name])
    try:
        run_scenario(scenario, seed) if scenario else run(seed)
    except Violation as violation:
        lines = str(violation).splitlines()
        fault = next((line for line in reversed(lines) if "Violation" in line), lines[-2])
        assert not STALE_PLANT.search(fault), f"{name} no longer fits the code: {fault}"
        return fault
    return ""


def main() -> None:
    parser = argparse.ArgumentParser(description="Plant bugs, and see if the simulator finds them.")
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--seeds", type=int, metavar="COUNT", help="run so many for each, whatever is found")
    arguments = parser.parse_args()
    missed = 0
    for name in arguments.names or PLANTED:
        found: list[tuple[int, str]] = []
        with planted(name):
            for seed in seeds_for(name, arguments.seeds or MAX_SEEDS):
                if fault := finds(name, seed):
                    found.append((seed, fault))
                    if not arguments.seeds:
                        break
        missed += not found
        first, fault = found[0] if found else (0, "")
        print(f"{name}: found in {len(found)}, first by seed {first}: {fault[:110]}" if found else f"{name}: MISSED")
        sys.stdout.flush()
    sys.exit(bool(missed))


if __name__ == "__main__":
    main()
