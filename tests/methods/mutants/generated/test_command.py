"""`make mutate` on a change in a copy of the repository, with the real sandbox and mypy."""

import os
import subprocess
import sys

import pytest

from tests.methods.mutants.__main__ import copy_code

pytestmark = pytest.mark.tier("mutants")


SOURCE = """\
import os


def checked(a: int) -> int:
    return a + 2


def checked_in_a_killed_process(a: int) -> int:
    return a + 3


def unchecked(a: int) -> int:
    return a + 4


def unused(a: int) -> int:
    return a + 5


def endless(a: int) -> None:
    while a:
        a //= 2


def harmful() -> None:
    if os.name == "none":
        os.remove("pyproject.toml")
"""
TESTS = """\
import subprocess
import sys

from znoded import example


def test_here():
    assert example.checked(10) == 12
    example.unchecked(10), example.endless(10), example.harmful()


def test_there():
    without_the_package = "import sys; sys.path.append('znoded'); from example import *"
    program = without_the_package + "; print(checked_in_a_killed_process(10)); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-uc", program], capture_output=True).stdout == b"13\\n"
"""


def test_it_lists_the_survivors_of_a_change_and_no_mutant_does_harm(tmp_path):
    def run(*command):
        return subprocess.check_output(command, cwd=tmp_path, env={"PATH": os.environ["PATH"]}, text=True)

    def reported_lines(*options):
        output = run(sys.executable, "-m", __package__, "--since", "HEAD", "--tests", "tests/test_example.py", *options)
        return [line.split(":")[1].split()[0] for line in output.splitlines() if line.startswith("znoded/")]

    def commit():
        run("git", "add", "znoded")
        run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--quiet", "--message=test")

    copy_code(tmp_path)
    run("git", "init", "--quiet")
    commit()
    (tmp_path / "znoded/example.py").write_text(SOURCE)
    (tmp_path / "tests/test_example.py").write_text(TESTS)
    assert reported_lines() == ["13", "17", "26"]
    assert (tmp_path / "pyproject.toml").exists()
    assert reported_lines("--resume", "--expect", "50") == ["13", "17", "26"]
    with pytest.raises(subprocess.CalledProcessError) as failed:
        reported_lines("--resume", "--expect", "100")
    assert "the floor is" in failed.value.output
    assert reported_lines("--unreached") == ["17"]
    commit()
    (tmp_path / "znoded/example.py").write_text(SOURCE.replace("a + 4", "a + 6"))
    assert reported_lines() == ["13"]
