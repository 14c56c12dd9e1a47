"""The layout: which package may import which, which are pure, and what no file may hold.

docs/architecture.md explains them.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
PACKAGE = ROOT / "znoded"
SOURCES = sorted(PACKAGE.rglob("*.py"))
OTHER_SOURCES = sorted(
    path for folder in ("tests", "bench", "examples") for path in (ROOT / folder).rglob("*.py") if path.stat().st_size
)
KEPT_FOLDERS = ("znoded", "twisted", "tests", "bench", "examples", "conf", "docs", "newsfragments", ".ci")
TEXT_SUFFIXES = {".py", ".toml", ".cfg", ".md", ".service", ".c", ".h", ".java", ".go", ".js", ".sh", ".txt", ""}

#: A package imports only those of earlier layers.
LAYERS = [
    {"jute", "net", "config", "feature_level"},
    {"tree", "watches", "zab_raft"},
    {"access"},
    {"status"},
    {"server"},
    {"api", "admin", "backup", "proxy", "migrate"},
    {"cells"},
    {"workers"},
    {"daemon"},
    {"cli", "service", "proxy_service"},
    {"command"},
]
#: The public libraries, which import nothing of the server.
LIBRARIES = {"client", "recipes", "fencing"}
MAY_IMPORT = {name: set().union(*LAYERS[:depth]) for depth, layer in enumerate(LAYERS) for name in layer}
MAY_IMPORT |= {name: set() for name in LIBRARIES}

SERVER_LEVELS = ("member", "front_end", "member_state")

PURE_PACKAGES = {"jute", "tree", "watches"}
IMPURE_MODULES = {
    "asyncio", "concurrent", "datetime", "io", "multiprocessing", "os", "pathlib", "random", "secrets", "select",
    "selectors", "shutil", "signal", "socket", "subprocess", "sys", "tempfile", "threading", "time", "twisted", "uuid",
}  # fmt: skip
IMPURE_BUILTINS = {"open", "input", "print"}
SOURCE_LINES_MOST = 600
#: Written so that it does not find itself.
FORBIDDEN = re.compile(r"/wor[k]/|/opt/z[n]\b|/hom[e]/\w|\bTOD[O]\b|\bFIXM[E]\b")
#: Python 3.11 before 3.11.5 matches with these what it should not (its issue 106052).
POSSESSIVE_GROUP = re.compile(r"\)(?:[*+?]|\{[\d,]+\})\+|\(\?>")


def package_of(path: Path) -> str:
    return path.relative_to(PACKAGE).parts[0].removesuffix(".py")


def imports_of(path: Path) -> Iterator[str]:
    """The full name of everything a file imports, also for its type checker and inside functions."""
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            yield from (name.name for name in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{path}: imports are absolute"
            yield from (f"{node.module}.{name.name}" for name in node.names)


def named(paths: list[Path]) -> list[object]:
    return [pytest.param(path, id=str(path.relative_to(ROOT))) for path in paths]


@pytest.mark.parametrize("path", named(SOURCES))
def test_a_package_imports_only_the_packages_below_it(path: Path) -> None:
    package = package_of(path)
    if package == "__init__":
        return
    ours = [name.split(".") for name in imports_of(path) if name.startswith("znoded.")]
    known = {parts[1] for parts in ours if parts[1] != "__version__"}
    assert known <= MAY_IMPORT[package] | {package}


def modules_imported_by(path: Path) -> set[Path]:
    """Our files that this one imports."""
    names = [name.split(".") for name in imports_of(path) if name.startswith("znoded.")]
    candidates = {ROOT.joinpath(*parts[:end]).with_suffix(".py") for parts in names for end in (-1, None)}
    return candidates.intersection(SOURCES)


@pytest.mark.parametrize("path", named([PACKAGE / "server" / f"{name}.py" for name in SERVER_LEVELS]))
def test_no_import_cycle_leads_through_the_member(path: Path) -> None:
    """Imports for the type checker count too: a part is given what it uses, not whoever owns it."""
    chains = {path: [path.stem]}
    to_visit = [path]
    for importer in to_visit:
        for imported in modules_imported_by(importer):
            assert imported != path, " -> ".join([*chains[importer], path.stem])
            if imported not in chains:
                chains[imported] = [*chains[importer], imported.stem]
                to_visit.append(imported)
    assert len(chains) > 10


def test_the_front_end_does_not_import_the_raft_replica() -> None:
    to_visit = [PACKAGE / "server" / "front_end.py"]
    for importer in to_visit:
        to_visit += modules_imported_by(importer).difference(to_visit)
    assert PACKAGE / "server" / "backend.py" in to_visit
    assert PACKAGE / "zab_raft" / "replica" / "driver.py" not in to_visit


@pytest.mark.parametrize("path", named([path for path in SOURCES if package_of(path) != "net"]))
def test_private_names_of_twisted_are_used_in_net_only(path: Path) -> None:
    """They are told from ours by their camel case."""
    attributes = {node.attr for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.Attribute)}
    assert not {name for name in attributes if re.match(r"_[a-z]+[A-Z]", name)}
    assert not [name for name in imports_of(path) if name.startswith("twisted.") and "._" in name]


@pytest.mark.parametrize("path", named([path for path in SOURCES if package_of(path) in PURE_PACKAGES]))
def test_a_pure_package_touches_nothing_outside_its_arguments(path: Path) -> None:
    assert not IMPURE_MODULES & {name.split(".")[0] for name in imports_of(path)}
    names = {node.id for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.Name)}
    assert not IMPURE_BUILTINS & names


@pytest.mark.parametrize("path", named([*SOURCES, *OTHER_SOURCES]))
def test_a_source_file_says_what_it_is_and_stays_short(path: Path) -> None:
    text = path.read_text()
    assert ast.get_docstring(ast.parse(text)), "the file has no docstring"
    assert len(text.splitlines()) <= SOURCE_LINES_MOST


@pytest.mark.parametrize("path", named(SOURCES))
def test_no_regular_expression_has_a_possessive_group(path: Path) -> None:
    texts = [node.value for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.Constant)]
    patterns = [text.decode("latin-1") if isinstance(text, bytes) else text for text in texts]
    assert [text for text in patterns if isinstance(text, str) and POSSESSIVE_GROUP.search(text)] == []


@pytest.mark.parametrize("path", named(SOURCES))
def test_what_an_assignment_is_for_stands_in_front_of_it(path: Path) -> None:
    bodies = [getattr(node, "body", None) for node in ast.walk(ast.parse(path.read_text()))]
    behind = [
        f"line {statement.lineno}"
        for body in bodies
        if isinstance(body, list)
        for assignment, statement in pairwise(body)
        if isinstance(assignment, ast.Assign | ast.AnnAssign)
        and isinstance(statement, ast.Expr)
        and isinstance(statement.value, ast.Constant)
        and isinstance(statement.value.value, str)
    ]
    assert not behind, "a comment `#:` in front is how it is done"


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


@pytest.mark.parametrize("page", named([ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md"))]))
def test_links_lead_somewhere(page: Path) -> None:
    without_code = re.sub(r"`[^`\n]+`", "", page.read_text())
    links = re.findall(r"\]\((?!https?:)([^)#]*)(?:#([^)]*))?\)", without_code)
    dead = [f"{target}#{anchor}" for target, anchor in links if not leads_somewhere(page, target, anchor)]
    assert not dead


def leads_somewhere(page: Path, target: str, anchor: str) -> bool:
    """Whether a link's file is there, and has the heading that its anchor names."""
    file = page.parent / target if target else page
    if not file.exists():
        return False
    headings = re.findall(r"^#+ (.+)$", file.read_text(), re.MULTILINE) if anchor else []
    return not anchor or anchor in {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}
