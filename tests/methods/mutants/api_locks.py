"""Faults of the HTTP API's locks beside members of the last release."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

MUTANTS = [
    Mutant("api-contender-has-the-new-name-beside-0-9", "locks.py", "self._backend.tree.level >= Level.ACCESS", "True"),
]
TESTS = ["tests/api/test_locks.py"]
