"""Planted bugs in locks and fencing, for the three simulations of lock holders."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planted.table import by_name

TENURE = "library_core/tenure.py"
OPEN_LOCK = Mutant("lock-lets-everybody-in", "recipes/names.py", "None if blocker is None else blocker.name", "None")
OPEN_GUARD = Mutant(
    "guard-lets-everybody-in",
    "fencing/in_process.py",
    "self._check_process()\n        token = token_number(token)",
    "yield\n        return",
)

#: For the holders in the cluster simulation.
CLUSTER = by_name(
    OPEN_LOCK,
    OPEN_GUARD,
    Mutant(
        "lease-is-trusted-too-long",
        TENURE,
        "self._survive_outage = survive_outage",
        "self._survive_outage, session_timeout_s = survive_outage, 1.5 * session_timeout_s",
    ),
)
#: For the simulation of the Kazoo recipes.
RECIPES = by_name(
    OPEN_LOCK,
    Mutant(
        "lease-is-trusted-too-long",
        TENURE,
        "self.session_timeout_s, self._grace_ends_s)",
        "self.session_timeout_s, self._grace_ends_s) + self.session_timeout_s",
    ),
    Mutant(
        "confirmation-counts-from-its-reply",
        TENURE,
        "if self.standing(now_s) is Standing.LOST:",
        "if self.standing(sent_s := now_s) is Standing.LOST:",
    ),
    Mutant(
        "lost-lease-skips-the-delay",
        "recipes/lock_delay.py",
        "found_delay_ms(setting.result()[0])",
        "setting.result() and 0",
    ),
    Mutant("server-skips-the-delay", "tree/lock_delay.py", "parse_delay_ms(data_of(option))", "0"),
    Mutant("unanswered-create-is-not-removed", "recipes/removal.py", "if not each.path.startswith(KEPT)]", "if False]"),
    Mutant(
        "waiter-misses-the-release",
        "recipes/watching.py",
        'names = {None, event.path and event.path.rpartition("/")[2]}',
        "return",
    ),
    Mutant(
        "own-session-stays-open", "recipes/connection.py", "if not self.is_own or self.origin.is_inherited:", "if True:"
    ),
    Mutant("retries-do-not-pause", "recipes/retry.py", "took_s = time.monotonic() - self._began_s", "return 0.0"),
    OPEN_GUARD,
)
#: For the simulation of the native client.
CLIENT = by_name(
    Mutant(
        "timeout counts from the reply",
        "client/sessions.py",
        "confirm(sent_s, io.now_s())",
        "confirm(io.now_s(), io.now_s())",
    ),
    Mutant("deleted key stays held", "client/held_keys.py", "if key in missing:", "if False:"),
    Mutant("jeopardy is not reported", "client/held_keys.py", "self.unconfirmed = set(self._reports)", "return"),
    Mutant(
        "jeopardy is not waited for",
        "client/locks.py",
        "        with suppress(TimeoutError):\n",
        "        return True\n        with suppress(TimeoutError):\n",
    ),
    Mutant(
        "check always passes",
        "client/locks.py",
        "if self.session.origin.is_inherited:\n            raise LockLost(",
        "return\n        if False:\n            raise LockLost(",
    ),
    Mutant("guard ignores the token", "client/locks.py", '.when_create_revision(self.key, "=", self.token)', ""),
    Mutant(
        "lock-delay is skipped",
        "client/lock_delays.py",
        "delay_ms = found_delay_ms(None, is_readable=False)",
        "return 0",
    ),
    Mutant(
        "failed acquire is not withdrawn",
        "client/multiplexed.py",
        "async def is_withdrawn(self) -> bool:",
        "async def is_withdrawn(self) -> bool:\n        return True",
    ),
    Mutant("release is not repeated", "client/sessions.py", "return self._closing is not None", "return True"),
    Mutant(
        "retries do not pause",
        "client/retries.py",
        "now_s = self._io.now_s()\n        if self._deadline_s is None:",
        "return True\n        if False:",
    ),
    Mutant(
        "any line of a stream is progress",
        "client/retries.py",
        '"""\n        self._deadline_s = None',
        '"""\n        self.reset()',
    ),
    Mutant("writers share", "client/client.py", "if shared:", "if True:"),
)
#: For the leader loops and shard workers in those two simulations.
RECIPE_LOOPS = by_name(
    Mutant(
        "early release",
        "recipes/candidate.py",
        "if stop := self._stop_task:\n",
        "if stop := self._stop_task:\n            self.lease and self.lease.release()\n",
    ),
    Mutant("no stop at a loss", "recipes/candidate.py", "lease._at_end(lambda: self._tell(stop))", "pass"),
    Mutant("no second term", "recipes/candidate.py", "self._stopping.wait(PAUSE_S)", "self._stopping.wait()"),
    Mutant("needless stop", "recipes/shards.py", "kept = set(share)", "kept = set(share[1:])"),
    Mutant("no handover", "recipes/shards.py", "kept = set(share)", "kept = set(self._owned)"),
)
CLIENT_LOOPS = by_name(
    Mutant("early release", "client/candidate.py", "not await wait_for(io, done, STOP_S)", "False"),
    Mutant(
        "early close of the session",
        "client/runner.py",
        "self.stopping.set()",
        "self.stopping.set()\n            self._session and self.io.spawn(self._session.close())",
    ),
    Mutant("no stop at a loss", "client/candidate.py", "self._io.spawn(_set_at_end(held, interrupt))", "pass"),
    Mutant("no second term", "client/candidate.py", "self._interrupt, PAUSE_S)", "self._interrupt, 1e6)"),
    Mutant("needless stop", "client/shards.py", "kept = set(share)", "kept = set(share[1:])"),
    Mutant("no handover", "client/shards.py", "kept = set(share)", "kept = set(share and self._owned)"),
)
