"""The guards that apply each write of a session once, and in order."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant("session-gap-applies", "tree.py", "sequence != session.sequence + 1:", "sequence <= session.sequence:"),
    Mutant(
        "session-repeat-applies", "tree.py", "sequence != session.sequence + 1:", "sequence > session.sequence + 1:"
    ),
]

TARGETS = [Target("znoded/tree", MUTANTS, ["tests/tree/test_apply.py", "tests/tree/test_sessions.py"])]
