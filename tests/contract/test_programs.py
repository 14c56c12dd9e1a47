"""Runs each program on the checkout, and on the release that it was written for."""

from __future__ import annotations

import importlib.util
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import cache, cached_property
from pathlib import Path

import pytest

from tests.contract.upgrade.conftest import python_of
from tests.fencing import databases
from tests.released.catalog import PROGRAMS, Program, is_the_checkout, series
from tests.support.server_process import ROOT, ServerProcess, free_port
from tests.support.waiting import wait_until
from tests.systems.interop.conftest import Parts

#: Only a program that hangs takes this long.
HANG_TIMEOUT_S = 600
#: No session of the shared server expires because the machine is busy.
LONG_SESSIONS = "[limits]\nsession_timeout_min_ms = 600000\nsession_timeout_max_ms = 600000\n"
#: The packages that programs borrow from our environment, since that of a release lacks them.
EXTRAS = ("h11", "psycopg", "psycopg_binary", "pymysql")
PORT_COUNT = 9


class Installation:
    """The libraries, the command and a shared server of a release; with None, of the checkout."""

    def __init__(self, release: str | None, directory: Path, servers: ExitStack) -> None:
        self._release, self._directory, self._servers = release, directory, servers
        self.python = python_of(series(release)) if release else Path(sys.executable)
        self.variables = {
            "PATH": os.pathsep.join([str(self.python.parent), os.environ.get("PATH", os.defpath)]),
            "PYTHONPATH": os.pathsep.join(map(str, [self._link_extras(), *([] if release else [ROOT])])),
        }
        self._check_origin()

    def _link_extras(self) -> Path:
        (extras := self._directory / "extras").mkdir()
        for spec in filter(None, map(importlib.util.find_spec, EXTRAS)):
            (extras / spec.name).symlink_to(Path(spec.origin).parent)
        return extras

    def _check_origin(self) -> None:
        command = [self.python, "-c", "import znoded; print(znoded.__version__); print(znoded.__file__)"]
        output = subprocess.check_output(command, env=self.variables, cwd=self._directory, text=True)
        version, file = output.splitlines()
        assert Path(file).is_relative_to(self.python.parents[1] if self._release else ROOT / "znoded")
        assert self._release in (None, version)
        assert self.python.with_name("znoded").exists(), "PATH would find the command of another installation"

    @cached_property
    def server_variables(self) -> dict[str, str]:
        """Start the shared server, and say where it is."""
        server = ServerProcess(self._directory, f'{LONG_SESSIONS}[api]\nlisten = "127.0.0.1:{free_port()}"\n')
        server.python = self.python if self._release else None
        self._servers.enter_context(server)
        return {
            "ZNODED_HOSTS": server.hosts,
            "ZNODED_ADMIN": server.admin_url,
            "API_HOSTS": server.api_hosts,
            "DATA_DIR": str(server.data_dir),
        }


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Iterator:
    """`run(program, release)` gives the exit status and the output. Each shared server starts at its first use."""
    parts = Parts()

    @cache
    def installed(release: str | None) -> Installation:
        return Installation(release, tmp_path_factory.mktemp("installation"), servers)

    @cache
    def database_port(kind: str, _release: str | None) -> str:
        """Each installation has its own database, so that no program finds the tables of its other run."""
        return str(servers.enter_context(getattr(databases, kind)(parts)).port)

    def run(program: Program, release: str | None) -> tuple[int, str]:
        if "linux" in program.needs and sys.platform != "linux":
            pytest.skip("znoded lock needs Linux")
        if "curl" in program.needs:
            parts.program("curl", "curl")
        installation = installed(release)
        if program.path.stem == "watch_runs_a_command":  # it uses another program's path, so it gets its own server
            installation = installed.__wrapped__(release)
        interpreter = [parts.program("bash", "bash"), "-x"] if program.path.suffix == ".sh" else [installation.python]
        if "network" in program.needs:
            interpreter = [*own_network(parts), *interpreter]
        # A closed port: a command without --hosts must not reach a developer's server at the default address.
        variables = {**installation.variables, "ZNODED_HOSTS": f"127.0.0.1:{free_port()}"}
        for kind in program.needs & {"postgresql", "mariadb"}:
            variables[f"{kind.upper()}_PORT"] = database_port(kind, release)
        if "ports" in program.needs:
            variables["FREE_PORTS"] = " ".join(str(free_port()) for _ in range(PORT_COUNT))
        if "server" in program.needs:
            variables |= installation.server_variables
        return execute([*interpreter, program.path], variables, tmp_path_factory.mktemp(program.path.stem))

    with ExitStack() as servers:
        yield run


def own_network(parts: Parts) -> list[str]:
    """Return the words that run a command in a new network namespace."""
    ip = parts.program("ip", "iproute2", ["/sbin"])
    user = ["--map-root-user"] if os.geteuid() else []
    words = [parts.program("unshare", "util-linux"), *user, "--net", "sh", "-c", '"$0" link set lo up && exec "$@"', ip]
    if subprocess.run([*words, "true"], check=False).returncode:
        parts.missing("cannot make a network namespace: run this as root, or allow user namespaces")
    return words


def execute(command: list[str | Path], variables: dict[str, str], home: Path) -> tuple[int, str]:
    """Run a program in the empty directory `home`, and then end all that it has started."""
    environment = {**variables, "HOME": str(home), "TMPDIR": str(home)}
    log = home.with_suffix(".log")
    with log.open("w") as output:
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        process = subprocess.Popen(command, env=environment, cwd=home, start_new_session=True, **streams)
    try:
        return process.wait(HANG_TIMEOUT_S), log.read_text(errors="replace")
    except subprocess.TimeoutExpired:
        pytest.fail(f"the program hangs:\n{log.read_text(errors='replace')}")
    finally:
        with suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        wait_until(lambda: not kill_descendants(home), "the program's processes do not end")


def kill_descendants(home: Path) -> int:
    """Kill and count the processes that inherited this HOME. Those of `znoded lock` leave the process group."""
    count = 0
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if b"HOME=" + bytes(home) in (process / "environ").read_bytes().split(b"\0"):
                os.kill(int(process.name), signal.SIGKILL)
                count += 1
    return count


@pytest.mark.parametrize("name", PROGRAMS)
def test_on_the_checkout(name: str, run) -> None:
    status, output = run(PROGRAMS[name], None)
    assert status == 0, output


@pytest.mark.parametrize("name", [name for name, program in PROGRAMS.items() if not is_the_checkout(program.release)])
def test_on_its_release(name: str, run) -> None:
    status, output = run(PROGRAMS[name], PROGRAMS[name].release)
    assert status == 0, output
