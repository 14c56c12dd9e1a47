"""Each of these lets something other than the log decide a replica's state."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant("expiry-in-set-order", "sessions.py", "sorted(session.ephemerals or ())", "list(session.ephemerals or ())"),
    Mutant("lock-delay-in-set-order", "lock_delay.py", "origin, _ = min(numbered)", "origin, _ = numbered[0]"),
    Mutant("options-are-local", "term.py", "tree.options = options", "pass"),
    Mutant("counter-is-not-stored", "create.py", "dirty.created[parent] = _pack_int(created)", "pass"),
    Mutant("late-session-owns-nothing", "migration/txns.py", "if owner == session_id]", "if False]"),
]

TARGETS = [Target("znoded/tree", MUTANTS, ["tests/methods/replay"])]
