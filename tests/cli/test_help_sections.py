"""The help of every command lists the options for connecting apart."""

import re
from pkgutil import resolve_name

import pytest

from znoded.cli.connection.options import FLAGS
from znoded.command import main
from znoded.command_table import SUBCOMMANDS


def with_subcommands(words, command):
    yield words, command
    for name, each in getattr(command, "commands", {}).items():
        yield from with_subcommands([*words, name], each)


@pytest.mark.parametrize("name", SUBCOMMANDS)
def test_each_option_is_under_its_heading(name, capsys):
    for words, command in with_subcommands([name], resolve_name(SUBCOMMANDS[name])):
        assert main([*words, "--help"]) == 0
        sections = capsys.readouterr().out.partition("\nOptions:\n")[2].partition("\n\nConnection options:\n")
        own, _, connecting = (set(re.findall(r"(?m)^  (?:-\w, )?(--[\w-]+)", each)) for each in sections)
        shared = {each.opts[0] for each in command.params if each.name in FLAGS and not each.expose_value}
        assert {flag for flag in connecting if not flag.startswith(("--from-", "--to-"))} == shared
        assert "--help" in own
        assert not own & shared
