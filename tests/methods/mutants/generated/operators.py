"""Makes the mutants of a source file: small mistakes in its functions. Strings stay as they are."""

import ast
import copy
import itertools
import random
from collections import Counter
from typing import NamedTuple

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
OTHER_OPERATOR = {
    ast.Lt: ast.LtE, ast.LtE: ast.Lt, ast.Gt: ast.GtE, ast.GtE: ast.Gt, ast.Eq: ast.NotEq, ast.NotEq: ast.Eq,
    ast.Add: ast.Sub, ast.Sub: ast.Add, ast.Mult: ast.FloorDiv, ast.Div: ast.Mult, ast.FloorDiv: ast.Mult,
}  # fmt: skip
OTHER_FUNCTION = {"min": "max", "max": "min", "any": "all", "all": "any"}


class Mutation(NamedTuple):
    """In `file`, the code `before` becomes `after`."""

    file: str
    function: str
    #: The first line of the statement.
    line: int
    #: The node's place in `ast.walk` of the file.
    node: int
    #: Its line and column.
    position: tuple[int, int]
    before: str
    after: str
    #: Tells equal mutations of one function apart.
    repeat: int = 0

    @property
    def name(self):
        """A name that does not change when other lines do."""
        return repr((self.file, self.function, self.before, self.after, self.repeat))


def mutations_of(file, source, types):
    """Yield the mutations of a source. `types` is its table from `expression_types`."""
    tree = ast.parse(source)
    places = {node: place for place, node in enumerate(ast.walk(tree))}
    seen = Counter()
    for function in (node for node in places if isinstance(node, FUNCTIONS)):
        scope = _Scope(function, types)
        for statement, parent, node in scope.nodes:
            for changed in scope.mistakes(parent, node):
                texts = ast.unparse(node), ast.unparse(changed)
                if texts[0] != texts[1]:
                    position = node.lineno, node.col_offset
                    mutation = Mutation(file, function.name, statement.lineno, places[node], position, *texts)
                    yield mutation._replace(repeat=seen[mutation.name])
                    seen[mutation.name] += 1


def _walk(statement, parent, node):
    """Yield (statement, parent, node) for a node and all below it, but for annotations, assertions and definitions."""
    is_annotation = node is getattr(parent, "annotation", None)
    if is_annotation or isinstance(node, (*FUNCTIONS, ast.ClassDef, ast.Assert, ast.pattern)):
        return
    statement = node if isinstance(node, ast.stmt) else statement
    yield statement, parent, node
    for child in ast.iter_child_nodes(node):
        yield from _walk(statement, node, child)


def _with(node, **fields):
    changed = copy.copy(node)
    vars(changed).update(fields)
    return changed


def _without_each(items):
    return [items[:index] + items[index + 1 :] for index in range(len(items))]


def _root_name(node):
    """Return `a` for `a` or `a.b.c`, and None for any other expression."""
    while isinstance(node, ast.Attribute):
        node = node.value
    return node.id if isinstance(node, ast.Name) else None


def _aliases(node):
    """Yield the pairs of names that an assignment such as `tree = self._tree` makes equal."""
    if isinstance(node, ast.Assign):
        targets, values = (getattr(side, "elts", [side]) for side in (node.targets[0], node.value))
        for pair in zip(targets, values, strict=False):
            if {type(each) for each in pair} == {ast.Name, ast.Attribute}:
                yield set(map(ast.unparse, pair))


def _dropped_conditions(parent, node):
    if isinstance(parent, (ast.If, ast.IfExp)) and node is parent.test:
        yield from (ast.Constant(True), ast.Constant(False))
    if isinstance(parent, ast.comprehension) and node in parent.ifs:
        yield ast.Constant(True)
    if isinstance(node, ast.BoolOp):
        yield from (_with(node, values=rest) if rest[1:] else rest[0] for rest in _without_each(node.values))


def _other_constants(parent, node):
    if isinstance(node, ast.Constant) and not isinstance(parent, ast.While) and node.value in (0, 1):
        yield ast.Constant(type(node.value)(not node.value))


class _Scope:
    """The nodes of one function, with their types and the line where each local name is first bound."""

    def __init__(self, function, types):
        self.nodes = [each for statement in function.body for each in _walk(statement, function, statement)]
        self._types = types
        self._bound_at = {node.arg: 0 for node in ast.walk(function.args) if isinstance(node, ast.arg)}
        self._variables = {}
        self._aliases = [pair for _, _, node in self.nodes for pair in _aliases(node)]
        for statement, _, node in self.nodes:
            if isinstance(node, (ast.comprehension, ast.Lambda)):  # their names are unknown elsewhere
                for each in ast.walk(node.args if isinstance(node, ast.Lambda) else node.target):
                    self._bound_at.setdefault(getattr(each, "arg", _root_name(each)), function.end_lineno)
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                self._bound_at.setdefault(node.id, node.lineno if hasattr(statement, "body") else statement.end_lineno)
            if _root_name(node) and self._type(node):
                self._variables.setdefault(self._type(node), {})[ast.unparse(node)] = node

    def _type(self, node):
        return self._types.get((node.lineno, node.col_offset, node.end_lineno, node.end_col_offset))

    def _is_bound(self, variable, line):
        return self._bound_at.get(_root_name(variable), 0) < line

    def mistakes(self, parent, node):
        """Yield the nodes that could stand in a node's place."""
        if self._may_drop(parent, node):
            yield ast.Pass()
        yield from _dropped_conditions(parent, node)
        yield from self._dropped_arguments(node)
        yield from self._swapped_arguments(node)
        yield from self._other_variables(parent, node)
        yield from self._other_operators(node)
        yield from _other_constants(parent, node)

    def _may_drop(self, parent, node):
        """Whether a statement can go without leaving a name unbound, or repeating a dropped condition."""
        if isinstance(parent, ast.If) and parent.body == [node] and not parent.orelse:
            return False
        if isinstance(node, ast.Assign):
            stored = [each for each in ast.walk(node.targets[0]) if isinstance(each, ast.Name)]
            is_first = getattr(parent, "name", "") == "__init__"
            return not is_first and all(self._is_bound(each, node.lineno) for each in stored)
        if isinstance(node, ast.Expr):
            return not isinstance(node.value, ast.Constant)
        if isinstance(node, ast.Return):
            return node.value is None
        return isinstance(node, (ast.AugAssign, ast.Delete, ast.Raise, ast.Break, ast.Continue))

    def _dropped_arguments(self, node):
        if isinstance(node, ast.Call):
            yield from (_with(node, keywords=rest) for rest in _without_each(node.keywords))

    def _swapped_arguments(self, node):
        if isinstance(node, ast.Call) and ast.unparse(node.func) not in OTHER_FUNCTION:
            for index, (first, second) in enumerate(itertools.pairwise(node.args)):
                if self._type(first) and self._type(first) == self._type(second):
                    yield _with(node, args=[*node.args[:index], second, first, *node.args[index + 2 :]])

    def _other_variables(self, parent, node):
        """Yield one of the function's other variables of the same type, if there is one."""
        if _root_name(node) and isinstance(node.ctx, ast.Load) and self._type(node) != "types.ModuleType":
            own = ast.unparse(node)
            others = [
                each
                for text, each in self._variables.get(self._type(node), {}).items()
                if text != own and {text, own} not in self._aliases and self._is_bound(each, node.lineno)
            ]
            if others:
                yield random.Random(f"{own} {type(parent)}").choice(others)

    def _other_operators(self, node):
        if isinstance(node, ast.Compare):
            for index, operator in enumerate(node.ops):
                if other := OTHER_OPERATOR.get(type(operator)):
                    yield _with(node, ops=[*node.ops[:index], other(), *node.ops[index + 1 :]])
        elif isinstance(node, ast.BinOp) and type(node.op) in OTHER_OPERATOR and self._type(node) in ("int", "float"):
            yield _with(node, op=OTHER_OPERATOR[type(node.op)]())
        elif isinstance(node, ast.Name) and node.id in OTHER_FUNCTION:
            yield _with(node, id=OTHER_FUNCTION[node.id])
