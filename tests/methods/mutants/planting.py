"""Applies mutants in the running process, by swapping the code objects of the functions that they change.

The function objects stay the same, so imported names, dispatch tables and bound methods all run the mutant.
"""

from __future__ import annotations

import ast
import gc
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from importlib import import_module
from os.path import normpath
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

from tests.layout import ROOT
from tests.methods.mutants.mutant import Mutant


@contextmanager
def planted(folder: str, *mutants: Mutant) -> Iterator[None]:
    """Apply the mutants for the duration of the block. `folder` is that of their `Target`.

    Raises ValueError for a mutant that cannot be applied in this way: see `replacements`.
    """
    by_path = {path: replacements(path, each) for path, each in _by_path(folder, mutants).items()}
    for path in by_path:
        module_at(path)
    functions = functions_by_file()
    with ExitStack() as stack:
        for path, pairs in by_path.items():
            if not (originals := replace_code(functions[str(path)], pairs)):
                raise ValueError(f"no function in memory is one that the mutants change in {path}")
            for function, code in originals.items():
                stack.callback(setattr, function, "__code__", code)
        yield


def module_at(path: Path) -> ModuleType:
    return import_module(".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"))


def _by_path(folder: str, mutants: Iterable[Mutant]) -> dict[Path, list[Mutant]]:
    by_path = defaultdict(list)
    for mutant in mutants:
        by_path[Path(normpath(ROOT / folder / mutant.file))].append(mutant)
    return by_path


def replacements(path: Path, mutants: Iterable[Mutant]) -> list[tuple[CodeType, CodeType]]:
    """Return the original and the mutated code of each function that the mutants of one file change.

    Raises ValueError if a mutant changes no function body, or something that ran at import (a constant, a default
    argument, a decorator), or the variables that a function's closure holds.
    """
    source = original = path.read_text()
    for mutant in mutants:
        before, source = source, mutant.made_of(source)
        if _outside_functions(before) != _outside_functions(source):
            raise ValueError(f"{mutant.name}: changes {path.name} outside a function body")
        if not (changed := _changed(path, before, source)):
            raise ValueError(f"{mutant.name}: changes no function of {path.name}")
        if any(old.co_freevars != new.co_freevars for old, new in changed):
            raise ValueError(f"{mutant.name}: changes the variables of a closure in {path.name}")
    return _changed(path, original, source)


@cache
def _outside_functions(source: str) -> str:
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            node.body.clear()
    return ast.dump(tree)


def _changed(path: Path, before: str, after: str) -> list[tuple[CodeType, CodeType]]:
    old, new = _definitions(path, before), _definitions(path, after)
    return [(old[key], new[key]) for key in old if key in new and _without_lines(old[key]) != _without_lines(new[key])]


@cache
def _definitions(path: Path, source: str) -> dict[tuple[str, int], CodeType]:
    """Compile a source. The keys are numbered, as a property's getter and setter have the same name."""
    definitions, seen = {}, Counter[str]()
    for code in named_code(compile(source, path, "exec", dont_inherit=True)):
        seen[code.co_qualname] += 1
        definitions[code.co_qualname, seen[code.co_qualname]] = code
    return definitions


def _without_lines(code: CodeType) -> CodeType:
    constants = tuple(_without_lines(each) if isinstance(each, CodeType) else each for each in code.co_consts)
    return code.replace(co_firstlineno=1, co_linetable=b"", co_consts=constants)


def named_code(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of each `def` and `class` in `code`. A lambda is replaced with the function that creates it."""
    for nested in code.co_consts:
        if isinstance(nested, CodeType) and not nested.co_name.startswith("<"):
            yield nested
            yield from named_code(nested)


def functions_by_file() -> dict[str, list[FunctionType]]:
    """Return all functions in memory, by the path of their file."""
    was_frozen = gc.get_freeze_count() > 0
    gc.unfreeze()  # `get_objects` omits frozen objects
    functions = defaultdict(list)
    for each in gc.get_objects():
        if type(each) is FunctionType:
            functions[each.__code__.co_filename].append(each)
    if was_frozen:
        gc.freeze()
    return functions


def replace_code(
    functions: Iterable[FunctionType], pairs: Iterable[tuple[CodeType, CodeType]]
) -> dict[FunctionType, CodeType]:
    """Give each function that matches the first code of a pair the second. Returns the code that those had."""
    mutated = {_identity(old): new for old, new in pairs}
    originals = {each: each.__code__ for each in functions if _identity(each.__code__) in mutated}
    for function, code in originals.items():
        function.__code__ = mutated[_identity(code)]
    return originals


def _identity(code: CodeType) -> tuple[str, int, tuple[str, ...]]:
    return code.co_qualname, code.co_firstlineno, code.co_freevars
