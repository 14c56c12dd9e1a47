"""Faults of the native client: a lost lock that seems held, a write that is applied twice, and a busy loop."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

MUTANTS = [
    Mutant("guarded-txn-ignores-the-token", "locks.py", '.when_create_revision(self.key, "=", self.token)', ""),
    Mutant(
        "lock-check-passes-after-the-session-timeout",
        "locks.py",
        " or self._client.io.now_s() >= self.session.lost_at_s",
        "",
    ),
    Mutant("deleted-lock-key-stays-held", "held_keys.py", "if key in missing:", "if False:"),
    Mutant(
        "session-timeout-counts-from-the-response",
        "sessions.py",
        "confirm(sent_s, io.now_s())",
        "confirm(io.now_s(), io.now_s())",
    ),
    Mutant(
        "release-hides-a-loss-from-on-standing",
        "locks.py",
        'if not response["released"]:',
        "if False:",
    ),
    Mutant("close-hides-a-loss-from-on-lost", "sessions.py", "if not was_lost:", "if True:"),
    Mutant("lost-session-skips-the-lock-delay", "sessions.py", "if any(delays_ms):", "if False:"),
    Mutant("lock-is-released-before-its-task-ends", "candidate.py", "not await wait_for(io, done, STOP_S)", "False"),
    Mutant("task-is-not-cancelled-at-a-loss", "candidate.py", "self._io.spawn(_set_at_end(held, interrupt))", "pass"),
    Mutant("interrupted-txn-is-sent-twice", "client.py", "if not is_repeatable:", "if False:"),
    Mutant("client-retries-never-back-off", "retries.py", "self._backoff.next()", "FIRST_PAUSE_S"),
]
TESTS = ["tests/client/test_client.py", "tests/client/test_standing.py", "tests/client/test_failing_members.py"]
TESTS += ["tests/client/test_retry_rates.py", "tests/client/test_leading.py"]
