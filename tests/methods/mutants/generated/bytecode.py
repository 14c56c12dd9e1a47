"""Compiles a source file with a mutation, or with probes that record what runs.

Only the bytecode on disk changes. So every process imports it, and a test that reads the source kills no mutant.
"""

import ast
import marshal
from importlib.util import MAGIC_NUMBER, cache_from_source
from itertools import takewhile
from pathlib import Path

from tests.layout import ROOT
from tests.methods.mutants.generated.operators import FUNCTIONS

#: All processes of a sandbox map this file, so a killed server loses no record. A probe sets one byte of it.
PROBES_PATH = "/dev/shm/probes"
#: Probe 2N of a file is the statement in line N. Probe 2N+1 is the `else` that an `if` in line N does not have.
PROBES_PER_FILE = 4096
#: Every module begins with this, since any may be a process's first: the watchdog of `znoded lock` runs alone.
_MAP_PROBES = f"""
if not hasattr(__import__("builtins"), "_probes_"):
    with open({PROBES_PATH!r}, "r+b") as _file:
        __import__("builtins")._probes_ = __import__("mmap").mmap(_file.fileno(), 0)
"""
#: The header of bytecode that Python does not compare with its source (PEP 552).
_UNCHECKED = MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)


def compiled_path(source_path):
    return Path(cache_from_source(source_path))


def as_file(code):
    return _UNCHECKED + marshal.dumps(code)


def _parse_at(text, place):
    """Parse one statement, and give all its nodes the position of the node `place`."""
    [statement] = ast.parse(text).body
    for node in ast.walk(statement):
        ast.copy_location(node, place)
    return statement


def _must_come_first(statement):
    """Whether a statement is a docstring or an import from `__future__`."""
    is_docstring = isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
    return is_docstring or (isinstance(statement, ast.ImportFrom) and statement.module == "__future__")


def with_mutation(source, mutation):
    """Compile a mutant. The original stays as dead code, so that closures keep their variables."""
    tree = ast.parse(source)
    original = list(ast.walk(tree))[mutation.node]
    if isinstance(original, ast.stmt):
        replacement = _parse_at(f"if True: {mutation.after}", original)
        replacement.orelse = [original]
    else:
        replacement = _parse_at(f"({mutation.after}) if True else ...", original).value
        replacement.orelse = original

    class Replace(ast.NodeTransformer):
        def visit(self, node):
            return replacement if node is original else self.generic_visit(node)

    return compile(Replace().visit(tree), ROOT / mutation.file, "exec")


def with_probes(source, file, offset):
    """Compile a source whose probes start at byte `offset`. Returns the code and the probes' numbers."""
    tree, numbers = ast.parse(source), set()

    def probe(statement, is_else=False):
        number = 2 * statement.lineno + is_else
        assert number < PROBES_PER_FILE, f"{file} is too long"
        numbers.add(number)
        return _parse_at(f"_probes_[{offset + number}] = 1", statement)

    def probed(statement):
        return [statement] if _must_come_first(statement) else [probe(statement), statement]

    for node in {node for each in ast.walk(tree) if isinstance(each, FUNCTIONS) for node in ast.walk(each)}:
        for field in ("body", "orelse", "finalbody"):
            if isinstance(block := getattr(node, field, None), list):
                block[:] = [each for statement in block for each in probed(statement)]
        if isinstance(node, ast.If) and not node.orelse:
            node.orelse = [probe(node, is_else=True)]
    start = len(list(takewhile(_must_come_first, tree.body)))
    tree.body[start:start] = ast.parse(_MAP_PROBES).body
    return compile(tree, ROOT / file, "exec"), numbers
