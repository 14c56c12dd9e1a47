"""Every test is in one tier, and some command runs each tier."""

import os
import re
import subprocess
import sys

import pytest
import yaml

from tests.support.server_process import ROOT
from tests.support.tiers.table import BUDGETS_S, CI, KILLERS, TEST, possible_in

#: The task pages that `make test` cannot follow, and what they need beside Python.
NEED_MORE = {
    "develop/java.md": "Java",
    "migrate/live.md": "ZooKeeper",
    "migrate/one-command.md": "ZooKeeper",
    "operate/kerberos.md": "a KDC",
    "operate/kubernetes.md": "Kubernetes",
    "operate/upgrades.md": "the git history",
}


def full_parts():
    return re.search(r"^PARTS := (.*)", (ROOT / "Makefile").read_text().replace("\\\n", ""), re.MULTILINE)[1].split()


def commands_of(target):
    """Return what `make` would run, without the options of a `make` that runs this test."""
    return subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True)


def test_every_test_is_in_a_tier_that_a_command_runs():
    assert set(BUDGETS_S) <= {TEST, CI, *full_parts()}
    commands = {tier: commands_of("ci-tests" if tier == CI else tier) for tier in BUDGETS_S}
    for path in (ROOT / "tests").rglob("*.py"):
        if path.match("test_*.py"):
            for tier in possible_in(path):
                assert f"--tier={tier}" in commands[tier].split(), path
        elif re.search(r"^(async )?def test_", path.read_text(), re.MULTILINE):  # pytest has to be told of it
            [tier] = possible_in(path)
            words = commands[tier].split()
            package = ".".join(path.parent.relative_to(ROOT).parts)
            assert package in words or any(map(path.match, set(words) - {"."})), path


def test_ci_runs_its_two_tiers_and_the_scheduled_workflow_every_part():
    assert {"make test", "make ci-tests"} <= set(re.findall(r"\nstep \d+ (.*)", (ROOT / ".ci/run").read_text()))
    workflow = yaml.safe_load((ROOT / ".github/workflows/full.yml").read_text())
    assert workflow["jobs"]["full"]["strategy"]["matrix"]["part"] == full_parts()


def test_contributing_says_when_to_run_each_part():
    text = (ROOT / "CONTRIBUTING.md").read_text()
    assert not [part for part in full_parts() if f"`{part}`" not in text]


def test_make_test_has_a_test_for_each_task_page():
    folders = ("develop", "migrate", "operate")
    pages = {f"{folder}/{path.name}" for folder in folders for path in (ROOT / "docs" / folder).glob("*.md")}
    marker = re.compile(r'@pytest\.mark\.tier\(\s*"test",[^()]*page="(.*?)"')
    tested = {page for path in (ROOT / "tests").rglob("test_*.py") for page in marker.findall(path.read_text())}
    assert pages - NEED_MORE.keys() | {"start/tutorial.md"} == tested


@pytest.mark.tier("ci")
def test_every_file_is_collected_and_has_its_killers():
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", "tests"]
    assert not KILLERS - set(subprocess.check_output(command, cwd=ROOT, text=True).splitlines())


EXAMPLE = """
import pytest
pytestmark = pytest.mark.tier("units")

def test_plain(): ...
def test_kills(): ...

@pytest.mark.tier("test", only=["x/y"])
@pytest.mark.tier("servers")
@pytest.mark.tier("crash", only=["new-*"])
@pytest.mark.parametrize("case", ["x/y", "new-x", "old-new-x"])
def test_cases(case): ...

@pytest.mark.tier("test")
@pytest.mark.interop
def test_needs_java(): ...

class Base:
    def test_one(self): ...
    def test_other(self): ...

@pytest.mark.tier("ci")
@pytest.mark.tier("servers", only=["test_one"])
class TestChild(Base): ...
"""


@pytest.fixture
def collect(tmp_path):
    """`collect(text)` runs pytest's collection of such a file, and returns a line for each test with its tier."""
    (tmp_path / "conftest.py").write_text(
        "from pathlib import Path\n"
        "from tests.support.tiers import table\n"
        "table.ROOT, table.KILLERS = Path.cwd(), {'test_example.py::test_kills'}\n"
        "pytest_plugins = ['tests.support.tiers.plugin']\n"
        "def pytest_collection_finish(session):\n"
        "    for item in session.items:\n"
        "        print(f'\\n{item.name} is in {table.tier_of(item)}')\n"
    )

    def collect(text, options=(".",)):
        (tmp_path / "test_example.py").write_text(text)
        command = [sys.executable, "-m", "pytest", "-p", "pytest_timeout", "--collect-only", "-qq", *options]
        environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    return collect


@pytest.mark.tier("ci")
def test_the_narrowest_marker_decides(collect):
    assert dict(re.findall(r"(\S+) is in (\S+)", collect(EXAMPLE).stdout)) == {
        "test_plain": "units",
        "test_kills": CI,
        "test_cases[x/y]": TEST,
        "test_cases[new-x]": "crash",
        "test_cases[old-new-x]": "servers",
        "test_needs_java": CI,
        "test_one": "servers",
        "test_other": CI,
    }
    assert re.findall(r"(\S+) is in", collect(EXAMPLE, ["--tier=crash"]).stdout) == ["test_cases[new-x]"]
    assert collect(EXAMPLE, ["test_example.py::test_cases[new-x]"]).returncode == pytest.ExitCode.OK


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"units"', '"unit"', "there is no tier 'unit'"),
        ('"units"', '"".join("units")', "`--tier=units` would not import this file"),
        ('"new-*"', '"newer-*"', "test_cases has no case or test 'newer-*'"),
        ('["test_one"]', '["test_two"]', "TestChild has no case or test 'test_two'"),
    ],
)
def test_a_wrong_marker_fails_the_collection(collect, old, new, message):
    result = collect(EXAMPLE.replace(old, new))
    assert result.returncode == pytest.ExitCode.INTERRUPTED
    assert message in result.stdout
