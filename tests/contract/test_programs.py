"""Runs the programs in programs/, which use znoded as the manual says and through its public interfaces alone.

A program names its page in a line such as `# Page: operate/resizing.md`, and passes if it exits with 0. It starts in an
empty directory, which is also `HOME`, with `znoded` on `PATH` and free loopback ports in `FREE_PORTS`. With the line
`# Needs: server`, it gets a server at `ZNODED_HOSTS` and `ZNODED_ADMIN`.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.support.server_process import ROOT, ServerProcess, free_port

pytestmark = pytest.mark.tier("ci", first=True)


PROGRAMS = sorted(Path(__file__).with_name("programs").glob("*.*"))
INTERPRETERS = {".py": [sys.executable], ".sh": ["bash", "-x"]}
#: Only a program that hangs takes this long.
HANG_TIMEOUT_S = 600
#: No session expires because the machine is busy.
LONG_SESSIONS = "[limits]\nsession_timeout_min_ms = 600000\nsession_timeout_max_ms = 600000\n"
PORT_COUNT = 9


def execute(program: Path, variables: dict[str, str], home: Path) -> tuple[int, str]:
    """Return the exit status and the output of a program, and end the processes that it has left."""
    log = home.with_suffix(".log")
    with log.open("w") as output:
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        command = [*INTERPRETERS[program.suffix], program]
        process = subprocess.Popen(command, env=variables, cwd=home, start_new_session=True, **streams)
    try:
        return process.wait(HANG_TIMEOUT_S), log.read_text(errors="replace")
    except subprocess.TimeoutExpired:
        pytest.fail(f"the program hangs:\n{log.read_text(errors='replace')}")
    finally:
        with suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.tier(
    "servers",
    only=[
        "client_stays_at_a_starved_member",
        "command_init_offline_keys",
        "command_replace_after_the_start",
        "command_undo_from_a_log",
        "import_a_lone_snapshot",
        "reader_waits_through_growth",
        "restore_within_the_data_volume",
        "serve_audit_to_a_slow_reader",
    ],
)
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.stem)
def test_it_does_what_its_page_says(program: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    header = dict(re.findall(r"^# (Page|Needs): (.+)$", program.read_text(), re.MULTILINE))
    assert (ROOT / "docs" / header["Page"]).is_file()
    home = tmp_path_factory.mktemp(program.stem)
    variables = {
        "HOME": str(home),
        "TMPDIR": str(home),
        "PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)]),
        "PYTHONPATH": str(ROOT),
        "FREE_PORTS": " ".join(str(free_port()) for _ in range(PORT_COUNT)),
        # A closed port: a command without --hosts must not reach a developer's server at the default address.
        "ZNODED_HOSTS": f"127.0.0.1:{free_port()}",
    }
    with ExitStack() as stack:
        if header.get("Needs") == "server":
            server = stack.enter_context(ServerProcess(tmp_path_factory.mktemp("server"), LONG_SESSIONS))
            variables |= {"ZNODED_HOSTS": server.hosts, "ZNODED_ADMIN": server.admin_url}
        status, output = execute(program, variables, home)
    assert status == 0, output
