"""What a command loads before it runs. Imports are nearly all that a short command costs."""

import gc
import os
import re
import subprocess
import sys
from unittest.mock import patch

import pytest

from tests.cli.running import MAIN, Znoded
from tests.support.server_process import ROOT
from znoded.command import main
from znoded.testing import Server

#: Each costs from 3 to 100 ms, against about 100 ms for a whole `get`.
SLOW = re.compile(
    r"(twisted|zope\.interface|cryptography|OpenSSL|rich|lmdb|prometheus_client|asyncio|http|multiprocessing|tomllib"
    r"|shutil|difflib|znoded\.(config|net|access|daemon|server|zab_raft|testing|admin|jute\.records|tree\.(tree|acl)))\b"
)
#: Prints the package's files that were opened, and are no imported module.
OPENED = """
import os, sys
opened = []
sys.addaudithook(lambda event, arguments: event == "open" and opened.append(str(arguments[0])))
from znoded.command import main
try:
    main()
finally:
    imported = {getattr(each, "__file__", None) for each in sys.modules.values()}
    print([path for path in opened if path.endswith(".py") and path not in imported])
"""


def completing(words):
    return {"_ZNODED_COMPLETE": "zsh_complete", "COMP_WORDS": words, "COMP_CWORD": str(words.count(" "))}


def python(*arguments, **variables):
    command = [sys.executable, *arguments]
    done = subprocess.run(command, env=os.environ | variables, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done


@pytest.fixture(scope="module")
def hosts():
    with Server() as server:
        for path in "/a", "/gone":
            Znoded(server.hosts).ok("create", path, "--timeout=1m")
        yield server.hosts


@pytest.mark.parametrize(
    ("line", "variables", "max_modules"),
    [
        ("--help", {}, 15),
        ("", completing("znoded s"), 15),
        ("", completing("znoded get /"), 60),
        ("get /a", {}, 60),
        ("ls /", {}, 60),
        ("stat /a", {}, 60),
        ("tree /", {}, 60),
        ("set /a 1", {}, 62),
        ("create /new", {}, 62),
        ("rm /gone", {}, 72),
        pytest.param("lock /lock -- true", {}, 98, marks=pytest.mark.skipif(sys.platform != "linux", reason="Linux")),
    ],
)
def test_a_common_command_imports_few_modules_and_no_slow_one(hosts, line, variables, max_modules):
    log = python("-X", "importtime", "-c", MAIN, *line.split(), ZNODED_HOSTS=hosts, **variables).stderr
    modules = set(re.findall(r"\| +([\w.]+)$", log, re.MULTILINE))
    modules -= set(re.findall(r"\| +([\w.]+)$", python("-X", "importtime", "-c", "").stderr, re.MULTILINE))
    ours = sorted(name for name in modules if name.startswith("znoded"))
    assert "znoded.command_dispatch" in ours
    assert ("kazoo.client" in modules) == (max_modules > 15)
    assert len(ours) <= max_modules, ours
    slow = set(filter(SLOW.match, modules))
    assert slow <= ({"shutil"} if line == "--help" else set())  # click asks for the terminal's width


@pytest.mark.parametrize(("arguments", "variables"), [(["--help"], {}), ([], completing("znoded "))])
def test_naming_the_commands_reads_no_source_file(arguments, variables):
    assert python("-c", OPENED, *arguments, **variables).stdout.endswith("\n[]\n")


@pytest.mark.parametrize("was_enabled", [True, False])
@pytest.mark.parametrize("arguments", [None, ["get", "/"]])
def test_a_subcommand_runs_with_the_garbage_collector_as_it_was(monkeypatch, was_enabled, arguments):
    seen = []
    monkeypatch.setattr(sys, "argv", ["znoded", "get", "/"])
    monkeypatch.setattr("znoded.cli.znodes.reading.get.callback", lambda **_: seen.append(gc.isenabled()))
    with patch.object(gc, "freeze") as freeze, patch.object(gc, "set_threshold") as set_threshold:
        (gc.enable if was_enabled else gc.disable)()
        try:
            assert main(arguments) == 0
            assert [*seen, gc.isenabled()] == [was_enabled] * 2
        finally:
            gc.enable()
    assert freeze.call_count == set_threshold.call_count == (was_enabled and arguments is None)
