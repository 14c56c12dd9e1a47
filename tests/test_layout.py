"""The layout: which package may import which, which are pure, and what no file may hold.

docs/internals/architecture.md explains them.
"""

from __future__ import annotations

import ast
import gc
import re
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from pathlib import Path

import pytest

from tests.layout import LAYERS, LIBRARIES, LIBRARY_CORE, PACKAGE, ROOT, SOURCES, leads_somewhere

OTHER_SOURCES = sorted(
    path for folder in ("tests", "bench", "examples") for path in (ROOT / folder).rglob("*.py") if path.stat().st_size
)
KEPT_FOLDERS = (
    "znoded", "client", "twisted", "tests", "bench", "examples", "java/src", "conf", "docs", "newsfragments", ".ci",
)  # fmt: skip
TEXT_SUFFIXES = {".py", ".toml", ".cfg", ".md", ".service", ".c", ".h", ".java", ".go", ".js", ".sh", ".txt", ""}

MAY_IMPORT = {name: set().union(*LAYERS[:depth]) for depth, layer in enumerate(LAYERS) for name in layer}
MAY_IMPORT |= dict.fromkeys(LIBRARIES, LAYERS[0] | {"profiles", LIBRARY_CORE})
MAY_IMPORT[LIBRARY_CORE] = LAYERS[0]
MAY_IMPORT["cli"] |= {"testing", "recipes"}  # for `serve --members` and `lock`
#: A string that is a module's name, as `import_module` or `python -m` takes it, or a program that imports one.
NAMED_MODULE = re.compile(r"^(znoded(?:\.\w+)+)(?::\w+)?$|(?:-m|\bfrom|\bimport) (znoded(?:\.\w+)+)")
#: The strings that name a higher layer, and load nothing into their own process.
UPWARD_NAMES = [
    "znoded/proxy/workers/child.py: znoded.daemon.worker_main",  # the program of a worker process
    "znoded/status/four_letter_words.py: znoded.admin",  # a key of `envi`
    "znoded/testing/program.py: znoded.command",  # the program of a test server
]

#: The folders of tests/ that belong to no single package.
OTHER_TEST_FOLDERS = {"contract", "faults", "methods", "support", "systems"}

PURE_PACKAGES = [PACKAGE / name for name in ("jute", "deploy/planner", "tree", "watches")]
IMPURE_MODULES = {
    "asyncio", "concurrent", "datetime", "io", "multiprocessing", "os", "pathlib", "random", "secrets", "select",
    "selectors", "shutil", "signal", "socket", "subprocess", "sys", "tempfile", "threading", "time", "twisted", "uuid",
}  # fmt: skip
IMPURE_BUILTINS = {"open", "input", "print"}
#: Written so that it does not find itself.
FORBIDDEN = re.compile(r"/wor[k]/|/opt/z[n]\b|/hom[e]/\w|\bTOD[O]\b|\bFIXM[E]\b")
#: Python 3.11 before 3.11.5 matches with these what it should not (its issue 106052).
POSSESSIVE_GROUP = re.compile(r"\)(?:[*+?]|\{[\d,]+\})\+|\(\?>")
LINK = re.compile(r"\]\((?!https?:)([^)#]*)(?:#([^)]*))?\)")


def package_of(path: Path) -> str:
    return path.relative_to(PACKAGE).parts[0].removesuffix(".py")


@cache
def nodes_of(path: Path) -> list[ast.AST]:
    """The module, then all that is in it."""
    return list(ast.walk(ast.parse(path.read_text())))


@pytest.fixture(scope="module", autouse=True)
def syntax_trees() -> Iterator[None]:
    """Free the cached nodes after this file. They would lengthen each garbage collection, also in later tests."""
    gc.disable()
    yield
    nodes_of.cache_clear()
    gc.enable()


def imports_of(path: Path) -> Iterator[str]:
    """The full name of everything a file imports, also for its type checker and inside functions."""
    for node in nodes_of(path):
        if isinstance(node, ast.Import):
            yield from (name.name for name in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{path}: imports are absolute"
            yield from (f"{node.module}.{name.name}" for name in node.names)


def findings(paths: list[Path], find) -> list[str]:
    """What `find(path)` yields for each file, with the file's name."""
    return [f"{path.relative_to(ROOT)}: {finding}" for path in paths for finding in find(path)]


def modules_named_in(nodes: list[ast.AST]) -> set[str]:
    """Our modules and packages that strings name, other than docstrings."""
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    texts = (node.value for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)
    names = {found[1] or found[2] for text in texts if isinstance(text, str) for found in NAMED_MODULE.finditer(text)}
    stems = {name: ROOT.joinpath(*name.split(".")) for name in names}
    return {name for name, stem in stems.items() if stem.is_dir() or stem.with_suffix(".py").is_file()}


def upward_findings(names_in) -> list[str]:
    """Those of `names_in(path)` that the package of each source file may not import."""

    def upward_names(path):
        allowed = MAY_IMPORT[path.stem if path.stem == "__main__" else package_of(path)]
        allowed = allowed | {package_of(path), "__version__"}
        return [name for name in names_in(path) if name.startswith("znoded.") and name.split(".")[1] not in allowed]

    return findings([path for path in SOURCES if package_of(path) != "__init__"], upward_names)


def test_a_package_imports_only_the_packages_below_it() -> None:
    assert not upward_findings(imports_of)
    assert not findings(SOURCES, lambda path: [name for name in imports_of(path) if ".__main__" in name])


def test_a_package_loads_no_higher_one_by_a_string() -> None:
    def named_in(source):
        return modules_named_in(list(ast.walk(ast.parse(source))))

    for text in "znoded.tree.tree", "znoded.tree.tree:Tree", "python -m znoded.tree.tree", "import znoded.tree.tree":
        assert named_in(f"load({text!r})") == {"znoded.tree.tree"}
    assert not named_in("'znoded.tree'; open('znoded.toml')")
    assert upward_findings(lambda path: sorted(modules_named_in(nodes_of(path)))) == UPWARD_NAMES


def test_a_library_imports_no_helper_of_the_server() -> None:
    helpers = {"fair_queue", "feature_level", "histogram", "login_schemes", "metric", "path_index", "write_window"}

    def server_helpers(path):
        return helpers & {module.stem for module in modules_imported_by(path)}

    assert server_helpers(PACKAGE / "tree" / "tree.py")
    assert not findings([path for path in SOURCES if package_of(path) in {*LIBRARIES, LIBRARY_CORE}], server_helpers)


def test_common_has_no_module_that_only_the_libraries_use() -> None:
    """What a command reaches only through a library is that library's."""
    used = [path for path in SOURCES if package_of(path) not in {"common", *LIBRARIES, LIBRARY_CORE}]
    for importer in used:
        used += {path for path in modules_imported_by(importer) if package_of(path) == "common"}.difference(used)
    common = [path for path in SOURCES if package_of(path) == "common" and path.stem != "__init__"]
    assert not [path.name for path in common if path not in used], f"move it to znoded/{LIBRARY_CORE}"


def test_the_commands_for_znodes_and_for_history_share_only_what_is_below_both() -> None:
    def sideways_imports(path):
        others = tuple(f"znoded.cli.{folder}." for folder in {"history", "znodes"} - {path.parent.name})
        return [name for name in imports_of(path) if name.startswith(others)]

    folders = {PACKAGE / "cli" / folder for folder in ("history", "subtree", "znodes")}
    assert not findings([path for path in SOURCES if path.parent in folders], sideways_imports)


@cache
def modules_imported_by(path: Path) -> set[Path]:
    """Our files that this one imports."""
    names = [name.split(".") for name in imports_of(path) if name.startswith("znoded.")]
    candidates = {ROOT.joinpath(*parts[:end]).with_suffix(".py") for parts in names for end in (-1, None)}
    return candidates.intersection(SOURCES)


def import_chains(path: Path) -> dict[Path, str]:
    """For each file that this one imports, directly or not, a shortest chain of imports that leads to it."""
    chains: dict[Path, str] = {}
    to_visit = [path]
    for importer in to_visit:
        for imported in modules_imported_by(importer).difference(chains):
            chains[imported] = f"{chains.get(importer, path.stem)} -> {imported.stem}"
            to_visit.append(imported)
    return chains


def test_no_import_cycle_leads_through_the_shared_state() -> None:
    """Imports for the type checker count too: a part is given what it uses, not whoever owns it."""
    for path in (PACKAGE / "server" / f"{name}.py" for name in ("state", "limiter", "connections")):
        chains = import_chains(path)
        assert path not in chains, chains[path]
        assert len(chains) >= 10


def test_no_module_of_the_api_is_in_an_import_cycle() -> None:
    assert PACKAGE / "api" / "watches" / "hits.py" in import_chains(PACKAGE / "api" / "transport" / "site.py")
    assert not [cycle for path in SOURCES if package_of(path) == "api" and (cycle := import_chains(path).get(path))]


def test_a_folder_of_the_api_imports_only_the_folders_below_it() -> None:
    lowest_first = [PACKAGE / "api" / name for name in (".", "keys", "locks", "watches", "transport")]

    def upward_imports(path):
        above = lowest_first[lowest_first.index(path.parent) + 1 :]
        return [module.name for module in modules_imported_by(path) if module.parent in above]

    assert not findings([path for path in SOURCES if package_of(path) == "api"], upward_imports)


def test_only_daemon_takes_a_whole_front_end() -> None:
    """Not by its name, and not as another class or protocol that offers its parts."""

    def whole_front_ends(path):
        yield from (name for name in imports_of(path) if name.startswith("znoded.daemon.front_end"))
        for node in nodes_of(path):
            if isinstance(node, ast.ClassDef):
                names = {getattr(each, "name", None) or getattr(each, "target", each) for each in node.body}
                parts = {getattr(name, "id", name) for name in names} | assigned_attributes(node)
                if parts >= {"handshake", "pipeline"} or parts >= {"backend", "pipeline"}:
                    yield f"{node.name} hands out the parts of a front end"

    assert list(whole_front_ends(PACKAGE / "daemon" / "front_end.py"))
    assert not findings([path for path in SOURCES if package_of(path) != "daemon"], whole_front_ends)


def assigned_attributes(definition: ast.ClassDef) -> set[str]:
    attributes = (node for node in ast.walk(definition) if isinstance(node, ast.Attribute))
    return {node.attr for node in attributes if isinstance(node.ctx, ast.Store)}


def test_the_server_does_not_import_the_raft_replica() -> None:
    to_visit = list((PACKAGE / "server").rglob("*.py"))
    for importer in to_visit:
        to_visit += modules_imported_by(importer).difference(to_visit)
    assert PACKAGE / "server" / "backend.py" in to_visit
    assert PACKAGE / "zab_raft" / "replica" / "replica.py" not in to_visit


def test_the_front_end_imports_no_feature() -> None:
    """It knows them only as `Hooks`. The layers keep the same out of server/."""
    features = {"api", "tenants", "admin", "proxy", "member", "migrate", "daemon"}
    assert not features & MAY_IMPORT["server"]
    assert not features & set(map(package_of, modules_imported_by(PACKAGE / "daemon" / "front_end.py")))


def later_variables(function: ast.FunctionDef | ast.AsyncFunctionDef) -> Iterator[str]:
    """The variables, and in a constructor the attributes, that a closure names before they are first assigned."""
    kinds = ast.Name | ast.Attribute if function.name == "__init__" else ast.Name
    assigned = {node.arg: 0 for node in ast.walk(function) if isinstance(node, ast.arg)}
    for statement in ast.walk(function):
        if isinstance(statement, ast.Assign | ast.AnnAssign) and statement.value:
            stored = (node for node in ast.walk(statement) if isinstance(node, kinds) and type(node.ctx) is ast.Store)
            for name in map(ast.unparse, stored):
                assigned[name] = min(assigned.get(name, statement.end_lineno), statement.end_lineno)
    for closure in ast.walk(function):
        if closure is not function and isinstance(closure, ast.Lambda | ast.FunctionDef | ast.AsyncFunctionDef):
            named = [node for node in ast.walk(closure) if isinstance(node, kinds)]
            own = {ast.unparse(node) for node in named if type(node.ctx) is ast.Store}
            yield from (name for name in set(map(ast.unparse, named)) - own if assigned.get(name, 0) >= closure.lineno)


def test_no_closure_of_the_assembly_names_a_later_variable() -> None:
    """Where two parts need each other, the lower one is built first and gets a listener at its start."""

    def found_in(source):
        return list(later_variables(ast.parse(source).body[0]))

    def late_names(path):
        functions = (node for node in nodes_of(path) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))
        return [f"{function.name} names {name}" for function in functions for name in later_variables(function)]

    assert found_in("def f():\n a = A(lambda: b)\n b = B(lambda: a)") == ["b"]
    assert found_in("def __init__(self):\n self.a = A(lambda: self.a)") == ["self.a"]
    assert not findings([path for path in SOURCES if package_of(path) == "daemon"], late_names)


def test_a_long_constructor_takes_keywords() -> None:
    """Two neighbours of one type could be swapped, and mypy would not see it. The libraries' signatures are public."""

    def long_constructors(path):
        for owner in (node for node in nodes_of(path) if isinstance(node, ast.ClassDef)):
            for method in (each for each in owner.body if getattr(each, "name", "") == "__init__"):
                positional = len(method.args.args) - 1
                if positional > 3 and positional + len(method.args.kwonlyargs) > 6:
                    yield owner.name

    assert list(long_constructors(PACKAGE / "recipes" / "lease.py")) == ["Lease"]
    assert not findings([path for path in SOURCES if package_of(path) not in LIBRARIES], long_constructors)


def test_private_names_of_twisted_are_used_in_net_only() -> None:
    """They are told from ours by their camel case."""

    def private_names(path):
        attributes = {node.attr for node in nodes_of(path) if isinstance(node, ast.Attribute)}
        yield from (name for name in attributes if re.match(r"_[a-z]+[A-Z]", name))
        yield from (name for name in imports_of(path) if name.startswith("twisted.") and "._" in name)

    assert not findings([path for path in SOURCES if package_of(path) != "net"], private_names)


def test_a_pure_package_touches_nothing_outside_its_arguments() -> None:
    def impurities(path):
        yield from IMPURE_MODULES & {name.split(".")[0] for name in imports_of(path)}
        yield from IMPURE_BUILTINS & {node.id for node in nodes_of(path) if isinstance(node, ast.Name)}

    assert not findings([path for path in SOURCES if set(path.parents) & {*PURE_PACKAGES}], impurities)


#: How a second copy of a shared part would read, and the files that may have that text.
ONE_OF_EACH = {
    r"os\.replace\(": {"atomic_file.py", "log_writer.py"},  # the second rotates a log
    r"\{9,10\}": {"lock_queue.py"},  # a sequence number
    r"x509\.CertificateBuilder": {"certificates.py"},
    r'f"\[\{[^"]*" if ":" in': {"addresses.py"},
    r'sendall\((word|b"srvr")': {"word_client.py"},
    r" (\S+) = min\(2 \* \1,": {"rebalance_plan.py", "watchdog.py"},  # a step size; a program without our imports
}


def test_a_shared_part_has_no_second_copy() -> None:
    """Use atomic_file, certificates, addresses, word_client, lock_queue or backoff."""
    texts = [(path.name, path.read_text()) for path in SOURCES]
    found = {pattern: {name for name, text in texts if re.search(pattern, text)} for pattern in ONE_OF_EACH}
    assert found == ONE_OF_EACH


def test_each_package_has_a_folder_of_tests_and_other_folders_are_listed() -> None:
    def packages_in(folder):
        return {path.parent.name for path in folder.glob("*/*.py")}

    assert packages_in(ROOT / "tests") == packages_in(PACKAGE) | OTHER_TEST_FOLDERS


@pytest.mark.tier("ci")
def test_no_file_imports_a_test_file() -> None:
    """What test files share belongs in a helper module. A module's name in a string counts: a subprocess imports it."""
    test_files = [path for path in OTHER_SOURCES if path.name.startswith(("test_", "check_"))]
    test_modules = {".".join(path.relative_to(ROOT).with_suffix("").parts) for path in test_files}

    def imported_test_modules(path):
        names = " ".join(imports_of(path)) + " " + path.read_text()
        return test_modules.intersection(re.findall(r"\btests(?:\.\w+)*?\.(?:test|check)_\w+", names))

    assert not findings(OTHER_SOURCES, imported_test_modules)


@pytest.mark.tier("ci")
def test_a_source_file_says_what_it_is() -> None:
    assert not [path for path in [*SOURCES, *OTHER_SOURCES] if not ast.get_docstring(nodes_of(path)[0])]


def test_no_regular_expression_has_a_possessive_group() -> None:
    def possessive_groups(path):
        texts = [node.value for node in nodes_of(path) if isinstance(node, ast.Constant)]
        patterns = [text.decode("latin-1") if isinstance(text, bytes) else text for text in texts]
        return [text for text in patterns if isinstance(text, str) and POSSESSIVE_GROUP.search(text)]

    assert not findings(SOURCES, possessive_groups)


def test_what_an_assignment_is_for_stands_in_front_of_it() -> None:
    def strings_behind_assignments(path):
        bodies = [getattr(node, "body", None) for node in nodes_of(path)]
        return [
            f"line {statement.lineno}"
            for body in bodies
            if isinstance(body, list)
            for assignment, statement in pairwise(body)
            if isinstance(assignment, ast.Assign | ast.AnnAssign)
            and isinstance(statement, ast.Expr)
            and isinstance(statement.value, ast.Constant)
            and isinstance(statement.value.value, str)
        ]

    assert not findings(SOURCES, strings_behind_assignments), "a comment `#:` in front is how it is done"


def test_no_file_holds_a_path_of_some_machine_or_unfinished_work() -> None:
    found = [
        f"{path.relative_to(ROOT)}:{number}: {line.strip()}"
        for path in texts()
        for number, line in enumerate(path.read_text(errors="replace").splitlines(), 1)
        if FORBIDDEN.search(line)
    ]
    assert not found


def texts() -> Iterator[Path]:
    """Every text file that is part of the project."""
    yield from (path for path in ROOT.iterdir() if path.suffix in {".md", ".toml", ".cfg"} or path.name == "Makefile")
    for folder in KEPT_FOLDERS:
        for path in (ROOT / folder).rglob("*"):
            made = {"__pycache__", "node_modules", "target"} & set(path.parts)
            if path.is_file() and path.suffix in TEXT_SUFFIXES and not made:
                yield path


def test_links_lead_somewhere() -> None:
    dead = [
        f"{page.relative_to(ROOT)}: {target}#{anchor}"
        for page in [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]
        for target, anchor in LINK.findall(re.sub(r"`[^`\n]+`", "", page.read_text()))
        if not leads_somewhere(page, target, anchor)
    ]
    assert not dead
