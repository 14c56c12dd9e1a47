"""Which guards keep a session's commands in order, and what the tree would be without each."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

MUTANTS = [
    Mutant("session-gap-applies", "tree.py", "sequence != session.sequence + 1:", "sequence <= session.sequence:"),
    Mutant(
        "session-repeat-applies", "tree.py", "sequence != session.sequence + 1:", "sequence > session.sequence + 1:"
    ),
    Mutant(
        "session-gap-applies-on-the-fast-path",
        "batch.py",
        "sequence == session.sequence + 1",
        "sequence > session.sequence",
    ),
]
