"""Asks mypy for the types of expressions, so that a mutant confuses only values that `make lint` cannot tell apart."""

from mypy import build, types
from mypy.erasetype import remove_instance_last_known_values
from mypy.options import Options
from mypy.server.subexpr import get_subexpressions

from tests.layout import ROOT
from tests.methods.mutants.generated import cache

VALUE_TYPES = (types.Instance, types.UnionType, types.TupleType)


def expression_types(files):
    """Return, for each file, the names of the types by (line, column, end line, end column)."""
    found = {file: cache.load(f"types/{file}", cache.file_digest(file)) for file in files}
    if missing := [file for file in files if found[file] is None]:
        for file, table in _infer(missing):
            cache.save(f"types/{file}", table, cache.file_digest(file))
            found[file] = table
    return found


def _infer(files):
    options = Options()
    options.preserve_asts = options.export_types = True
    options.cache_dir = str(cache.CACHE / "mypy")
    options.mypy_path = [str(ROOT)]
    modules = {file: file.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for file in files}
    # mypy checks a source that is given as text even if its own cache has it.
    result = build.build([build.BuildSource(file, modules[file], (ROOT / file).read_text()) for file in files], options)
    for file in files:
        table = {}
        for node in get_subexpressions(result.files[modules[file]]):
            kind = types.get_proper_type(result.types.get(node))
            if isinstance(kind, VALUE_TYPES):
                position = node.line, node.column, node.end_line, node.end_column
                table.setdefault(position, str(remove_instance_last_known_values(kind)))
        yield file, table
