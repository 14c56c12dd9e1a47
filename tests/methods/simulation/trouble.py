"""The random parameters of a simulator run (cluster size, duration, fault rates), and its shortened timeouts."""

from __future__ import annotations

import random
from dataclasses import dataclass

#: The least session timeout is two ticks, the greatest twenty.
TICK_MS = 400
HEARTBEAT_MS = 100
ELECTION_MS = 400
#: `limits.expiry_hold_ms`, scaled like the tick.
MAX_HOLD_MS = 9_000


@dataclass
class Trouble:
    """The cluster size, timing and fault rates of one run, drawn from its seed.

    - Faults are injected for `lasts_s`, on average every `pause_s`.
    - `think_s` is a client's mean time between requests, and `write_s` the typical time of a disk write.
    - `late`, `repeat` and `queue_full` are probabilities per message between members.
    - `skew` is the largest ratio between the rates of two clocks.
    - The fields that end in `_bytes` set the members' log and checkpoint limits.
    - The other integers, from `kill` on, are relative weights for picking the next fault.
    """

    members: int
    learners: int
    clients: int
    lasts_s: float
    pause_s: float
    think_s: float
    late: float
    repeat: float
    queue_full: float
    skew: float
    write_s: float
    kill: int
    power_cut: int
    stop: int
    pause: int
    suspend: int
    cut: int
    part: int
    break_off: int
    slow_disk: int
    full_disk: int
    failing_disk: int
    hand_over: int
    checkpoint: int
    wall_clock: int
    change: int
    lines: int
    checkpoint_bytes: int
    log_tail_bytes: int
    hung_disk: int
    flip: int
    burst: int
    log_backlog_bytes: int = 1 << 30

    @classmethod
    def drawn(cls, chance: random.Random) -> Trouble:
        return cls(
            members=chance.choice((1, 2, 3, 3, 3, 3, 4, 5)),
            learners=chance.choice((0, 0, 0, 1)),
            clients=chance.choice((2, 3, 4)),
            lasts_s=chance.choice((3.0, 5.0, 8.0)),
            pause_s=chance.choice((0.1, 0.3)),
            think_s=chance.choice((0.06, 0.2)),
            late=chance.choice((0.0, 0.02, 0.1)),
            repeat=chance.choice((0.0, 0.0, 0.05)),
            queue_full=chance.choice((0.0, 0.0, 0.02)),
            skew=chance.choice((1.0, 1.2)),
            write_s=chance.choice((0.001, 0.005, 0.03)),
            kill=chance.choice((0, 2, 4)),
            power_cut=chance.choice((0, 0, 2)),
            stop=chance.choice((0, 0, 1)),
            pause=chance.choice((0, 0, 2)),
            suspend=chance.choice((0, 0, 1)),
            cut=chance.choice((0, 0, 3)),
            part=chance.choice((0, 0, 3)),
            break_off=chance.choice((0, 2)),
            slow_disk=chance.choice((0, 0, 2)),
            full_disk=chance.choice((0, 0, 1)),
            failing_disk=chance.choice((0, 0, 1)),
            hand_over=chance.choice((0, 1)),
            checkpoint=chance.choice((1, 3, 10)),
            wall_clock=chance.choice((0, 1)),
            change=chance.choice((0, 0, 0, 3)),
            lines=chance.choice((2, 4)),
            checkpoint_bytes=chance.choice((1 << 30, 1 << 30, 3000)),
            log_tail_bytes=chance.choice((0, 2000)),
            hung_disk=chance.choice((0, 0, 1)),
            flip=chance.choice((0, 2)),
            burst=chance.choice((0, 0, 1)),
        )
