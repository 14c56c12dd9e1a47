"""What the manual says about the code and about itself is still true."""

import ast
import importlib
import re

import pytest

from tests.layout import LAYERS, LIBRARIES, SOURCES
from tests.support.server_process import ROOT

DOCS = ROOT / "docs"
PAGES = {str(page.relative_to(DOCS)) for page in DOCS.rglob("*.md")}
#: The words of Twisted and of the operating system.
FOREIGN_MESSAGES = {
    "Couldn't listen on …",
    "Another twistd server is running",
    "Permission denied",
    "Read-only file system",
}


def test_the_site_lists_every_page_once_and_the_readme_links_the_folder_of_each_group():
    nav = (ROOT / "mkdocs.yml").read_text().partition("\nnav:")[2]
    sections = re.findall(r"^  - (.+):\n((?:    .*\n)+)", nav, re.MULTILINE)
    site = [(group, re.findall(r"\S+\.md", entries)) for group, entries in sections]
    assert [group for group, _ in site] == ["Start", "Develop", "Migrate", "Operate", "Reference", "Internals"]
    assert sorted(page for _, pages in site for page in pages) == sorted(PAGES)
    misplaced = [page for group, pages in site for page in pages if not page.startswith(f"{group.lower()}/")]
    assert misplaced == ["index.md"]

    index = (ROOT / "README.md").read_text().partition("## Manual")[2]
    folders = [(group, f"{group.lower()}/") for group, _ in site]
    assert re.findall(r"\[([^]]+)\]\(docs/(.*?)\)", index) == [("overview", "index.md"), *folders]


def test_all_pages_and_sample_files_name_the_same_data_directory():
    """With two, an operator restores into one while the member starts on the other."""
    samples = (path for folder in ("conf", "charts") for path in (ROOT / folder).rglob("*") if path.is_file())
    data_dir = re.compile(r"""(?:data[-_]dir|dataDir|znoded recover)[\s\\=:"']+(/var/lib/znoded(?:[\w/.-]*\w)?)""")
    files = (ROOT / "README.md", *DOCS.rglob("*.md"), *samples, *SOURCES)
    named = [(file, path) for file in files for path in data_dir.findall(file.read_text())]
    assert len(named) > 30
    assert [(file, path) for file, path in named if path != "/var/lib/znoded/data"] == []


@pytest.mark.tier("ci")
def test_troubleshooting_quotes_real_messages():
    nodes = (node for path in SOURCES for node in ast.walk(ast.parse(path.read_text())))
    texts = "\n".join(str(node.value) for node in nodes if isinstance(node, ast.Constant))
    first_cells = re.findall(r"^\| ([^|]*)\|", (DOCS / "reference/troubleshooting.md").read_text(), re.MULTILINE)
    messages = set(re.findall(r"`([^`]+)`", "".join(first_cells))) - FOREIGN_MESSAGES
    assert len(messages) > 40
    assert [message for message in messages if not all(part.strip() in texts for part in message.split("…"))] == []


def test_the_public_names_are_those_that_the_packages_export():
    rows = re.findall(r"^\| `(znoded[\w.]+)` \|([^|]*)\|", (DOCS / "reference/public-api.md").read_text(), re.MULTILINE)
    assert {f"znoded.{name}" for name in LIBRARIES} < set(dict(rows))
    for name, cell in rows:
        module, names = importlib.import_module(name), set(re.findall(r"`(\w+)`", cell)) - {"znoded"}
        assert names <= set(dir(module))
        assert names == set(getattr(module, "__all__", names))


def test_architecture_has_the_layers_that_are_enforced():
    cells = re.findall(r"^\| (\d+) \| ([^|]+)", (DOCS / "internals/architecture.md").read_text(), re.MULTILINE)
    rows = [(depth, name) for depth, cell in cells for name in re.findall(r"`(\w+)", cell)]
    present = {path.stem for path in (ROOT / "znoded").iterdir()}
    assert set(rows) == {(str(depth), name) for depth, layer in enumerate(LAYERS, 1) for name in layer & present}


@pytest.mark.parametrize("page", ["internals/architecture.md", "internals/raft.md"])
def test_the_source_files_that_a_page_names_exist(page):
    files = [str(path) for folder in ("znoded", "tests") for path in (ROOT / folder).rglob("*.py")]
    names = re.findall(r"`([\w/]+\.py)`", (DOCS / page).read_text())
    assert names
    assert [name for name in names if not any(file.endswith(f"/{name}") for file in files)] == []
