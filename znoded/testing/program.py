"""Finds the `znoded` program that test servers run: that of this environment, or else the one on the PATH."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from functools import cache
from importlib.util import find_spec

from znoded.testing.control import module_command

#: The first release that has `znoded serve --test-control`.
OLDEST_SERVER = (0, 11)
VERSION_TIMEOUT_S = 120.0
_HOW_TO_GET_IT = (
    "Install the server in an environment of its own, with `pipx install /path/to/checkout` or "
    "`uv tool install /path/to/checkout`, and put its `znoded` first on the PATH"
)


class NoServerProgram(RuntimeError):
    """There is no `znoded` program that can run a test server."""


def server_command() -> list[str]:
    """Return the command line that runs `znoded`. Raises NoServerProgram."""
    if _has_own_server():
        return module_command("znoded.command")
    if (found := shutil.which("znoded")) is None:
        raise NoServerProgram(f"znoded-client has no server, and there is no `znoded` on the PATH. {_HOW_TO_GET_IT}")
    program = os.path.abspath(found)  # a server runs in a directory of its own
    _check_version(program)
    return [program]


def server_environment() -> dict[str, str]:
    """Return the variables for a server. It must not report to systemd, nor import another environment's packages."""
    dropped = ("NOTIFY_SOCKET",) if _has_own_server() else ("NOTIFY_SOCKET", "PYTHONHOME", "PYTHONPATH")
    return {name: value for name, value in os.environ.items() if name not in dropped}


def _has_own_server() -> bool:
    return find_spec("znoded.command") is not None


@cache
def _check_version(program: str) -> None:
    try:
        output = subprocess.run(
            [program, "--version"],
            env=server_environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=VERSION_TIMEOUT_S,
        ).stdout.decode(errors="replace")
    except (OSError, subprocess.TimeoutExpired) as error:
        output = str(error)
    if not (found := re.search(r"^znoded ((\d+)\.(\d+)\S*)", output, re.MULTILINE)):
        raise NoServerProgram(f"{program} does not run. {_HOW_TO_GET_IT}. Its --version gave:\n{output}")
    if (int(found[2]), int(found[3])) < OLDEST_SERVER:
        oldest = ".".join(map(str, OLDEST_SERVER))
        raise NoServerProgram(f"{program} is znoded {found[1]}; test servers need {oldest} or later. {_HOW_TO_GET_IT}")
