"""Patches the process for a simulated run: time, sleep, randomness, logging and process exit go to the simulation.

The server takes these from Python's modules, not as arguments, because only the simulation needs to replace them. A
"law" is one such patch: (owner, attribute name, replacement). Some laws scale the server's size limits down.
"""

from __future__ import annotations

import gc
import os
import random
import secrets
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger, LogLevel

from tests.methods.simulation.busy import busy_laws
from tests.methods.simulation.reference import ObservedTree
from tests.methods.simulation.snapshot_streams import STREAM_LAWS
from tests.methods.simulation.windows import window_laws
from tests.zab_raft.core.history import require
from znoded.daemon import front_end
from znoded.proxy import proposals
from znoded.proxy.feed import downstream
from znoded.server import state

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation


@contextmanager
def simulated(simulation: Simulation) -> Iterator[None]:
    """For as long as this lasts, all that asks for the time or for chance asks the simulation.

    Garbage is collected before and at the end, never in between: a Deferred logs its unhandled failure when it is
    collected, and that must fail the run that left it and no other. All servers end with the block.
    """
    world = simulation.world

    def emit(_logger: Logger, level: Any, format: str | None = None, **named: Any) -> None:
        if "log_failure" in named:
            # Not raised: it may be told by a destructor, or by something that goes on regardless.
            world.fault = world.fault or f"{format}: {named['log_failure'].getTraceback()}"
        if level is LogLevel.critical:
            simulation.last_words = str(named.get("reason", format))

    def exit_in_failure(reactor: Any, reason: str) -> None:
        simulation.last_words = reason
        reactor.stop()

    laws: list[tuple[Any, str, Any]] = [
        (time, "time", world.wall_s),
        (time, "time_ns", lambda: int(world.wall_s() * 1e9)),
        (time, "monotonic", world.monotonic_s),
        (time, "monotonic_ns", lambda: int(world.monotonic_s() * 1e9)),
        (time, "sleep", lambda _seconds: None),
        (os, "urandom", world.chance.randbytes),
        (secrets, "token_bytes", world.chance.randbytes),
        (random, "_urandom", random.Random(f"{simulation.seed} system").randbytes),  # behind every `SystemRandom`
        (Logger, "emit", emit),
        (front_end, "exit_in_failure", exit_in_failure),
        (state, "Tree", ObservedTree),
        # So small that a snapshot takes many round trips, and that a slow proxy is dropped.
        (downstream, "ROWS_PER_FRAME", 4),
        (downstream, "QUEUE_MARGIN_BYTES", 4_000),
        (proposals, "WINDOW_BYTES", simulation.proxies.window_bytes),
        *STREAM_LAWS,
        *busy_laws(simulation),
        *window_laws(simulation),
    ]
    gc.collect()
    gc.disable()
    with ExitStack() as undo:
        undo.callback(gc.enable)
        for owner, name, law in laws:
            undo.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, law)
        try:
            yield
            gc.collect()
            require(not world.fault, "fault", world.fault)
        finally:
            for server in (*simulation.servers, *simulation.features.copies.machines):
                server.end(is_heard=False)
