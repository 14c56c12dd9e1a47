"""The list of commands: in the help, in completion and in suggestions."""

import os
import subprocess
import sys
from pkgutil import resolve_name

import pytest

from tests.support.server_process import ROOT
from znoded.command import main
from znoded.command_table import COMMANDS_BY_TASK, SUBCOMMANDS

PROGRAM = """
import atexit, sys
from znoded.command import main
atexit.register(lambda: print(*sys.modules))
main()
"""


def completing(words):
    return {"_ZNODED_COMPLETE": "zsh_complete", "COMP_WORDS": words, "COMP_CWORD": "1"}


def test_each_command_is_listed_under_one_task_with_the_first_sentence_of_its_own_help(capsys):
    assert main(["--help"]) == 0
    expected = ""
    for task, commands in COMMANDS_BY_TASK.items():
        summaries = {name: resolve_name(target).get_short_help_str(sys.maxsize) for name, target in commands.items()}
        assert all(summaries.values())
        expected += f"{task}:" + "".join(name + summary for name, summary in summaries.items())
    assert "".join(expected.split()) in "".join(capsys.readouterr().out.split())
    assert sum(map(len, COMMANDS_BY_TASK.values())) == len(SUBCOMMANDS)


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("arguments", "variables", "shown"),
    [
        (["--help"], {}, "\nRun servers:\n  serve "),
        ([], {}, "\nRun servers:\n  serve "),
        (["stauts"], {}, "Did you mean 'status'"),
        ([], completing("znoded "), "\nget\nPrint the value"),
        ([], completing("znoded --v"), "\n--version\n"),
    ],
    ids=["help", "bare", "typo", "names", "options"],
)
def test_naming_the_commands_imports_none(arguments, variables, shown):
    command = [sys.executable, "-c", PROGRAM, *arguments]
    done = subprocess.run(command, env=os.environ | variables, cwd=ROOT, capture_output=True, text=True, check=True)
    assert shown in done.stdout + done.stderr
    imported = set(done.stdout.splitlines()[-1].split())
    assert "znoded.command" in imported
    assert not imported & {"twisted", "kazoo", *(target.partition(":")[0] for target in SUBCOMMANDS.values())}
