"""Every test is in one tier, and some command runs each tier."""

import os
import re
import subprocess
import sys

import pytest
import yaml

from tests.support.server_process import ROOT
from tests.support.tiers.table import CI, TEST, Tiers, scopes

TIERS = Tiers.read()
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
    assert set(TIERS.budgets_s) <= {TEST, CI, *full_parts()}
    commands = {tier: commands_of("ci-tests" if tier == CI else tier) for tier in TIERS.budgets_s}
    for path in (ROOT / "tests").rglob("*.py"):
        file = str(path.relative_to(ROOT))
        if path.match("test_*.py"):
            for tier in TIERS.possible_in(file):
                assert f"--tier={tier}" in commands[tier].split(), file
        elif re.search(r"^(async )?def test_", path.read_text(), re.MULTILINE):  # pytest has to be told of it
            words = commands[TIERS.of(file)].split()
            package = ".".join(path.parent.relative_to(ROOT).parts)
            assert package in words or any(map(path.match, set(words) - {"."})), file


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
    assert pages - NEED_MORE.keys() | {"start/tutorial.md"} == TIERS.pages.keys()


def test_each_row_and_each_killer_names_a_file_and_a_function():
    for row in (*TIERS.rows, *TIERS.killers, *(file for files in TIERS.first.values() for file in files)):
        file, *names = row.partition("[")[0].split("::")
        assert (ROOT / file).exists(), row
        assert not names or re.search(rf" {names[0]}\b|\n{names[0]} =", (ROOT / file).read_text()), row


def test_each_row_and_each_killer_is_collected_by_pytest():
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", "tests"]
    tests = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    collected = {scope for test in tests for scope in scopes(test)}
    assert not [row for row in (*TIERS.rows, *TIERS.killers) if "::" in row and row not in collected]


EXAMPLE = {
    TEST: {"tests": ["tests/a/test_b.py::test_c[x/y::z]"]},
    CI: {"tests": ["tests/a/test_b.py::test_c", "tests/a/test_b.py::test_d[new-*]"]},
    "part": {"tests": ["tests/a"]},
}


@pytest.mark.parametrize(
    ("test", "is_interop", "tier"),
    [
        ("tests/ab/test_new.py::test_c", False, TEST),
        ("tests/ab/test_new.py::test_c", True, CI),
        ("tests/a/test_b.py::test_c[x/y::z]", False, TEST),
        ("tests/a/test_b.py::test_c[x]", False, CI),
        ("tests/a/test_b.py::test_cd", True, "part"),
        ("tests/a/test_b.py::test_d[new-x-y]", True, CI),
        ("tests/a/test_b.py::test_d[old-new-y]", True, "part"),
        ("tests/a/test_kills.py::test_c[1]", False, CI),
        ("tests/a/test_kills.py::test_c[2]", False, "part"),
    ],
)
def test_the_narrowest_row_decides_and_its_file_is_imported(test, is_interop, tier):
    tiers = Tiers(EXAMPLE, ["tests/a/test_kills.py::test_c[1]"])
    assert tiers.of(test, is_interop) == tier
    assert tier in tiers.possible_in(test.partition("::")[0])


def test_a_row_in_two_tiers_is_refused():
    with pytest.raises(ValueError, match="tests/a in both part and other"):
        Tiers({**EXAMPLE, "other": {"tests": ["tests/a"]}})
