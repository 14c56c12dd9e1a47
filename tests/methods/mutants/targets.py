"""Collects the written mutants. Each module of the four subjects declares its own `TARGETS`."""

from __future__ import annotations

from importlib import import_module
from pkgutil import iter_modules

from tests.methods.mutants import access, raft, sessions, storage
from tests.methods.mutants.mutant import Target

TARGETS: list[Target] = [
    target
    for subject in (raft, storage, sessions, access)
    for module in iter_modules(subject.__path__, f"{subject.__name__}.")
    for target in import_module(module.name).TARGETS
]
